"""Two sessions get the same generated commands, responses and news of the cluster; one may cache routes."""

import random
import socket
from collections.abc import Callable
from contextlib import closing
from enum import Enum
from typing import Any

import pytest

from tests.support.proxy.fast_path_session import READ, WRITE, following
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, execution
from tests.support.seeds import CHAOS, chance_from
from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.mysql.framing import packet
from wolfscale.mysql.mimic import build_text_result
from wolfscale.mysql.results import Column, Ok, build_error, build_ok
from wolfscale.mysql.session_track import SessionChanges, build_session_changes
from wolfscale.proxy.cluster import replica_safe_names
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.read_lease import ReadLease
from wolfscale.proxy.cluster.replica_safe_names import ReplicaSafeNames, ReplicaSafety
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.proxy.execution import exchange, freshness, statement_meter
from wolfscale.proxy.execution.connections import Phase
from wolfscale.proxy.relay import fast_path, response_path
from wolfscale.proxy.relay.response_path import DONE, SEND, STEP
from wolfscale.proxy.rules.statement import Effect, Statement

STEPS = 6000 if CHAOS else 400
OTHER_TABLE = b"SELECT v FROM u WHERE id = 1"
COUNTERS = b"SHOW CREATE TABLE t"
READS = (READ, READ, OTHER_TABLE, b"SELECT 1")
OTHERS = (
    *(WRITE, b"BEGIN", b"COMMIT", b"SET autocommit=0", b"SET autocommit=1", READ + b" FOR UPDATE"),
    *(b"SHOW TABLES", b"SHOW WARNINGS", b"SELECT 1; SELECT 2"),
)
CLIENTS = (MODERN_CLIENT, OLD_CLIENT, MODERN_CLIENT & ~int(Capability.SESSION_TRACK))
PLACES = {"follower": {}, "leader": {"is_leader": True}, "standalone": {"elsewhere": True}}
VIEW_FLAGS = ("writable", "ending", "is_leader", "database_ready", "crowded", "cut_off")
FOREVER = 1 << 62
NOT_COMPARED = frozenset(
    {
        *("_cached_route", "is_recorded", "planned_reads"),
        # These belong to the worker, or to parts that no read outside a transaction uses.
        *("lock_demand", "_splits", "_table", "limits", "_limits"),
        *("_backends", "_views", "_classifier", "_digests", "_opening", "packets", "_client", "_executor"),
    }
)


def state_of(value: object, seen: dict[int, int]) -> object:
    """Return all that can be reached from an object as plain values, so that a new field is compared too."""
    if value is None or isinstance(value, int | float | str | bytes | Enum | frozenset | set):
        return value
    if isinstance(value, Statement):
        return value.reason, value.digest
    if isinstance(value, list | tuple):
        return [state_of(each, seen) for each in value]
    if isinstance(value, dict):
        return {key: state_of(each, seen) for key, each in value.items() if key not in NOT_COMPARED}
    if not type(value).__module__.startswith("wolfscale"):
        return type(value)
    if id(value) in seen:
        return seen[id(value)]
    seen[id(value)] = len(seen)
    slots = [name for kind in type(value).__mro__ for name in getattr(kind, "__slots__", ())]
    return state_of({name: getattr(value, name) for name in slots} | getattr(value, "__dict__", {}), seen)


class Run:
    """A run plays the client, the servers, the node and the task of one session."""

    def __init__(self, seed: int, place: str, level: Level) -> None:
        self.chance = chance = random.Random(seed)
        self.now = 0.0
        self.history: list[object] = []
        client = chance.choice(CLIENTS)
        self.capabilities = client | int(Capability.SESSION_TRACK)
        self.session = session = following(self.capabilities, client, max_lag=chance.choice((0, 2, 2)))
        self.level, self.numbers, self.requests = level, SharedNumbers(), socket.socket()
        self.tables = TableChanges(None, self.numbers)
        views = session.views
        views.progress, views._comes_with_views = Progress(self.numbers), False
        views.names = ReplicaSafeNames(views.progress)
        views.lease = None if place == "standalone" else ReadLease(self.numbers, self.requests, self.tables)
        session.change(node="here.1", leader="there.2", **PLACES[place])
        self.usual_view = views.current
        session.context.limits.staleness.max_seconds = chance.choice((0, 1))
        session.reader.used = session.writer.used = 0.0
        session.reader.opened = session.writer.opened = 0.0
        # The relay meets such a read only if the task has prepared it.
        statements = session.fast_path._prepared
        request = statements.begin(
            session.classifier.classify(COUNTERS, session.context.settings.mode), COUNTERS
        )
        request.on_response(session.reader, b"")
        statements.finish(request, session.reader)
        self.names = []
        for sql in (*READS, *OTHERS):
            for prepared in (True, False):
                statement = session.classifier.classify(sql, session.context.settings.mode, prepared=prepared)
            self.names += statement.opens
            self.tables._of_reads[statement.reads, b""] = (int(sql == OTHER_TABLE),)
        self.run_task()

    def close(self) -> None:
        self.requests.close()

    def run_task(self) -> None:
        """End the command, wait until all is well again, and sometimes change the session."""
        session, numbers, chance = self.session, self.numbers, self.chance
        context, position = session.context, numbers.applied[0] + 10
        for number in (numbers.applied, numbers.committed, numbers.received, numbers.scanned):
            number[0] = position
        numbers.lease_until[0], numbers.lease_term[0], numbers.committed_by_term[1] = FOREVER, 1, FOREVER
        session.views.update(self.usual_view)
        self.learn_names(is_safe=True)
        self.poll(0)
        for connection in (session.reader, session.writer):
            connection.tracker.__init__(self.capabilities)
            connection.closed = connection.may_be_writable = False
            connection.applied_settings, connection.deferred = context.journal.last_number, ()
        context.meter.end(self.now)
        context.connections.phase = Phase.OPEN
        context.facts.begin_anew()
        context.facts.autocommit, context.facts.met_write_locks = True, False
        context.facts.effects = Effect.TEMPORARY_TABLES if chance.random() < 0.05 else Effect.NONE
        context.consistency.on_position(position)
        context.consistency.choose(chance.choice(list(Level)) if chance.random() < 0.1 else self.level)
        session.fast_path.take_over()

    def learn_names(self, *, is_safe: bool) -> None:
        names = self.session.views.names
        names.clear()
        names.note(
            self.names, b"", ReplicaSafety(rebound=self.numbers.rebound[0], plain=[is_safe] * len(self.names))
        )

    def poll(self, committed: int) -> None:
        self.session.context.limits.staleness._responses.appendleft((FOREVER, committed))

    def receive(self, sequence: int) -> None:
        self.tables.note_change(self.chance.randrange(2), sequence)
        self.tables.note_received(sequence, is_scanned=self.chance.random() < 0.8)

    def disturb(self) -> None:
        """Sometimes change something from outside the session."""
        session, numbers, chance = self.session, self.numbers, self.chance
        applied, flag = numbers.applied[0], chance.choice(VIEW_FLAGS)
        ahead = applied + 3

        def setting(number: memoryview, value: int) -> Callable[[], None]:
            return lambda: number.__setitem__(0, value)

        events = (
            setting(numbers.applied, applied - 1),
            setting(numbers.committed, ahead),
            setting(numbers.locked_until, ahead),
            setting(numbers.rebound, ahead),
            setting(numbers.lease_until, 0),
            setting(numbers.lease_term, 2),
            lambda: self.receive(ahead),
            lambda: self.poll(ahead),
            lambda: self.learn_names(is_safe=False),
            session.views.names.clear,
            lambda: session.context.consistency._acknowledged.note(ahead),
            lambda: session.change(**{flag: not getattr(session.views.current, flag)}),
            lambda: session.change(
                **chance.choice(({"term": 2}, {"closed": ("a",)}, {"shown_before": ahead}))
            ),
            lambda: setattr(session.context.last, "closed", True),
            lambda: setattr(session.context.connections, "phase", Phase.KILLED),
        )
        if chance.random() < 0.15:
            chance.choice(events)()

    def command(self) -> bytes:
        chance = self.chance
        sql = chance.choice(READS if chance.random() < 0.9 else OTHERS)
        number = max(2, self.session.fast_path._prepared._last - chance.randrange(2))
        commands = {
            bytes((Command.QUERY,)) + sql: 20,
            execution(number, ()): 8,
            execution(1, ()): 1,
            bytes((Command.STMT_PREPARE,)) + sql: 3,
            bytes((Command.STMT_CLOSE,)) + number.to_bytes(4, "little"): 0.5,
            bytes((Command.PING,)): 1,
        }
        return packet(chance.choices(list(commands), list(commands.values()))[0], 0)

    def response(self) -> bytes:
        chance, context, capabilities = self.chance, self.session.context, self.capabilities
        status = context.settings.status
        deferred = self.session.fast_path._deferred_responses
        before = packet(build_ok(Ok(status=status), capabilities), 1) * (deferred._due if deferred else 0)
        if chance.random() < 0.1:
            flags = Status.NO_INDEX_USED, Status.IN_TRANS, Status.AUTOCOMMIT, Status.NO_BACKSLASH_ESCAPES
            status ^= chance.choice(flags)
        if chance.random() < 0.05:
            payloads = [build_error(chance.choice((1054, 1064, 1146, 1290, 1317)), "42000", "no")]
        elif context.exchange.command == Command.STMT_PREPARE:
            payloads = [b"\0\x07" + bytes(10)]
        elif context.exchange.statement.may_write or chance.random() < 0.03:
            changes = build_session_changes(SessionChanges(gtid=f"0-1-{self.numbers.applied[0] + 1}"))
            payloads = [
                build_ok(Ok(status=status | Status.SESSION_STATE_CHANGED, session_data=changes), capabilities)
            ]
        else:
            rows = [[b"x"]] * chance.randrange(3)
            payloads = build_text_result([Column(name=b"v")], rows, capabilities, status=status)
        return before + b"".join(packet(payload, number) for number, payload in enumerate(payloads, 1))

    def note(self, *what: object) -> None:
        """Note the route and the bytes that are passed on, and sometimes the whole state, which is slow."""
        self.now += 1
        path, context = self.session.fast_path, self.session.context
        state = state_of(path, {}) if self.chance.random() < 0.03 else None
        self.history.append((*what, path.data, context.last.leader, context.meter.route, state))

    def step(self) -> None:
        """Pass one command and its response through the fast path, as the relay does."""
        path, chance, command = self.session.fast_path, self.chance, self.command()
        self.disturb()
        self.session.context.facts.splits = False
        verdict = path.request(command)
        if verdict is STEP:
            self.note(command, verdict)
            verdict = path.advance()
        if verdict is SEND:
            if not path.is_recorded:
                path.record(command)
            self.note(command)
            self.disturb()
            data = self.response()
            cut = chance.randrange(1, len(data)) if chance.random() < 0.2 else len(data)
            for chunk in filter(None, (data[:cut], data[cut:])):
                if verdict is SEND:
                    verdict = path.lost() if chance.random() < 0.01 else path.response(chunk)
                    path.sent |= bool(path.data)
        self.note(command, verdict)
        if verdict is not DONE or chance.random() < 0.1:
            self.run_task()


def play(seed: int, place: str, level: Level, monkeypatch: pytest.MonkeyPatch) -> Run:
    with closing(Run(seed, place, level)) as run:
        for module in (freshness, fast_path, response_path, exchange, replica_safe_names):
            monkeypatch.setattr(module, "monotonic", lambda: run.now)
        monkeypatch.setattr(statement_meter, "time", lambda: run.now)
        for _ in range(STEPS):
            run.step()
    session = run.session
    run.history.append(
        (session.classifier.hits, session.context.meter._table.entries, state_of(session.fast_path, {}))
    )
    return run


def differences(one: Any, other: Any, path: str = "") -> list[str]:
    """Return the places at which two states differ."""
    if one == other:
        return []
    if isinstance(one, dict) and isinstance(other, dict) and one.keys() == other.keys():
        return [found for key in one for found in differences(one[key], other[key], f"{path}.{key}")]
    return [f"{path}: {one!r:.200} and {other!r:.200}"]


@pytest.mark.parametrize(
    ("place", "level"),
    [*((place, level) for place in PLACES for level in Level), *[("follower", Level.CLUSTER)] * 4],
)
def test_session_with_cached_routes_is_always_in_the_state_of_one_without(
    place: str, level: Level, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    seed = chance_from(sum(request.node.name.encode())).randrange(1 << 32)
    cached = play(seed, place, level, monkeypatch)
    monkeypatch.setattr(fast_path, "cached_route_for", lambda *_: None)
    routed = play(seed, place, level, monkeypatch)
    for (*one, state), (*other, expected) in zip(cached.history, routed.history, strict=True):
        assert one == other
        assert not differences(state, expected), one
    assert not routed.session.statistics.planned_reads
    if level not in (Level.STRONG, Level.LEADER) and (place, level) != ("standalone", Level.CLUSTER):
        assert cached.session.statistics.planned_reads > STEPS // 40
