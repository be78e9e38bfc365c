"""The router's decisions for a read-only query and for a write, by the state of the session and
the cluster.
"""

import msgspec
import pytest

from tests.support.proxy.fast_path_session import PLAIN_WRITE, READ_ONLY_QUERY
from wolfscale.common.orders.throttled_sessions import ThrottledSessions
from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.cluster.consistency import Level, SessionConsistency
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.delays import FOR_SWITCHOVER, alter_wait, waits_for_followers
from wolfscale.proxy.routing import Target, Wait, route
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.statement import Effect, Kind, Statement, Trait
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.transaction.machine import Transaction
from wolfscale.proxy.state.transaction.states import Begun, Idle, Open, ReadOnly, Snapshot

FOLLOWER = View(term=1, writable=True, database_ready=True, committed_sequence=9, applied_sequence=5)
BEGIN = Statement(kind=Kind.TRANSACTION, reason="", begins=True)


def routed(statement=READ_ONLY_QUERY, *, level=Level.NODE, wrote=0, facts=None, max_lag=0, **view):
    views = Views(msgspec.structs.replace(FOLLOWER, **view))
    consistency = SessionConsistency(level, views=views)
    consistency.on_written(wrote)
    return route(statement, facts or RoutingFacts(), consistency, views, SessionLimits(max_lag=max_lag))


@pytest.mark.parametrize(
    ("given", "target", "wait"),
    [
        ({}, Target.LOCAL, Wait.NOTHING),
        ({"wrote": 6}, Target.LOCAL, Wait.APPLY),
        ({"wrote": 6, "level": Level.EVENTUAL}, Target.LOCAL, Wait.NOTHING),
        ({"writable": False}, Target.LOCAL, Wait.NOTHING),
        ({"level": Level.LEADER}, Target.LEADER, Wait.NOTHING),
        ({"level": Level.LEADER, "writable": False}, Target.LEADER, Wait.LEADER),
        ({"is_leader": True}, Target.FALLBACK, Wait.NOTHING),
        ({"shown_before": 6, "level": Level.SESSION}, Target.LOCAL, Wait.APPLY),
        ({"shown_before": 5, "level": Level.SESSION}, Target.LOCAL, Wait.NOTHING),
        ({"database_ready": False}, Target.FALLBACK, Wait.REPLICA),
        ({"max_lag": 3}, Target.FALLBACK, Wait.REPLICA),
        ({"max_lag": 4}, Target.LOCAL, Wait.NOTHING),
    ],
)
def test_read_only_query_follows_the_cluster(given, target, wait):
    chosen = routed(**given)
    assert (chosen.target, chosen.wait, chosen.confirms) == (target, wait, False)


@pytest.mark.parametrize("view", [{}, {"is_leader": True}, {"database_ready": False}])
def test_strong_read_is_confirmed_wherever_it_runs(view):
    assert routed(level=Level.STRONG, **view).confirms


@pytest.mark.parametrize(
    ("snapshot", "wrote", "wait"),
    [
        (Snapshot.TAKEN, 6, Wait.NOTHING),
        (Snapshot.NEXT_READ, 6, Wait.APPLY),
        (Snapshot.UNKNOWN, 6, Wait.APPLY),
        (Snapshot.EACH_READ, 0, Wait.NOTHING),
        (Snapshot.EACH_READ, 6, Wait.APPLY),
    ],
)
def test_local_transaction_stays_local_and_waits_until_it_has_its_snapshot(snapshot, wrote, wait):
    facts = RoutingFacts(transaction=Transaction(ReadOnly(snapshot=snapshot)))
    chosen = routed(facts=facts, wrote=wrote, max_lag=1, is_leader=True)
    assert (chosen.target, chosen.wait) == (Target.LOCAL, wait)


@pytest.mark.parametrize(
    ("statement", "facts", "wait"),
    [
        (PLAIN_WRITE, RoutingFacts(), Wait.NOTHING),
        (BEGIN, RoutingFacts(), Wait.SUCCESSOR),
        (PLAIN_WRITE, RoutingFacts(autocommit=False), Wait.SUCCESSOR),
        (PLAIN_WRITE, RoutingFacts(transaction=Transaction(Open())), Wait.NOTHING),
    ],
)
def test_leader_that_steps_down_gets_no_new_transaction(statement, facts, wait):
    assert routed(statement, facts=facts, ending=True).wait is wait


UPDATE, SELECT, ALTER = "UPDATE t SET a = 1", "SELECT * FROM t", "ALTER TABLE t ADD INDEX (a)"


@pytest.mark.parametrize(
    ("sql", "wrote", "facts", "waits"),
    [
        (UPDATE, [7], {}, True),
        (UPDATE, [7, 8], {}, True),
        (UPDATE, [8], {}, False),
        ("CALL p()", [7], {}, True),
        (SELECT, [7], {}, False),
        (SELECT, [7], {"autocommit": False}, True),
        ("SELECT 1", [7], {"autocommit": False}, False),
        ("ROLLBACK", [7], {"autocommit": False}, False),
        ("SHOW PROCESSLIST", [7], {}, False),
        (f"{SELECT} FOR UPDATE", [7], {"transaction": Transaction(Begun(command=b""))}, True),
        (UPDATE, [7], {"transaction": Transaction(Open())}, False),
        (UPDATE, [7], {"transaction": Transaction(Idle(may_hold_locks=True))}, False),
        (UPDATE, [7], {"effects": Effect.TABLE_LOCKS}, False),
        (UPDATE, [7], {"effects": Effect.USER_LOCKS}, False),
        (ALTER, [], {}, True),
        ("CREATE INDEX i ON t (a)", [], {"effects": Effect.USER_LOCKS}, True),
        (ALTER, [], {"effects": Effect.TABLE_LOCKS}, False),
        (ALTER, [], {"transaction": Transaction(Open())}, False),
        ("CREATE TABLE u (a INT)", [], {}, False),
    ],
)
def test_large_writer_and_alter_wait_for_followers_only_without_locks(sql, wrote, facts, waits):
    view = msgspec.structs.replace(FOLLOWER, pacing=ThrottledSessions(writers=(7,), alters=True))
    consistency = SessionConsistency()
    for sequence in wrote:
        consistency.on_written(sequence)
    statement = Classifier().classify(sql.encode(), LexerMode())
    for each in (view, msgspec.structs.replace(view, writable=False)):
        as_writer = waits_for_followers(statement, RoutingFacts(**facts), consistency, each)
        as_alter = Trait.ALTERS in statement.traits and bool(alter_wait(RoutingFacts(**facts), each))
        assert (as_writer or as_alter) is (waits and each.writable)


def test_leader_that_prepares_a_switchover_gets_all_but_an_alter_that_can_wait():
    view = msgspec.structs.replace(FOLLOWER, holds_alters=True)
    assert alter_wait(RoutingFacts(), view) == FOR_SWITCHOVER
    assert not alter_wait(RoutingFacts(), FOLLOWER)
    assert not alter_wait(RoutingFacts(), msgspec.structs.replace(view, cut_off=True))
    assert not alter_wait(RoutingFacts(effects=Effect.TABLE_LOCKS), view)
    assert not alter_wait(RoutingFacts(transaction=Transaction(Open())), view)


WITH_CHOSEN_NODE = {
    Target.CHOSEN: (
        *("SELECT * FROM t", "SELECT @@GLOBAL.server_id", "SELECT * FROM performance_schema.threads"),
        *("SHOW /*!50002 GLOBAL */ STATUS", "SHOW ALL SLAVES STATUS", "SHOW PROCEDURE STATUS"),
        *("SHOW VARIABLES WHERE Variable_name IN ('a')", "EXPLAIN SELECT * FROM mysql.user"),
        *("ANALYZE FORMAT=JSON SELECT 1", "CHECKSUM TABLE t", "SET NAMES utf8mb4", "USE a", "ROLLBACK"),
    ),
    Target.NOWHERE: (
        *("INSERT INTO t VALUES (1)", "DROP TABLE t", "CALL p()", "BEGIN", "FLUSH STATUS", "SET @a = 1"),
        *("ANALYZE TABLE t", "ANALYZE DELETE FROM t", "ANALYZE INSERT t SELECT 1", "ANALYZE"),
        *("SELECT @@hostname, f()", "SELECT * FROM mysql.user FOR UPDATE", "SELECT GET_LOCK('a', 1)"),
        *("SELECT @@hostname INTO OUTFILE 'a'", "SHOW STATUS WHERE f()", "SHOW STATUS; DELETE FROM t"),
        *("WITH a AS (SELECT 1) DELETE FROM t", "SET STATEMENT tx_read_only = 0 FOR SELECT 1"),
        *("SET GLOBAL long_query_time = 1", "SET sql_mode = ''; SELECT 1", "SELECT NEXTVAL(s)"),
    ),
    Target.EITHER: ("SET tx_read_only = 0",),
    Target.LEADER: ("SET sql_mode = CONCAT(@@sql_mode, ',ANSI')",),
}


@pytest.mark.parametrize(
    ("sql", "target"), [(sql, target) for target, texts in WITH_CHOSEN_NODE.items() for sql in texts]
)
def test_chosen_node_takes_only_what_reads_whatever_its_lag(sql, target):
    statement = Classifier().classify(sql.encode(), LexerMode())
    chosen = routed(statement, facts=RoutingFacts(node="b"), level=Level.STRONG, max_lag=1, writable=False)
    assert (chosen.target, chosen.confirms) == (target, False)
