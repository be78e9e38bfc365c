"""The headline, the members' states and the findings agree, whatever state a cluster is in."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.api.finding_rows import ROWS
from tests.api.situations import ERROR, HEALTHY, INFO, WARNING, database, down, seen, with_member
from tests.support.statuses import LEADER, follower, member, node
from wolfscale.api.dashboard_models import Writes
from wolfscale.api.findings.headline import headline
from wolfscale.api.member_words import TAKES_WRITES, UP, WRITES_WAIT, member_state
from wolfscale.api.models import (
    DatabaseState,
    DatabaseStatus,
    FailoverStatus,
    HostStatus,
    LockStatus,
    NodeStatus,
    RaftRole,
)

RANKS = [None, INFO, WARNING, ERROR]
LOCKED = DatabaseStatus(state=DatabaseState.PRIMARY, lock=LockStatus(seconds=3))
FULL = HostStatus(log_problem="the disk is full")


def mostly(usual, *others):
    """Draw the usual value so often that clusters with one fault are common."""
    return st.sampled_from([usual] * 6 * len(others) + list(others))


@st.composite
def statuses(draw) -> NodeStatus:
    """Draw a cluster of up to five members that node-1 leads, as any of them sees it."""
    members = []
    count = draw(st.integers(1, 5))
    own = draw(st.integers(1, count))
    for number in range(1, count + 1):
        suffrage = "voter" if number == 1 else draw(mostly("voter", "learner", "witness"))
        usual = member(number, writable=number == 1, suffrage=suffrage)
        state = DatabaseState.NONE if suffrage == "witness" else usual.database.state
        changes = {
            "alive": number == own or draw(mostly(True, False, False)),
            "writable": usual.writable and draw(mostly(True, False)),
            "leader": draw(mostly(LEADER.id, "", None)),
            "unreachable": "" if number == own else draw(mostly("", "refused")),
            "cannot_reach": draw(mostly((), (LEADER.id,))) if number > 1 else (),
            "host": draw(mostly(HostStatus(), FULL)),
            "database": DatabaseStatus(
                state=draw(mostly(state, *DatabaseState)),
                reason=draw(mostly("", "why")),
                lock=draw(mostly(None, LOCKED.lock)),
            ),
        }
        members.append(usual.model_copy(update=changes))
    me, leader = members[own - 1], draw(mostly(LEADER, None))
    role = RaftRole.LEADER if own == 1 and leader else RaftRole.FOLLOWER
    if own == 1 and not leader:
        members[0] = me = me.model_copy(update={"writable": False})
    status = node(own, role=role, writable=me.writable, leader=leader, members=tuple(members))
    successors = sum(
        one.suffrage == "voter" and one.alive and one.database.state is DatabaseState.REPLICA
        for one in members[1:]
    )
    return status.model_copy(
        update={
            "database": me.database,
            "log": status.log.model_copy(update={"problem": me.host.log_problem}),
            "failover": FailoverStatus(spare_leaders=successors) if leader else None,
            "flow_control_share": draw(mostly(0.0, 0.4)),
            "replaced": draw(mostly("", "a takeover")),
        }
    )


def check(status: NodeStatus) -> None:
    found = seen(status)
    shown = headline(status, found)
    assert all(RANKS.index(shown.severity) >= RANKS.index(finding.severity) for finding in found)
    # Without a finding, the dashboard says that nothing is wrong.
    assert (shown.severity is None) == (not found)
    states = {member_state(one, status) for one in status.members}
    assert found or states <= {TAKES_WRITES, UP}
    assert ("takes writes" in shown.text) == (shown.writes is Writes.TAKEN)
    assert shown.writes is Writes.TAKEN or shown.severity in {WARNING, ERROR}
    assert shown.writes is not Writes.TAKEN or TAKES_WRITES in states
    if TAKES_WRITES in states:
        voters = [one for one in status.members if one.suffrage != "learner"]
        able = [one for one in voters if one.alive and not one.host.log_problem]
        assert 2 * len(able) > len(voters)
        [writer] = [one for one in able if member_state(one, status) == TAKES_WRITES]
        assert (writer.database.state, writer.database.lock) == (DatabaseState.PRIMARY, None)
        assert not status.flow_control_share


@given(statuses())
def test_headline_of_any_cluster_is_no_better_than_the_facts(status: NodeStatus) -> None:
    check(status)


@pytest.mark.parametrize("row", ROWS, ids=[row[0] for row in ROWS])
def test_headline_is_as_severe_as_each_alert(row) -> None:
    _, status, severity, *_ = row
    assert RANKS.index(headline(status, seen(status)).severity) >= RANKS.index(severity)


@pytest.mark.parametrize("viewer", [node(), follower()], ids=["leader", "follower"])
@pytest.mark.parametrize(
    ("changes", "severity", "reason"),
    [
        ({"members": with_member(1, database=LOCKED).members}, WARNING, "a session holds a lock on the"),
        ({"members": with_member(1, host=FULL).members}, ERROR, "the leader node-1 cannot write its log"),
        ({"flow_control_share": 0.4}, WARNING, "flow control delays them for 40% of the time"),
        (
            {"members": (*down(3)[::2], HEALTHY[1].model_copy(update={"host": FULL}))},
            ERROR,
            "1 of 3 voters can acknowledge them, 2 needed",
        ),
    ],
)
def test_writes_that_wait_are_told_in_headline_and_state(viewer, changes, severity, reason) -> None:
    status = viewer.model_copy(update=changes)
    shown = headline(status, seen(status))
    assert (shown.writes, shown.severity) == (Writes.WAITING, severity)
    assert shown.text.startswith(f"Writes wait: {reason}")
    assert member_state(status.members[0], status) == WRITES_WAIT


def test_member_that_recovers_without_a_reason_is_in_the_headline() -> None:
    status = with_member(2, database=database(DatabaseState.RECOVERING))
    assert headline(status, seen(status)).text == "The cluster takes writes, node-1 leads, with 1 note"


def test_follower_that_cannot_reach_the_leader_has_no_writes() -> None:
    status = follower().model_copy(update={"members": with_member(1, unreachable="refused").members})
    shown = headline(status, seen(status))
    assert shown.text == "No writes here: this node cannot reach the leader node-1: refused"
