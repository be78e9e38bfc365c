import dataclasses

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.replication.members.steps import DatabaseState, Situation, Step, next_step

FOLLOWER = Situation(
    state=DatabaseState.REPLICA, is_leader=False, term=5, term_start_committed=False, primary_term=None
)
LEADER = dataclasses.replace(FOLLOWER, is_leader=True, term_start_committed=True)
IN_DOUBT = dataclasses.replace(FOLLOWER, state=DatabaseState.CLONE_NEEDED, repairable=True)


@pytest.mark.parametrize(
    ("situation", "step"),
    [
        (FOLLOWER, Step.WAIT),
        (dataclasses.replace(FOLLOWER, state=DatabaseState.STOPPED), Step.RECOVER),
        (dataclasses.replace(FOLLOWER, state=DatabaseState.CLONE_NEEDED), Step.CLONE),
        (dataclasses.replace(FOLLOWER, state=DatabaseState.FAILED), Step.WAIT),
        (dataclasses.replace(FOLLOWER, repair_due=True), Step.REPAIR),
        (IN_DOUBT, Step.REPAIR_RECOVERED),
        (dataclasses.replace(IN_DOUBT, state=DatabaseState.STOPPED), Step.RECOVER),
        (LEADER, Step.PROMOTE),
        (dataclasses.replace(LEADER, term_start_committed=False), Step.WAIT),
        (dataclasses.replace(LEADER, stepping_down=True), Step.WAIT),
        (dataclasses.replace(FOLLOWER, outdated=True), Step.WAIT),
        (dataclasses.replace(LEADER, outdated=True), Step.WAIT),
        (dataclasses.replace(LEADER, state=DatabaseState.STOPPED), Step.RECOVER),
        (dataclasses.replace(LEADER, state=DatabaseState.PRIMARY, primary_term=5), Step.WAIT),
        (dataclasses.replace(LEADER, state=DatabaseState.PRIMARY, primary_term=4), Step.FENCE),
        (dataclasses.replace(FOLLOWER, state=DatabaseState.PRIMARY, primary_term=5), Step.FENCE),
    ],
)
def test_next_step_of_each_situation_is_the_designs(situation: Situation, step: Step) -> None:
    assert next_step(situation) is step


@given(
    state=st.sampled_from(DatabaseState),
    is_leader=st.booleans(),
    term=st.integers(1, 9),
    primary_term=st.integers(1, 9),
    committed=st.booleans(),
    stepping_down=st.booleans(),
)
def test_primary_of_another_term_whatever_else_is_fenced(
    state: DatabaseState,
    is_leader: bool,
    term: int,
    primary_term: int,
    committed: bool,
    stepping_down: bool,
) -> None:
    situation = Situation(
        state=state,
        is_leader=is_leader,
        term=term,
        term_start_committed=committed,
        primary_term=primary_term,
        stepping_down=stepping_down,
    )
    lost = not is_leader or primary_term != term
    assert (next_step(situation) is Step.FENCE) == lost
