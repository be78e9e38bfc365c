"""Telling a connection what the session has set."""

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.errors import SettingsRefused
from wolfscale.proxy.sql.variable_names import utf8_around
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal


async def replay_settings(
    connection: BackendConnection, journal: SettingsJournal, facts: RoutingFacts
) -> None:
    """Tell a connection what the session has set since it was last used.

    Raises:
        ServerError: a server for reads refuses.
        SettingsRefused: the leader's does.
        ConnectionLost: it is gone.
    """
    known = connection.applied_settings
    pending = journal.pending(known, leader=connection.leader)
    in_utf8 = journal.pending_in_utf8(known, leader=connection.leader)
    if pending or in_utf8:
        connection.profiles = False  # the last of them says what holds
        try:
            if pending:
                await connection.run(pending)
            if in_utf8:
                before, after = utf8_around(connection.variables.get(b"character_set_client", b""))
                await connection.run((before, *in_utf8, after))
        except ServerError as error:
            if error.errno == Errno.MUST_CHANGE_PASSWORD:
                # Not even USE before the password is changed, which may come now: told again later.
                return
            if not connection.leader:
                raise
            # The default schema was dropped: MariaDB's sessions have none then either.
            if error.errno != Errno.BAD_DB_ERROR:
                # A role that was revoked meanwhile, say.
                raise SettingsRefused(error) from error
    connection.applied_settings = journal.last_number
    connection.profiles = facts.profiles
