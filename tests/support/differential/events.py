"""Other sessions act, and the leader is lost, while a read stands at its stops (`stops`).

The events happen in the cluster first. The oracle gets them afterwards, with the read at one point among
them, and the rest of the transaction must agree with that point.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

from tests.support.differential.allowances import INTERRUPTED, LOCK_TIMEOUT, SESSION_ENDED
from tests.support.differential.client import NO_RESPONSE, Client, Response, Result
from tests.support.differential.program import HOLD, KILL, KILL_QUERY, LOSE, Loss, Moment, Step
from tests.support.differential.servers import Servers
from tests.support.differential.stops import Stop, stopped_read
from wolfscale.proxy.split.tries import MAX_TRIES

_DDL = re.compile(r"(?:ALTER TABLE|TRUNCATE) (\w+)")


@dataclass(frozen=True, kw_only=True)
class Event:
    """An event is a statement that another session has run in the cluster during the read."""

    session: int
    sql: str
    response: Response


class ReadAmongEvents:
    """This object runs one read among the events that its program has planned.

    Args:
        servers: the servers, whose `reached` gets what has met the read.
        clients: the program's clients of the cluster.
        node: the node of the read's session.
        step: the step whose first statement is the read.
        sql: that statement.
        transcript: the list that gets a line for each stop and event.

    Attributes:
        kill: the KILL that has met the read, or "".
        retaken: the number of further tries.
    """

    def __init__(
        self,
        servers: Servers,
        clients: Sequence[Client],
        node: int,
        step: Step,
        sql: str,
        transcript: list[str],
    ) -> None:
        self.kill, self.retaken = "", 0
        self._servers, self._clients, self._node = servers, clients, node
        self._step, self._sql, self._transcript = step, sql, transcript
        self._id = clients[step.session].connection.connection_id
        self._events: list[Event] = []
        self._is_repeatable = True
        self._snapshot_after: int | None = None
        """The leader's snapshot has this many events, unless the read itself will take it."""

    async def run(
        self, schema: str, planned: Sequence[Step], loss: Loss, lose: Callable[[], Awaitable[None]]
    ) -> Response:
        """Return the cluster's response. Events whose moment never comes are left out."""
        servers, step, planned = self._servers, self._step, list(planned)
        read = partial(self._clients[step.session].run, self._sql, binary=step.binary)
        async with stopped_read(servers.directory, schema, step.way, read, self._is_waiting) as stopped:
            async for stop in stopped:
                self.retaken = stopped.retaken
                self._note(stop)
                if planned and planned[0].moment in (stop.moment, Moment.NEXT):
                    event = planned.pop(0)
                    for sql in event.statements:
                        if sql == LOSE:
                            self._count(loss.value, stop)
                            await lose()
                            self._transcript.append(f"-- {loss.value}")
                            servers.brakes.release(self._node)
                        else:
                            await self._let_happen(event.session, sql, stop)
                # A KILL must end the wait by itself.
                if stop.moment is Moment.WAIT and not self.kill:
                    servers.brakes.release(self._node)
        servers.brakes.release(self._node)
        if self.retaken == MAX_TRIES:
            servers.reached["commit", "either", "the last try"] += 1
        return stopped.response

    async def repeat(
        self, oracles: Sequence[Client], got: Response
    ) -> list[tuple[int, str, Response, Response]]:
        """Run all on the oracle, and return each session and statement with the two responses."""
        step, events, results = self._step, list(self._events), []

        async def catch_up(count: int) -> None:
            while len(results) < count:
                event = events[len(results)]
                expected = await oracles[event.session].run(event.sql)
                results.append((event.session, event.sql, expected, event.response))

        for point in self._points():
            await catch_up(point)
            if self.kill:
                expected = await self._killed(oracles[step.session], got)
            else:
                expected = await oracles[step.session].run(self._sql, binary=step.binary)
            if expected == got:
                break
        await catch_up(len(events))
        return [*results[:point], (step.session, self._sql, expected, got), *results[point:]]

    def _points(self) -> Sequence[int]:
        """Return the numbers of events after which the oracle may run the read."""
        last = len(self._events)
        if self.kill:
            return [last]
        if self._is_repeatable:
            return [last if self._snapshot_after is None else self._snapshot_after]
        # In READ COMMITTED a read leaves only its locks, so it can be tried at each point that they allow.
        first = [count for count, event in enumerate(self._events, 1) if self._is_redefined_by(event.sql)]
        return range(max(first, default=0), last + 1)

    async def _killed(self, oracle: Client, got: Response) -> Response:
        """Leave the oracle as a read does that is killed before it opens a table."""
        if self.kill == KILL_QUERY:
            return await oracle.run(f"SIGNAL SQLSTATE '70100' SET MYSQL_ERRNO = {INTERRUPTED}")
        await oracle.run("COM_RESET_CONNECTION")
        is_silent = "TooSlow" in got[-1].message
        return (Result(errno=SESSION_ENDED if is_silent or got[-1].errno == SESSION_ENDED else NO_RESPONSE),)

    def _note(self, stop: Stop) -> None:
        self._transcript.append(f"-- {stop.way.value}, try {self.retaken + 1}: {stop.moment.value}")
        self._is_repeatable = stop.is_repeatable
        if stop.moment is Moment.LEADER:
            if stop.undoes:
                self._snapshot_after = None
            if stop.reads and self._snapshot_after is None:
                self._snapshot_after = len(self._events)

    async def _let_happen(self, session: int, sql: str, stop: Stop) -> None:
        brakes = self._servers.brakes
        self._transcript.append(f"-- {session}: {sql}")
        if sql == HOLD:
            brakes.release(self._node)
            await brakes.hold(self._node)
        elif sql in (KILL, KILL_QUERY):
            await self._clients[session].connection.query(f"{sql} {self._id}")
            self.kill = sql
            self._count(sql, stop)
        else:
            response = await self._clients[session].run(sql)
            # A read that is under way may hold its locks on any MariaDB.
            if not (response[-1].errno == LOCK_TIMEOUT and self._is_redefined_by(sql)):
                self._events.append(Event(session=session, sql=sql, response=response))
                self._count("DDL" if _DDL.match(sql) else "commit", stop)
            # Otherwise a race with the replica would decide which steps follow.
            if not brakes.holds(self._node):
                await brakes.catch_up(self._node)

    def _is_redefined_by(self, sql: str) -> bool:
        return bool((ddl := _DDL.match(sql)) and re.search(rf"\b{ddl[1]}\b", self._sql))

    async def _is_waiting(self) -> bool:
        return not self.kill and await self._servers.brakes.keeps_waiting(self._node, self._id)

    def _count(self, event: str, stop: Stop) -> None:
        if not stop.is_repeatable:
            self._servers.reached[event, stop.way.value, "READ COMMITTED"] += 1
        elif self.retaken:
            self._servers.reached[event, stop.way.value, "a further try"] += 1
            self._servers.reached[event, stop.way.value, stop.moment.value] += 1
