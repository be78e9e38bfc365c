"""The soak's own judges find what they are there for, and its seeds reach every shape."""

import random
from collections import Counter
from contextlib import suppress

import pymysql
import pytest

from tests.soak import node_logs, resources
from tests.soak.copies import differences_from
from tests.soak.shape import Shape
from tests.soak.timeline import Event, Timeline, log_events
from tests.soak.workloads.base import Ledger

ACKNOWLEDGED, REFUSED, IN_DOUBT = 1, 2, 3
EMPTY = 'info    replication.cloning: this MariaDB\'s data must be cloned reason="no data: it is absent"'
CLONED = "info    replication.cloning: cloned donor=node-2"
REPLAYING = "warning replication.lifecycle: this member starts a forced recovery, because … position=0-1-9"
REPLAYED = "warning replication.lifecycle: the forced recovery has ended, and … position=0-1-10"
NO_GRANT = (
    'warning replication.repair: this replica skipped a change that it cannot apply tables="" errno=1141 '
    "reason=\"Error 'There is no such grant defined for user 'soak_1' on host '%'' on query\" times=1"
)


@pytest.fixture
def ledger():
    ledger = Ledger()
    for code in (None, 1213, 1180):
        with suppress(pymysql.MySQLError), ledger.writing():
            if code:
                raise pymysql.OperationalError(code, "")
    return ledger


@pytest.mark.parametrize("keys", [[ACKNOWLEDGED], [ACKNOWLEDGED, IN_DOUBT]])
def test_ledger_with_or_without_a_write_in_doubt_is_accepted(ledger, keys):
    assert ledger.check([(key,) for key in keys]) is None


@pytest.mark.parametrize(
    ("keys", "words"),
    [
        ([IN_DOUBT], "acknowledged and lost"),
        ([ACKNOWLEDGED, ACKNOWLEDGED], "written twice"),
        ([ACKNOWLEDGED, REFUSED], "reported as not run"),
    ],
)
def test_ledger_that_contradicts_the_responses_is_refused(ledger, keys, words):
    with pytest.raises(AssertionError, match=words):
        ledger.check([(key,) for key in keys])


def test_ledger_counts_the_acknowledged_writes_and_perhaps_those_in_doubt(ledger):
    ledger.check_count(1)
    ledger.check_count(2)
    for found in (0, 3):
        with pytest.raises(AssertionError, match="1 to 2 must be"):
            ledger.check_count(found)


@pytest.mark.parametrize(
    ("lines", "count"),
    [
        ([EMPTY, EMPTY, CLONED], 0),
        ([EMPTY, CLONED, EMPTY, CLONED], 1),
        ([EMPTY.replace("no data", "too far behind"), CLONED], 0),
        ([EMPTY.replace("no data", "diverged")], 1),
        ([EMPTY.replace("no data", "unsettled: DDL; it cannot be repaired: the log no longer has it")], 0),
        ([EMPTY.replace("no data", "unsettled: DDL; it cannot be repaired: 3 attempts have failed")], 1),
        ([REPLAYING, NO_GRANT, REPLAYED], 0),
        ([NO_GRANT], 1),
        (["warning replication.repair: this replica's rows conflict with a replicated change"], 1),
        ([REPLAYING, NO_GRANT, REPLAYED, NO_GRANT], 1),
        ([REPLAYING, "info    app: started node=2", NO_GRANT], 1),
        ([REPLAYING, NO_GRANT.replace("1141", "1050"), REPLAYED], 1),
        (["Traceback (most recent call last):"], 1),
        (['error   proxy: a session failed error=KeyError traceback="run (a.py:1)"'], 1),
        (["error   replication.verify: the members' data differs table=demo.prices members=node-2"], 0),
        (["error   replication.verify: the members' data differs table=bank.loans members=node-2"], 1),
    ],
)
def test_log_of_a_node_with_one_empty_start_gets_its_complaints(lines, count):
    events = [Event(at, "node-2", line) for at, line in enumerate(lines)]
    assert len(list(node_logs.complaints(events, empty_starts=1))) == count


def test_copies_differ_only_in_what_clients_have_made():
    leader = {
        "checksum of `wolfscale`.`marker`": 1,
        "checksum of `shop`.`orders`": 1,
        "mysql.db": [("root",), ("soak_1",)],
    }
    assert not differences_from(leader, {"checksum of `shop`.`orders`": 1, "mysql.db": [("soak_1",)]})
    assert differences_from(leader, {"mysql.db": []}) == ["checksum of `shop`.`orders`", "mysql.db"]


def test_level_that_grows_past_its_allowance_is_named():
    warm = {1: Counter(files=300), 2: Counter(files=300)}
    now = {1: Counter(files=310), 2: Counter(files=900)}
    assert resources.excesses(warm, now) == ["node-2 has 900 files, and had 300 after the warm-up"]


def test_timeline_orders_its_events_among_the_lines_of_logs(tmp_path):
    log = tmp_path / "node.log"
    log.write_text(
        "2001-01-01T00:00:00.000+00:00 early\nwithout a time\n2999-01-01T00:00:00.000+00:00 late\n"
    )
    timeline = Timeline()
    timeline.note("client", "an error")
    timeline.note("client", "an error")
    texts = [event.text for event in timeline.merged({"node-1": log})]
    assert texts == ["early", "without a time", "an error", "late"]


def test_first_seeds_have_each_part_of_a_shape_and_lack_it():
    shapes = [Shape.picked(random.Random(seed)) for seed in range(20)]
    assert {(shape.voters, shape.workers) for shape in shapes} == {(3, 1), (3, 2), (5, 1), (5, 2)}
    for part in ("witness", "learner", "proxy", "released"):
        assert {getattr(shape, part) is None for shape in shapes} == {True, False}, part


def test_log_is_searched_for_messages(tmp_path):
    (log := tmp_path / "log").write_text("other\n1970-01-01T00:00:10.000+00:00 the second\n")
    assert list(log_events("", log, ["first", "second"])) == [Event(10, "", "the second")]
