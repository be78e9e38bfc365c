"""The node lists its server's client sessions and their open transactions, and kills sessions safely."""

import contextlib
import time
from collections import deque
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from typing import NamedTuple

from wolfscale.common.reports.deadly_statements import Ending
from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.interruptions import Kill, harmless_kill, is_committing
from wolfscale.replication.mariadb.lock_waits import waits_for_session

_NO_SUCH_THREAD = Errno.NO_SUCH_THREAD
_REMEMBERED_KILLS = 100_000
"""A server has no more connections than this, and a drain ends them all at once."""
_TRIES = 4
"""Whoever kills clients may have killed the connections that the node keeps, and each try uses one up."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientSession:
    """A client session is any session on the server that is not the node's own.

    Attributes:
        connection_id: the session's connection id.
        idle: whether the session executes nothing; it may still hold an open transaction or locks.
        committing: whether the session is committing or waits for its acknowledgement, so that KILL would
            commit it without a quorum.
        waiting: whether the session waits for another session's lock.
        rolling_back: whether the session was interrupted and is rolling back, which nothing can speed up.
            False while it waits for a client that is sending a file or reading slowly.
        sending: whether the session waits for its client to read a result.
        past_proxies: whether the session came directly through the server's socket; proxies pass their
            client's address.
    """

    connection_id: int
    idle: bool
    committing: bool
    waiting: bool
    rolling_back: bool
    sending: bool
    past_proxies: bool


class OpenTransaction(NamedTuple):
    """A client's open transaction is identified by all three of these fields together.

    Attributes:
        connection_id: the id of the transaction's session.
        number: InnoDB's transaction id; a read-only transaction may reuse that of one which has ended.
        started: the transaction's start time, to the second.
    """

    connection_id: int
    number: str
    started: str


class ClientSessions:
    """The node inspects and kills the client sessions of one server; query errors propagate.

    Args:
        query: runs a statement on the server.
        own_user: the user name of the node's account.
    """

    def __init__(self, query: Callable[[str], Awaitable[Result]], *, own_user: str) -> None:
        self._query = query
        self._own_user = own_user
        self.marked: set[int] = set()
        """These sessions hold the DDL marker. They count as clients, as a command has the node's account."""
        self.programs: set[int] = set()
        """These marked sessions may run several statements in one command, as a CALL does."""
        self._killed: deque[int] = deque(maxlen=_REMEMBERED_KILLS)
        self._started, self._is_shut_down = 0.0, False

    def on_start(self) -> None:
        """Note that a new process of the server starts, which uses the same connection ids again."""
        self._killed.clear()
        self._started, self._is_shut_down = time.monotonic(), False

    def on_shutdown(self) -> None:
        """Note that the node shuts the server down."""
        self._is_shut_down = True

    async def ending_of(self, connection_id: int, *, seconds: float) -> Ending:
        """Return why a connection has ended, which was opened so many seconds ago."""
        opened = time.monotonic() - seconds
        ending = Ending.PROCESS if self._started > opened else await self._ending_of(connection_id)
        # The next process may have answered the query, and would not know the connection either.
        return Ending.PROCESS if self._started > opened else ending

    async def _ending_of(self, connection_id: int) -> Ending:
        if self._is_shut_down or connection_id in self._killed:
            return Ending.NODE
        for _ in range(_TRIES):
            with contextlib.suppress(ConnectionLost):
                threads = (await self._query("SHOW PROCESSLIST")).mappings()
                commands = {row["Command"] for row in threads if int(row["Id"] or 0) == connection_id}
                return Ending.LINK if commands - {"Killed", "Busy"} else Ending.KILL
        return Ending.PROCESS

    async def open_transactions(self) -> set[OpenTransaction]:
        """Return the open transactions of client sessions, except those that are committing."""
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
        """Return whether all client sessions are idle."""
        own = f"({literal(self._own_user)}, 'system user', 'event_scheduler')"
        running = f"FROM information_schema.processlist WHERE command <> 'Sleep' AND user NOT IN {own}"
        return not (await self._query(f"SELECT id {running} LIMIT 1")).rows

    async def is_in_transaction(self, connection_id: int) -> bool:
        """Return whether a client session has an open transaction that is not committing."""
        return any(open.connection_id == connection_id for open in await self.open_transactions())

    async def kill_with_open_transactions(self) -> None:
        """Kill the sessions with open transactions, where that does no harm."""
        ids = {transaction.connection_id for transaction in await self.open_transactions()}
        await self.interrupt_harmlessly(ids, connection=True)

    async def present(self) -> list[ClientSession]:
        """Return the server's current sessions, except the node's own."""
        rows = (await self._query("SHOW PROCESSLIST")).mappings()
        own = {self._own_user, "system user", "event_scheduler"}
        return [
            ClientSession(
                connection_id=int(row["Id"] or 0),
                idle=row["Command"] == "Sleep",
                committing=is_committing(row["State"] or ""),
                waiting=waits_for_session(row["State"]),
                rolling_back=_is_rolling_back(row["Command"], row["State"] or ""),
                sending=row["State"] == "Writing to net",
                past_proxies=row["Host"] == "localhost",
            )
            for row in rows
            if row["User"] not in own or int(row["Id"] or 0) in self.marked
        ]

    async def threads(self) -> tuple[tuple[str, ...], list[list[str | None]]]:
        """Return the column names and rows of information_schema.PROCESSLIST, without the node's own."""
        own = f"({literal(self._own_user)}, 'system user')"
        result = await self._query(f"SELECT * FROM information_schema.PROCESSLIST WHERE USER NOT IN {own}")
        return result.columns, [[_readable(value) for value in row] for row in result.rows]

    async def interrupt(self, connection_id: int, *, connection: bool) -> bool:
        """Interrupt a client's statement (KILL QUERY), or kill its session as well, as a user has asked.

        Returns:
            True if the KILL was sent or the session is gone. False if the session is committing or waits for
            its acknowledgement, because KILL would commit it without a quorum. A statement may finish and
            begin to wait between the check and the KILL; it is then committed on this server before a
            majority holds it. It still goes to the log, and no client gets an OK before the log holds it. If
            the leader fails at that moment, its data differs from the log and is repaired.
        """
        sessions = {session.connection_id: session for session in await self.present()}
        session = sessions.get(connection_id)
        if session is not None and session.committing:
            return False
        if session is not None:
            await self._kill("CONNECTION" if connection else "QUERY", connection_id)
        return True

    async def interrupt_harmlessly(
        self, connection_ids: Collection[int], *, connection: bool = False
    ) -> set[int]:
        """End the statements of these sessions where that does no harm, so that they commit nothing more.

        A session ends too if it would survive KILL QUERY. A statement that finishes between the check and the
        KILL commits as usual, with a majority.

        Args:
            connection_ids: the sessions; one that is gone is skipped.
            connection: end the sessions in any case, also idle ones.

        Returns:
            The sessions that were left alone, since they are committing or a KILL would do harm. That may
            change, so ask again for as long as they must not go on.
        """
        spared = set()
        for thread in (await self._query("SHOW FULL PROCESSLIST")).mappings():
            number = int(thread["Id"] or 0)
            if number not in connection_ids:
                continue
            if thread["Command"] == "Sleep":
                if connection:
                    await self._kill(Kill.CONNECTION.value, number)
            elif kill := await harmless_kill(self._query, thread, is_program=number in self.programs):
                await self._kill((Kill.CONNECTION if connection else kill).value, number)
            else:
                spared.add(number)
        return spared

    async def kill(self, connection_id: int) -> None:
        """Kill a session that cannot be writing, unless it is already gone."""
        await self._kill(Kill.CONNECTION.value, connection_id)

    async def kill_query(self, connection_id: int) -> None:
        """Interrupt a statement that cannot be writing, unless its session is already gone."""
        await self._kill(Kill.QUERY.value, connection_id)

    async def _kill(self, what: str, connection_id: int) -> None:
        if what.endswith("CONNECTION"):
            self._killed.append(connection_id)
        try:
            await self._query(f"KILL {what} {connection_id}")
        except ServerError as error:
            if error.errno != _NO_SUCH_THREAD:
                raise

    async def ids(self) -> set[int]:
        """Return the connection ids of all sessions."""
        rows = (await self._query("SELECT id FROM information_schema.processlist")).rows
        return {int(row[0] or 0) for row in rows}

    async def busy_ids(self) -> set[int]:
        """Return the connection ids of all sessions and events that are running a statement."""
        sql = "SHOW PROCESSLIST"  # information_schema would need a temporary table on disk
        return {
            int(row["Id"] or 0)
            for row in (await self._query(sql)).mappings()
            if row["Command"] not in {"Sleep", "Binlog Dump", "Daemon"} and row["Info"] != sql
        }

    async def kill_all(self) -> None:
        """Kill every client session; no commit may be waiting for its ACK."""
        for session in await self.present():
            await self.kill(session.connection_id)


async def make_room(connection: Connection, own_user: str) -> None:
    """Kill the client session that has been idle longest, so that the node can connect to a full server.

    Args:
        connection: a connection that the node already has.
        own_user: the user name of the node's account.
    """
    idle = await connection.query(
        "SELECT p.id FROM information_schema.processlist p LEFT JOIN information_schema.innodb_trx t "
        f"ON t.trx_mysql_thread_id = p.id WHERE p.command='Sleep' AND p.user<>{literal(own_user)} "
        "AND t.trx_id IS NULL ORDER BY p.time_ms DESC LIMIT 1"
    )
    if idle.value is not None:
        with contextlib.suppress(ServerError):  # the session has just ended
            await connection.query(f"KILL {idle.value}")


def _is_rolling_back(command: str | None, state: str) -> bool:
    return state.startswith("Rollback") or (command == "Killed" and not state.endswith(" net"))


def _readable(value: str | None) -> str | None:
    """Replace the undecodable bytes of a statement's binary literals, so that the value can be sent on."""
    if value is None or value.isascii():
        return value
    return value.encode(errors="surrogateescape").decode(errors="replace")
