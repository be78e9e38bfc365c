"""The sessions of clients on a server: who has something open, who commits, and how they are ended."""

import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import NamedTuple

from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.lock_waits import waits_for_session

_NO_SUCH_THREAD = Errno.NO_SUCH_THREAD


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientSession:
    """A session that is not the node's own.

    Attributes:
        connection_id: its id.
        idle: it executes nothing; it may hold an open transaction or locks.
        committing: it commits, or waits for its acknowledgement: KILL would commit it without a quorum.
        waiting: it waits for another session's lock.
        rolling_back: it was interrupted, and undoes what it has done; nothing ends that sooner. Not one that
            waits for its client, which sends a file or reads slowly.
        sending: it waits for its client to read a result.
        past_proxies: it came by the server's own socket; proxies give the address of their client.
    """

    connection_id: int
    idle: bool
    committing: bool
    waiting: bool
    rolling_back: bool
    sending: bool
    past_proxies: bool


class OpenTransaction(NamedTuple):
    """A transaction of a client; the same one as long as all of this is the same.

    Attributes:
        connection_id: its session's.
        number: InnoDB's; one that only reads has another one's as soon as that has ended.
        started: when, to the second.
    """

    connection_id: int
    number: str
    started: str


class ClientSessions:
    """The sessions on one server that are not the node's own. Raises what its queries raise.

    Args:
        query: runs a statement on the server.
        own_user: the user name of the node's account.
    """

    def __init__(self, query: Callable[[str], Awaitable[Result]], *, own_user: str) -> None:
        self._query = query
        self._own_user = own_user

    async def open_transactions(self) -> set[OpenTransaction]:
        """Return the open transactions of sessions other than the node's, but for those that commit."""
        rows = (
            await self._query(
                "SELECT p.id, t.trx_id, t.trx_started FROM information_schema.innodb_trx t "
                "JOIN information_schema.processlist p "
                f"ON p.id = t.trx_mysql_thread_id WHERE p.user NOT IN ({literal(self._own_user)}, "
                "'system user', 'event_scheduler') AND COALESCE(p.state, '') NOT LIKE '%semi-sync%' "
                "AND COALESCE(p.state, '') NOT LIKE '%ommit%'"
            )
        ).rows
        return {OpenTransaction(int(row[0] or 0), row[1] or "", row[2] or "") for row in rows}

    async def are_idle(self) -> bool:
        """Whether no session runs anything, but for the node's own."""
        own = f"({literal(self._own_user)}, 'system user', 'event_scheduler')"
        running = f"FROM information_schema.processlist WHERE command <> 'Sleep' AND user NOT IN {own}"
        return not (await self._query(f"SELECT id {running} LIMIT 1")).rows

    async def is_in_transaction(self, connection_id: int) -> bool:
        """Whether a session has one of these."""
        return any(open.connection_id == connection_id for open in await self.open_transactions())

    async def kill_with_open_transactions(self) -> None:
        """End the sessions with open transactions, but none that is committing or waits for its ACK."""
        for transaction in await self.open_transactions():
            await self.kill(transaction.connection_id)

    async def present(self) -> list[ClientSession]:
        """Return the sessions other than the node's own."""
        rows = (await self._query("SHOW PROCESSLIST")).mappings()
        own = {self._own_user, "system user", "event_scheduler"}
        return [
            ClientSession(
                connection_id=int(row["Id"] or 0),
                idle=row["Command"] == "Sleep",
                committing=_is_committing(row["State"] or ""),
                waiting=waits_for_session(row["State"]),
                rolling_back=_is_rolling_back(row["Command"], row["State"] or ""),
                sending=row["State"] == "Writing to net",
                past_proxies=row["Host"] == "localhost",
            )
            for row in rows
            if row["User"] not in own
        ]

    async def threads(self) -> tuple[tuple[str, ...], list[list[str | None]]]:
        """Return information_schema.PROCESSLIST without the node's own: the columns' names, and the rows."""
        own = f"({literal(self._own_user)}, 'system user')"
        result = await self._query(f"SELECT * FROM information_schema.PROCESSLIST WHERE USER NOT IN {own}")
        return result.columns, [[_readable(value) for value in row] for row in result.rows]

    async def interrupt(self, connection_id: int, *, connection: bool) -> bool:
        """Interrupt what a client's session runs (KILL QUERY), or end the session as well.

        Returns:
            Whether that was done, or nothing was there to be done; false for a session that commits or waits
            for its acknowledgement: KILL would commit it without a quorum. Between the look and the KILL a
            statement may have come to its end and begin to wait; then its commit stands on this server before
            a majority holds it. It still goes to the log, no client is told OK before the log holds it, and
            if the leader is lost in that moment, its data are no part of the log and are cloned.
        """
        sessions = {session.connection_id: session for session in await self.present()}
        session = sessions.get(connection_id)
        if session is not None and session.committing:
            return False
        if session is not None:
            await (self.kill if connection else self.kill_query)(connection_id)
        return True

    async def kill(self, connection_id: int) -> None:
        """End a session (KILL); harmless when it is gone."""
        await self._kill("CONNECTION", connection_id)

    async def kill_query(self, connection_id: int) -> None:
        """End what a session runs, not the session (KILL QUERY); harmless when it is gone."""
        await self._kill("QUERY", connection_id)

    async def _kill(self, what: str, connection_id: int) -> None:
        try:
            await self._query(f"KILL {what} {connection_id}")
        except ServerError as error:
            if error.errno != _NO_SUCH_THREAD:
                raise

    async def ids(self) -> set[int]:
        """Return the connection ids of all sessions."""
        rows = (await self._query("SELECT id FROM information_schema.processlist")).rows
        return {int(row[0] or 0) for row in rows}

    async def kill_all(self) -> None:
        """End every client's session but the node's own; nothing may wait for its ACK."""
        for session in await self.present():
            await self.kill(session.connection_id)


async def make_room(connection: Connection, own_user: str) -> None:
    """End the client's session that has been idle for longest, so that the node can connect to a full server.

    Args:
        connection: one that the node has already.
        own_user: the user name of the node's account.
    """
    idle = await connection.query(
        "SELECT p.id FROM information_schema.processlist p LEFT JOIN information_schema.innodb_trx t "
        f"ON t.trx_mysql_thread_id = p.id WHERE p.command='Sleep' AND p.user<>{literal(own_user)} "
        "AND t.trx_id IS NULL ORDER BY p.time_ms DESC LIMIT 1"
    )
    if idle.value is not None:
        with contextlib.suppress(ServerError):  # it has just gone
            await connection.query(f"KILL {idle.value}")


def _is_committing(state: str) -> bool:
    return "ommit" in state or "semi-sync" in state


def _is_rolling_back(command: str | None, state: str) -> bool:
    return state.startswith("Rollback") or (command == "Killed" and not state.endswith(" net"))


def _readable(value: str | None) -> str | None:
    """A value that may hold a statement's binary literals, as text that can be passed on."""
    if value is None or value.isascii():
        return value
    return value.encode(errors="surrogateescape").decode(errors="replace")
