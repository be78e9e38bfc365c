"""An excuse needs an injected fault of the right kind, on the right node, at the right time."""

import pytest

from tests.soak import node_logs
from tests.soak.availability import Availability
from tests.soak.excuses import IN_DOUBT, NOT_RUN, UNMARKED_COMMIT, Attempt, Risks, excuse_for
from tests.soak.injections import Harm, Period
from tests.soak.made_up import FOLLOWER, LEADER, OTHER, faults_of
from tests.soak.slow_members import SlowMembers
from tests.soak.timeline import Event, Timeline
from wolfscale.tasks import side_tasks

ERRORS = NOT_RUN | IN_DOUBT


def excused(faults, *, at=15, sql="", **risks):
    attempt = Attempt(began=at, ended=at + 1, node=FOLLOWER, sql=sql)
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


def test_stall_beside_a_failover_excuses_only_timeouts():
    faults = faults_of((Harm.ENDED, LEADER))
    faults.stalls.append(Period(began=0, ended=60))
    assert excused(faults, sql="COMMIT") == {1043, 1053, 1205, 1290}


def test_loss_of_the_majority_excuses_no_dropped_session():
    assert ERRORS - excused(faults_of((Harm.ENDED, LEADER), (Harm.ENDED, OTHER))) == {2003, 2006, 2013}


@pytest.mark.parametrize(("limits", "stalled", "findings"), [(True, 0, 1), (False, 0, 0), (True, 55, 0)])
def test_failover_of_a_minute_is_a_finding_unless_the_machine_stood_still(limits, stalled, findings):
    faults, timeline = faults_of(), Timeline()
    faults.stalls.append(Period(began=0, ended=stalled))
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
        "nobody's data is beyond doubt: replaying here",
    ]
    faults = faults_of(*((Harm.ENDED, node) for node in nodes))
    found = list(node_logs.recoveries([Event(25, "", text) for text in texts], FOLLOWER, faults))
    assert len(found) == len(texts)
    assert [what for has_cause, what, _ in found if has_cause] == explained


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
