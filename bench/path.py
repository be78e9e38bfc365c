"""`python -m bench.path`: what the proxy's own code costs a statement, without sockets.

Prints the time of each step: the shortest of several repetitions, since whatever else the machine does only
adds to it.
"""

import itertools
import timeit
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any, cast

from wolfscale.mysql.client import DEFAULT_CAPABILITIES
from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import Column, Ok, build_ok, build_text_result
from wolfscale.mysql.session_track import SessionChanges, build_session_changes
from wolfscale.mysql.tracker import ResponseTracker
from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.execution.earlier_answers import EarlierAnswers
from wolfscale.proxy.execution.outcomes import Outcomes
from wolfscale.proxy.relay.fast_path import FastPath
from wolfscale.proxy.relay.verdict import Verdict
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.sql.lexer import LexerMode
from wolfscale.proxy.state.routing import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.statistics import Statistics

CAPABILITIES = int((DEFAULT_CAPABILITIES | Capability.SESSION_TRACK) & ~Capability.DEPRECATE_EOF)
"""As sysbench's client library has them."""
SQL = b"SELECT c FROM sbtest1 WHERE id=5023"
INSERT = b"INSERT INTO sbtest1 (id, k, c, pad) VALUES (0, 5023, 'ab-cd', 'ef-gh')"
TIMES, REPETITIONS = 500, 400


class Server:
    """What a fast path asks of a connection that is open and up to date."""

    closed = may_have_logged = may_have_run_programs = False
    capabilities = CAPABILITIES
    term = 1
    last_gtid = ""
    postponed = ()

    def __init__(self, *, leader: bool = False) -> None:
        self.leader = leader
        self.tracker = ResponseTracker(CAPABILITIES)
        self.variables: dict[bytes, bytes] = {}

    def is_passable(self, _known: int) -> bool:
        return True


def response(rows: int) -> bytes:
    """A result of sysbench's: one column, 119 characters a row."""
    payloads = build_text_result([Column(name=b"c")], [[b"x" * 119]] * rows, CAPABILITIES)
    return b"".join(packet(payload, number + 1 & 0xFF) for number, payload in enumerate(payloads))


def committed(sequence: int) -> bytes:
    """The answer to an INSERT of one row that got this GTID."""
    ok = Ok(
        affected_rows=1,
        last_insert_id=10_000 + sequence,
        status=int(Status.AUTOCOMMIT | Status.SESSION_STATE_CHANGED),
        session_data=build_session_changes(SessionChanges(gtid=f"0-1-{sequence}")),
    )
    return packet(build_ok(ok, CAPABILITIES), 1)


def fast_path_to(server: Server, classifier: Classifier) -> FastPath:
    """A session's fast path beside one server."""
    views = Views(View(term=1, writable=True, database_ready=True))
    views.progress.note(term=1, committed=1 << 40, applied=1 << 40)
    facts, consistency = RoutingFacts(), SessionConsistency()
    outcomes = Outcomes(
        connections=cast(Any, None),
        backends=cast(Any, SimpleNamespace(views=views)),
        journal=cast(Any, None),
        facts=facts,
        settings=cast(Any, None),
        consistency=consistency,
        statistics=Statistics(),
    )
    runner: Any = SimpleNamespace(
        settings=SimpleNamespace(mode=LexerMode(), character_set=""),
        facts=facts,
        journal=SettingsJournal(),
        consistency=consistency,
        connections=SimpleNamespace(reader=server, writer=server if server.leader else None),
        bounds=SimpleNamespace(limits_lag=False, lags=lambda _view: False),
        user_variable_reads=SimpleNamespace(is_active=False),
        outcomes=outcomes,
        earlier=EarlierAnswers(cast(Any, server), cast(Any, None), facts),
        last=None,
    )
    return FastPath(
        client_capabilities=CAPABILITIES,
        runner=runner,
        prepared=cast(Any, None),
        classifier=classifier,
        statistics=Statistics(),
        views=views,
    )


def steps() -> Iterator[tuple[str, Callable[[], object]]]:
    """What is measured: its name, and what does it once."""
    server, classifier = Server(), Classifier()
    classifier.classify(SQL, LexerMode())
    digests = classifier.digests(LexerMode())
    fast_path = fast_path_to(server, classifier)
    request, one, hundred = packet(bytes((Command.QUERY,)) + SQL, 0), response(1), response(100)

    def statement(answer: bytes) -> None:
        assert fast_path.request(request) is Verdict.SEND
        assert fast_path.response(answer) is Verdict.DONE

    classifier.classify(INSERT, LexerMode())
    to_leader = fast_path_to(Server(leader=True), classifier)
    insert, answers = (
        packet(bytes((Command.QUERY,)) + INSERT, 0),
        itertools.cycle(map(committed, range(1000))),
    )

    def write() -> None:
        assert to_leader.request(insert) is Verdict.SEND
        assert to_leader.response(next(answers)) is Verdict.DONE

    found = digests.find(SQL)
    assert found is not None
    head = found.head
    tracker = ResponseTracker(CAPABILITIES)

    def follow(answer: bytes) -> None:
        tracker.begin(Command.QUERY, head)
        assert tracker.feed(answer) == len(answer)

    yield "text to classification, by digest", lambda: digests.find(SQL)
    yield "a response of one row, to its end", lambda: follow(one)
    yield "a response of 100 rows, to its end", lambda: follow(hundred)
    yield "both decisions for a read of one row", lambda: statement(one)
    yield "both decisions for a read of 100 rows", lambda: statement(hundred)
    yield "both decisions for an INSERT", write


def main() -> None:
    """Measure and print."""
    for what, step in steps():
        best = min(timeit.repeat(step, number=TIMES, repeat=REPETITIONS)) / TIMES
        print(f"{best * 1e6:6.2f} us  {what}")


if __name__ == "__main__":
    main()
