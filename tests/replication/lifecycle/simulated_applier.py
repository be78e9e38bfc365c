"""A member's replica threads in the lifecycle's simulation: `ApplierState` decides, the server is made up.

A task is a generator that yields where the product's awaits. It is cancelled by closing it.
"""

import random
from collections import Counter
from dataclasses import dataclass

from wolfscale.replication.mariadb.replica.applier_state import Action, ApplierState
from wolfscale.replication.mariadb.replica.replica_threads import Source

SOURCE = Source(host="", port=0, user="", password="", workers=2)
TURNS = 30
"""A tick of the lifecycle has time for so many turns; a statement takes a few."""
MAX_BUSY_TURNS = 200


class BrokenRule(AssertionError):
    pass


def require(condition: object, rule: str) -> None:
    if not condition:
        raise BrokenRule(rule)


@dataclass
class Server:
    attached: bool = False
    connected: bool = False
    running: bool = False
    stopped_from_outside: bool = False
    parallel: bool = False
    lenient: bool = False
    alters: bool = False
    init_slave: Action | None = None
    limits: Action | None = None

    def execute(self, action: Action, *, halfway: bool) -> None:
        match action:
            case Action.STOP_ALL | Action.STOP:
                self.running = self.connected = self.stopped_from_outside = False
                self.alters &= action is Action.STOP
            case Action.ATTACH | Action.DETACH:
                require(not (self.connected or self.alters), "the source is changed under running threads")
                self.attached, self.parallel = action is Action.ATTACH, False
            case Action.SERIAL | Action.PARALLEL:
                require(not self.connected, "the mode is changed under running threads")
                self.parallel = action is Action.PARALLEL
            case Action.STRICT | Action.LENIENT:
                self.lenient = action is Action.LENIENT
            case Action.LIMITS_FOR_ROWS | Action.LIMITS_FOR_ANALYZE:
                self.init_slave = action
            case Action.RESTART_SQL_THREAD if self.running:
                require(not self.parallel, "worker threads are stopped without the I/O thread")
                self.running, self.limits = not halfway, self.init_slave
            case Action.START:
                require(self.attached, "a detached server is started")
                if not self.running:
                    self.limits = self.init_slave
                self.running, self.connected, self.stopped_from_outside = True, True, False


class SimulatedApplier:
    """The applier's task, the tasks that use it, and the binlog server's gate."""

    def __init__(self, chance: random.Random, state: ApplierState, seen: Counter) -> None:
        self.chance, self.state, self.seen = chance, state, seen
        self.tasks = []
        self.binlog_server = None
        self.asked = Counter()
        self.on_kill()

    def on_kill(self) -> None:
        self._cancel_tasks()
        self._end_connection()
        self.server = Server()
        self.state.forget()
        self.is_replica = self.marked = False
        self.busy_turns = 0

    def attach(self) -> None:
        self.is_replica = True
        self.state.attach(SOURCE)

    def detach(self) -> None:
        self.end_role()
        self.is_replica = False
        self.state.attach(None)

    def end_role(self) -> None:
        """Cancel the role's tasks, which have only just asked for something."""
        if self.is_replica:
            self._begin_tasks()
            for _ in range(self.chance.randrange(8)):
                self._turn()
                self._check()
        self.seen["cancelled by a change of role"] += len(self.tasks)
        self._cancel_tasks()

    def _begin_tasks(self) -> None:
        kinds = (self._stop, self._be_lenient, self._overwrite, self._switch, self._switch, self._retry)
        self.tasks += [kind() for kind in self.chance.choices(kinds, k=self.chance.randint(1, 3))]

    def _cancel_tasks(self) -> None:
        while self.tasks:
            self.tasks.pop().close()

    def tick(self, *, is_primary: bool) -> bool:
        """Take the turns of a tick, and return whether the replica threads ran in any."""
        chance, has_run = self.chance, self.server.running
        if self.is_replica and chance.random() < 0.05:
            self._begin_tasks()
        if self.server.connected and self.binlog_server is None and chance.random() < 0.05:
            self.binlog_server = self._send_statement()
        if self.server.running and not is_primary and chance.random() < 0.002:
            self.server.running, self.server.stopped_from_outside = False, True
        for _ in range(TURNS):
            if not (self.tasks or self.binlog_server) and self.state.is_reached:
                break
            self._turn()
            self._check()
            has_run |= self.server.running
        require(not (is_primary and self.server.attached), "a primary is attached")
        return has_run

    def _turn(self) -> None:
        chance = self.chance
        for task in chance.sample(self.tasks, len(self.tasks)):
            if chance.random() < 0.03:
                self.seen["cancelled"] += 1
                task.close()
            if next(task, "ended") == "ended":
                self.tasks.remove(task)
        if self.binlog_server is not None and next(self.binlog_server, "ended") == "ended":
            self.binlog_server = None
        if (action := self.state.current) is None:
            if (action := self.state.next()) is not None:
                self.state.begin(action)
        elif chance.random() < 0.7:
            fails = chance.random() < 0.05
            self.seen["failed" if fails else action] += 1
            if not fails or chance.random() < 0.5:
                self.server.execute(action, halfway=fails)
            self.state.end(succeeded=not fails)
            if not self.server.connected:
                self._end_connection()

    def _end_connection(self) -> None:
        if self.binlog_server is not None:
            self.binlog_server.close()
            self.binlog_server = None

    def _check(self) -> None:
        server, state = self.server, self.state
        require(not (self.marked and server.parallel and server.running), "workers run under a marker")
        self.busy_turns = 0 if state.is_reached or self.tasks or self.binlog_server else self.busy_turns + 1
        require(self.busy_turns < MAX_BUSY_TURNS, "the applier never ends its work")
        if state.is_reached:
            require(self.asked["lenient"] or not server.lenient, "the server is left lenient")
            is_wanted = self.is_replica and not (self.asked["stopped"] or server.stopped_from_outside)
            require(server.running or not is_wanted, "a replica's threads are left stopped")
            require(self.is_replica or not server.connected, "a detached server's threads run")
            require(
                not server.alters or state.allows_others, "an ALTER runs on a server that is to be stopped"
            )
        server.alters |= state.allows_others

    def _reach(self):
        while not self.state.is_reached:
            yield

    def _ask(self, what: str, body):
        self.asked[what] += 1
        try:
            with getattr(self.state, what)():
                yield from self._reach()
                yield from body
        finally:
            self.asked[what] -= 1

    def _work(self, holds, rule: str):
        for _ in range(self.chance.randint(1, 20)):
            require(holds(), rule)
            yield

    def _stop(self):
        return self._ask("stopped", self._work(lambda: not self.server.connected, "stopped threads run"))

    def _be_lenient(self):
        return self._ask("lenient", self._work(lambda: self.server.lenient, "a lenient server is strict"))

    def _overwrite(self):
        return self._ask("stopped", self._be_lenient())

    def _retry(self):
        self.state.restart()
        yield from self._reach()

    def _switch(self):
        while not self.state.is_steady:
            yield
        parallel = not self.state.may_be_parallel
        if self.server.running and not (parallel and self.marked):
            self.state.restart(parallel=parallel)
            yield from self._reach()

    def _send_statement(self):
        """Do what `Gate` and `TablePreparation` do; the marker stays if the connection ends."""
        state = self.state
        if state.may_be_parallel:
            while True:
                require(state.may_be_parallel or not state.is_reached, "the feed waits in vain")
                yield
        self.marked, analyzes = True, self.chance.random() < 0.5
        if not state.has_limits(analyzes=analyzes):
            yield from self._reach()
            state.set_limits(analyzes=analyzes)
            yield from self._reach()
        limits = Action.LIMITS_FOR_ANALYZE if analyzes else Action.LIMITS_FOR_ROWS
        yield from self._work(lambda: not self.server.running or self.server.limits is limits, "wrong limits")
        self.seen["statement"] += 1
        self.marked = False
