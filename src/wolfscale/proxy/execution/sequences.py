"""The proxy lists the sequences that an account can see, to find out whether a session has used one.

MariaDB does not list the sequences for which a session has a LASTVAL(), and no statement can restore that
value. So each sequence is queried by name. Listing the sequences reads the definition of every table, so the
sessions of one account in a worker share any list that is newer than their last command.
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
"""If an account sees more sequences than this, its sessions are assumed to have used one."""
MAX_ACCOUNTS = 256
PAUSE_FACTOR = 20
"""Listings start this many times their duration apart, so they take at most 5% of a worker's time."""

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
    """Each worker caches the lists of sequences by account and role."""

    def __init__(self) -> None:
        self._listings: dict[tuple[bytes | None, ...], _Listing] = {}
        self._next_listing = 0.0

    async def were_used(self, writer: BackendConnection, idle_since: float) -> bool | None:
        """Return whether a connection has a LASTVAL() for any sequence, or None if listing is throttled.

        Args:
            writer: the leader connection, which must have no open transaction.
            idle_since: the end of the session's last command, on the monotonic clock.

        Raises: see `BackendConnection.run`.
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
            self._listings.pop(account, None)  # a sequence may have been dropped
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
    # Without autocommit, the query would keep its metadata locks unless it is rolled back.
    _, [[value]], _, _ = await writer.run_all((to_utf8, _QUERY + query, ROLLBACK, back))
    return value is not None
