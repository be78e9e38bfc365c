"""An excuse needs an injected fault of the right kind, on the right node, at the right time."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.soak import damage, node_logs
from tests.soak.availability import Availability
from tests.soak.excuses import (
    IN_DOUBT,
    LOST,
    LOST_TWICE,
    NOT_RUN,
    NOT_TOLD_APART,
    UNMARKED_COMMIT,
    Attempt,
    Risks,
    excuse_for,
)
from tests.soak.injections import Harm, LeaderChange, Period, Stall
from tests.soak.made_up import FOLLOWER, LEADER, OTHER, faults_of
from tests.soak.slow_members import SlowMembers
from tests.soak.timeline import Event, Timeline
from tests.soak.watch import Watch
from wolfscale.common.tasks import side_tasks

ERRORS = NOT_RUN | IN_DOUBT
TIMEOUTS = {1043, 1053, 1205, 1290}
IN_SESSION = ERRORS - {2003, 2006, 2013}


def excused(faults, *, at=15, seconds=1, sql="", **risks):
    attempt = Attempt(began=at, ended=at + seconds, node=FOLLOWER, sql=sql)
    return {number for number in ERRORS if excuse_for((number, ""), attempt, Risks(**risks), faults)}


def test_calm_cluster_may_give_only_conflicts():
    assert excused(faults_of(), conflicts=True, failover=ERRORS, lost_reader=ERRORS) == {1020, 1205}


@pytest.mark.parametrize(("at", "errors"), [(8, set()), (15, ERRORS), (29, ERRORS), (31, set())])
def test_end_of_the_clients_node_excuses_errors_until_it_is_overcome(at, errors):
    assert excused(faults_of((Harm.ENDED, FOLLOWER)), at=at) == errors


@pytest.mark.parametrize("harm", list(Harm))
def test_fault_of_another_follower_excuses_nothing(harm):
    assert not excused(faults_of((harm, OTHER)), failover=ERRORS, lost_reader=ERRORS)


@pytest.mark.parametrize(
    ("elected", "lifted", "deposes"), [(OTHER, 20, True), (OTHER, 12, False), (FOLLOWER, 20, False)]
)
def test_fault_explains_an_election_if_its_member_has_come_to_lead_under_it(elected, lifted, deposes):
    faults = faults_of()
    faults.add("damaged rows", Harm.NO_SERVER, OTHER, at=10).lifted = lifted
    faults.note_leader(elected, at=15)
    assert bool(faults.on_leader(Period(began=16))) == deposes


def test_last_resort_excuses_unknown_outcomes_at_the_next_loss_of_the_leader_only():
    faults = faults_of((Harm.ENDED, LEADER))
    faults.add("a kill", Harm.ENDED, LEADER, at=40)
    faults.last_resorts = lambda: [5]
    assert [excused(faults, at=at, sql="COMMIT") for at in (7, 15, 45)] == [set(), {1180, 1213}, set()]


def test_loss_of_the_leader_excuses_only_the_workloads_risks_and_no_unknown_commit():
    faults = faults_of((Harm.ENDED, LEADER))
    assert not excused(faults)
    assert excused(faults, failover={1180}) == {1180}
    assert not excused(faults, sql="COMMIT", failover={1180})
    assert excused(faults, sql=UNMARKED_COMMIT, failover={1180}) == {1180}


@pytest.mark.parametrize("harm", list(Harm))
@pytest.mark.parametrize("hit", [LEADER, FOLLOWER, OTHER])
def test_read_or_login_may_lack_a_leader_exactly_where_a_write_may(harm, hit):
    faults = faults_of((harm, hit))
    for seconds, login_seconds in ((1, 1), (14, 9), (15, 10)):
        write = 1290 in excused(faults, seconds=seconds, sql="UPDATE t SET n = 1")
        assert (1290 in excused(faults, seconds=seconds, sql="SELECT n FROM t")) == write
        assert (1290 in excused(faults, seconds=login_seconds)) == write


@pytest.mark.parametrize("released", [FOLLOWER, OTHER])
def test_only_the_last_release_has_an_error_of_its_own_for_an_unconfirmed_read(released):
    faults = faults_of((Harm.CUT_OFF, FOLLOWER))
    faults.shape = replace(faults.shape, released=released)
    attempt = Attempt(began=15, ended=16, node=FOLLOWER, sql="SELECT 1")
    excuse = excuse_for((1105, "A strong read needs a majority"), attempt, Risks(), faults)
    assert bool(excuse) == (released == FOLLOWER)


def test_stall_beside_a_failover_excuses_only_timeouts():
    faults = faults_of((Harm.ENDED, LEADER))
    faults.stalls.append(Stall(began=0, ended=60))
    assert excused(faults, sql="COMMIT") == TIMEOUTS


@pytest.mark.parametrize(
    ("harm", "seconds", "errors"),
    [
        (Harm.SLOW_DISK, 1, TIMEOUTS),
        (Harm.SLOW_DISK, 15, TIMEOUTS),
        (Harm.NO_SERVER, 1, TIMEOUTS),
        (Harm.HUNG_DISK, 1, TIMEOUTS),
        (Harm.HUNG_DISK, 10, TIMEOUTS | {1180}),
        (Harm.HUNG_DISK, 15, IN_SESSION),
        (Harm.FULL, 1, TIMEOUTS),
        (Harm.FULL, 15, IN_SESSION),
        (Harm.FROZEN, 1, IN_SESSION),
        (Harm.CUT_OFF, 1, IN_SESSION),
    ],
)
def test_fault_of_the_clients_node_excuses_only_what_its_harm_explains(harm, seconds, errors):
    assert excused(faults_of((harm, FOLLOWER)), seconds=seconds, sql="COMMIT") == errors


@pytest.mark.parametrize(
    ("hits", "terms", "errors"),
    [
        ([(Harm.DEPOSED, LEADER), (Harm.SLOW_DISK, OTHER)], 1, TIMEOUTS),
        ([(Harm.DEPOSED, LEADER), (Harm.ENDED, OTHER)], 1, TIMEOUTS),
        ([(Harm.ENDED, LEADER), (Harm.NO_SERVER, OTHER)], 1, TIMEOUTS),
        ([(Harm.ENDED, LEADER), (Harm.NO_SERVER, OTHER)], 2, IN_SESSION),
        ([(Harm.ENDED, LEADER), (Harm.HUNG_DISK, OTHER)], 1, IN_SESSION),
        ([(Harm.CUT_OFF, LEADER)], 1, set()),
        ([(Harm.CUT_OFF, LEADER)], 0, LOST),
        ([], 2, set()),
    ],
)
def test_commit_may_fail_only_without_a_majority_or_one_clean_change_of_leader(hits, terms, errors):
    faults = faults_of(*hits)
    faults.leader_changes += [LeaderChange(began=1, ended=2), LeaderChange(began=10, ended=16, terms=terms)]
    assert excused(faults, sql="COMMIT") == errors


@pytest.mark.parametrize(
    ("witness", "harm", "began", "errors"),
    [
        (OTHER, Harm.NO_SERVER, 12, LOST),
        (None, Harm.NO_SERVER, 12, set()),
        (OTHER, Harm.SLOW_DISK, 12, set()),
        (OTHER, Harm.NO_SERVER, 31, set()),
    ],
)
def test_transaction_may_be_lost_if_no_server_is_left_to_take_over(witness, harm, began, errors):
    faults = faults_of((Harm.NO_SERVER, LEADER))
    faults.shape = replace(faults.shape, witness=witness)
    faults.add("a fault", harm, FOLLOWER, at=began)
    assert excused(faults, at=29, seconds=3, sql="COMMIT") - TIMEOUTS == errors


@pytest.mark.parametrize(("slow", "errors"), [("processor", {1180}), (None, set())])
def test_slow_leader_may_hand_over_just_after_its_fault_is_overcome(slow, errors):
    faults = faults_of((Harm.FROZEN, LEADER), ended=20.1)
    availability = Availability(faults, timeline := Timeline(), limits_pauses=True)
    watch = Watch(SimpleNamespace(cluster=None, faults=faults, timeline=timeline, availability=availability))
    member = SimpleNamespace(model_dump=lambda: {"name": f"node-{LEADER}", "slow": slow})
    for leader, term, asked_at in ((LEADER, 1, 20), (OTHER, 2, 22)):
        watch._on_leader(leader, {leader: SimpleNamespace(term=term, members=[member])}, asked_at)
    assert excused(faults, at=21, failover={1180}) == errors


@pytest.mark.parametrize(("harm", "is_excused"), [(Harm.NO_SERVER, True), (Harm.SLOW_DISK, False)])
def test_statement_may_be_called_deadly_only_if_two_servers_were_lost(harm, is_excused):
    faults = faults_of((harm, FOLLOWER), (Harm.NO_SERVER, LEADER))
    attempt = Attempt(began=15, ended=16, node=FOLLOWER, sql="SELECT 1")
    assert bool(excuse_for((1317, f"It {LOST_TWICE}"), attempt, Risks(), faults)) == is_excused


def test_voters_that_fail_one_after_the_other_leave_a_majority():
    faults = faults_of((Harm.ENDED, OTHER))
    faults.add("a kill", Harm.ENDED, LEADER, at=31)
    assert not faults.lacks_majority(Period(began=29, ended=32))


@pytest.mark.parametrize(
    ("node", "seconds", "errors"),
    [
        (FOLLOWER, 1.5, TIMEOUTS),
        (FOLLOWER, 2, TIMEOUTS | LOST),
        (LEADER, 2, TIMEOUTS | LOST),
        (OTHER, 9, set()),
    ],
)
def test_stall_excuses_only_the_clients_that_wait_for_its_node(node, seconds, errors):
    faults = faults_of()
    faults.note_stall(node, Period(began=16 - seconds, ended=16))
    assert excused(faults, sql="COMMIT") == errors


@pytest.mark.parametrize(("began", "errors"), [(0, TIMEOUTS | LOST), (10, set())])
def test_overload_excuses_nothing_and_neither_does_a_stall_that_meets_it(began, errors):
    faults = faults_of()
    faults.overloads.append(Period(began=began, ended=began + 10))
    faults.note_stall(LEADER, Period(began=14, ended=16))
    assert excused(faults, sql="SELECT 1", failover=ERRORS) == errors


def test_node_that_is_starved_on_purpose_has_no_stall():
    faults = faults_of((Harm.FROZEN, LEADER))
    faults.note_stall(LEADER, Period(began=14, ended=16))
    assert not faults.stalls


@pytest.mark.parametrize(
    ("sql", "number", "excuse"),
    [("INSERT", 1180, NOT_TOLD_APART), ("COMMIT", 1180, None), ("", 1053, None)],
)
def test_unnamed_writer_is_excused_only_for_a_write_with_autocommit(sql, number, excuse):
    faults = faults_of((Harm.NO_SERVER, LEADER))
    attempt = Attempt(began=15, ended=16, node=FOLLOWER, sql=sql)
    assert excuse_for((number, ""), attempt, Risks(unnamed_writer=True), faults) == excuse


@pytest.mark.parametrize(("unknown", "findings"), [(4, 0), (5, 1)])
def test_few_writers_with_autocommit_may_get_an_unknown_outcome(unknown, findings):
    faults, timeline = faults_of((Harm.ENDED, LEADER)), Timeline()
    faults.leader_changes += [LeaderChange(began=at, ended=at + 1) for at in range(15, 115, 10)]
    judge = Availability(faults, timeline, limits_pauses=True)
    for _ in range(unknown):
        attempt = Attempt(began=15, ended=16, node=FOLLOWER, sql="INSERT")
        judge.on_error("probes", (1180, ""), attempt, Risks(unnamed_writer=True))
    judge.conclude()
    assert len(timeline.findings) == findings


@pytest.mark.parametrize(
    ("limits", "promise", "pauses", "findings"),
    [
        (True, 2, [2, 3, 11], 0),
        (True, 2, [2, 11, 11], 1),
        (True, None, [5, 20, 90], 0),
        (True, None, [5, 40, 40], 1),
        (False, 2, [11, 11, 50], 0),
        (False, 2, [2, 13, 13], 1),
    ],
)
def test_median_pause_of_a_run_is_limited(limits, promise, pauses, findings):
    judge = Availability(faults_of(), timeline := Timeline(), limits_pauses=limits)
    for seconds in pauses:
        judge.on_pause("a kill", Period(began=0, ended=seconds), promise, in_wave=promise is None)
    judge.conclude()
    assert len(timeline.findings) == findings


def test_loss_of_the_majority_excuses_no_dropped_session():
    assert ERRORS - excused(faults_of((Harm.ENDED, LEADER), (Harm.ENDED, OTHER))) == {2003, 2006, 2013}


@pytest.mark.parametrize(("limits", "stalled", "findings"), [(True, 0, 1), (False, 0, 0), (True, 55, 0)])
def test_failover_of_a_minute_is_a_finding_unless_the_machine_stood_still(limits, stalled, findings):
    faults, timeline = faults_of(), Timeline()
    faults.stalls.append(Stall(began=0, ended=stalled))
    Availability(faults, timeline, limits_pauses=limits).on_pause("a kill", Period(began=0, ended=60), 2)
    assert (len(timeline.findings), timeline.problems) == (findings, [])


@pytest.mark.parametrize(
    ("nodes", "explained"),
    [
        ([OTHER], []),
        ([FOLLOWER], ["a clone", "a repair"]),
        ([1, 2, 3], ["a clone", "a repair", "a last resort"]),
    ],
)
def test_recovery_needs_a_fault_whatever_reason_the_log_gives(nodes, explained):
    texts = [
        'this MariaDB\'s data must be cloned reason="too far behind"',
        "replication.repair: repaired compared=1 seconds=0.5",
        "this member starts a forced recovery, because no member's data is known to be good",
    ]
    faults = faults_of(*((Harm.ENDED, node) for node in nodes))
    found = list(node_logs.recoveries([Event(25, "", text) for text in texts], FOLLOWER, faults))
    assert len(found) == len(texts)
    assert [what for has_cause, what, _ in found if has_cause] == explained


@pytest.mark.parametrize(
    ("full", "harm", "at", "is_explained"),
    [
        (FOLLOWER, Harm.LOG_FILLED, 80, True),
        (FOLLOWER, Harm.LOG_FILLED, 120, False),
        (FOLLOWER, Harm.SLOW_DISK, 80, False),
        (OTHER, Harm.LOG_FILLED, 80, False),
    ],
)
def test_replica_may_miss_a_purged_log_a_minute_after_its_disk_was_full(full, harm, at, is_explained):
    line = Event(at, "", 'this MariaDB\'s data must be cloned reason="too far behind"')
    faults = faults_of((Harm.FULL, full), (harm, OTHER))
    assert list(node_logs.recoveries([line], FOLLOWER, faults)) == [(is_explained, "a clone", line)]


@pytest.mark.parametrize(
    ("kind", "cloned_at", "is_explained"),
    [(damage.DAMAGED_ROWS, 15, True), (damage.DAMAGED_ROWS, 5, False), ("a kill", 15, False)],
)
def test_member_that_was_cloned_during_a_damage_may_need_a_repair(kind, cloned_at, is_explained):
    faults = faults_of()
    faults.add(kind, Harm.NO_SERVER, OTHER, at=10)
    cloned = Event(cloned_at, "", "replication.cloning: cloned donor=node-3")
    repaired = Event(25, "", "replication.repair: repaired compared=1 seconds=1")
    found = node_logs.recoveries([cloned, repaired], FOLLOWER, faults)
    assert list(found) == [(is_explained, "a repair", repaired)]


@pytest.mark.parametrize(("began", "is_explained"), [(5, False), (25, True), (40, False)])
def test_repair_of_a_leader_that_lost_its_majority_is_judged_by_its_start(began, is_explained):
    line = Event(200, "", f"replication.repair: repaired compared=1 seconds={200 - began}")
    faults = faults_of((Harm.ENDED, FOLLOWER), (Harm.ENDED, OTHER))
    assert list(node_logs.recoveries([line], LEADER, faults)) == [(is_explained, "a repair", line)]


@pytest.mark.parametrize(
    ("errno", "hit", "is_excused"),
    [
        (28, (Harm.FULL, FOLLOWER), True),
        (28, (Harm.FULL, OTHER), False),
        (28, (Harm.ENDED, FOLLOWER), False),
        (5, (Harm.FULL, FOLLOWER), False),
    ],
)
def test_side_task_may_fail_only_for_the_full_disk_of_its_node(errno, hit, is_excused):
    lines = [Event(15, "", f'{side_tasks.FAILED} task=a error="OSError: [Errno {errno}] b" traceback=c')]
    causes = [has_cause for has_cause, _, _ in node_logs.recoveries(lines, FOLLOWER, faults_of(hit))]
    assert (all(causes) and not list(node_logs.complaints(lines, 0))) == is_excused


@pytest.mark.parametrize(
    ("hit", "cause", "polls", "is_right"),
    [
        ((Harm.SLOW_DISK, FOLLOWER), "disk", range(20, 200), True),
        ((Harm.SLOW_DISK, FOLLOWER), "disk", range(20, 900), False),
        ((Harm.SLOW_DISK, FOLLOWER), "disk", [100], False),
        ((Harm.SLOW_DISK, FOLLOWER), "processor", [20], False),
        ((Harm.SLOW_DISK, OTHER), "disk", [20], False),
        ((Harm.FROZEN, FOLLOWER), "processor", [20], True),
        ((Harm.ENDED, FOLLOWER), "processor", [20], False),
    ],
)
def test_member_may_be_called_slow_only_for_its_own_recent_fault(hit, cause, polls, is_right):
    judge = SlowMembers(faults_of(hit), timeline := Timeline())
    for at in polls:
        judge.on_poll({(FOLLOWER, cause)}, at)
    assert (not timeline.findings) == is_right
