"""The proxy restores a session's settings on a connection that has missed some of them."""

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.backend.character_sets import switch_to
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.errors import SettingsRefused
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal


async def restore_settings(
    connection: BackendConnection, journal: SettingsJournal, facts: RoutingFacts
) -> None:
    """Restore on a connection the settings that the session has made since it last used the connection.

    Raises:
        ServerError: a replica rejects a setting.
        SettingsRefused: the leader rejects a setting.
        ConnectionLost: the connection is lost.
    """
    known = connection.applied_settings
    pending = journal.pending(known, leader=connection.leader)
    in_utf8 = journal.pending_in_utf8(known, leader=connection.leader)
    if pending or in_utf8:
        connection.profiles = False  # the settings may change profiling, so the flag is set afterwards
        try:
            if pending:
                await connection.run(pending)
            if in_utf8:
                there, back = await switch_to(connection, b"utf8mb4")
                await connection.run((*there, *in_utf8, *back))
        except ServerError as error:
            if error.errno == Errno.MUST_CHANGE_PASSWORD:
                # Even USE fails until the password is changed, which may happen next. They are restored
                # later.
                return
            if not connection.leader:
                raise
            # If the default schema was dropped, the session continues without one, as in MariaDB.
            if error.errno != Errno.BAD_DB_ERROR:
                # For example, the session's role has been revoked.
                raise SettingsRefused(error) from error
    journal.note_applied(connection)
    connection.profiles = facts.profiles
