"""The sequences that an account can see, for the question whether a session has used one.

MariaDB does not list the sequences for which a session has a LASTVAL(), and no statement sets one. So each
is asked for by name. Listing them reads the definition of every table, so a worker shares the list.
"""

import time
from typing import NamedTuple

from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.connection import ROLLBACK, BackendConnection
from wolfscale.proxy.sql.variable_names import utf8_around

MAX_SEQUENCES = 1000
"""A session of an account that sees more is taken to have used one."""
MAX_ACCOUNTS = 256
PAUSE_FACTOR = 20
"""After a listing the next one waits so many times as long as it took."""

_QUERY = bytes((Command.QUERY,))
_ASK_ACCOUNT = select("CURRENT_USER()", "CURRENT_ROLE()")
_LIST = _QUERY + select(
    "TABLE_SCHEMA",
    "TABLE_NAME",
    rest="FROM information_schema.TABLES WHERE TABLE_TYPE='SEQUENCE'",
    limit=MAX_SEQUENCES + 1,
    reads_tables=True,
)


class _Listing(NamedTuple):
    began: float
    names: list[str]


class Sequences:
    """One worker's lists of sequences, by account and role."""

    def __init__(self) -> None:
        self._listings: dict[tuple[bytes | None, ...], _Listing] = {}
        self._next_listing = 0.0

    async def were_used(self, writer: BackendConnection, idle_since: float) -> bool | None:
        """Tell whether a connection has a LASTVAL(); None means that it cannot be asked yet.

        Args:
            writer: has no transaction open.
            idle_since: the end of its session's last command, by the monotonic clock.

        Raises: as `BackendConnection.run`.
        """
        account = await writer.ask(_ASK_ACCOUNT)
        listing = self._listings.get(account)
        if listing is None or listing.began < idle_since:
            if time.monotonic() < self._next_listing:
                return None
            listing = await self._list(writer)
            if len(self._listings) >= MAX_ACCOUNTS:
                self._listings.clear()
            self._listings[account] = listing
        if not 0 < len(listing.names) <= MAX_SEQUENCES:
            return bool(listing.names)
        try:
            return await _has_last_value(writer, listing.names)
        except ServerError:
            self._listings.pop(account, None)  # one may have been dropped
            raise

    async def _list(self, writer: BackendConnection) -> _Listing:
        began, self._next_listing = time.monotonic(), float("inf")
        try:
            rows = await writer.run((_LIST,))
        finally:
            self._next_listing = began + PAUSE_FACTOR * (time.monotonic() - began)
        return _Listing(began, [".".join(identifier((part or b"").decode()) for part in row) for row in rows])


async def _has_last_value(writer: BackendConnection, names: list[str]) -> bool:
    query = select(f"COALESCE({','.join(f'LASTVAL({name})' for name in names)},NULL)")
    to_utf8, back = utf8_around(writer.variables.get(b"character_set_client", b""))
    # Without autocommit the query would hold its metadata locks.
    _, [[value]], _, _ = await writer.run_all((to_utf8, _QUERY + query, ROLLBACK, back))
    return value is not None
