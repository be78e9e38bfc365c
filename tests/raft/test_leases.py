"""No entry is committed that the holder of a read lease lacks, and no holder delays commits for long."""

import os
import secrets
from collections import Counter
from dataclasses import replace
from unittest.mock import patch

import msgspec
import pytest

from tests.raft.raft_scenes import N1, N2, N3, N4, carry, make_leader, sent, stand
from tests.support.raft.checker import Violation
from tests.support.raft.schedule import LeaseSchedule, SuccessionSchedule, Weather
from tests.support.raft.simulator import Cluster
from wolfscale.raft import Raft, Suffrage, lease, lease_grants
from wolfscale.raft.election import Election
from wolfscale.raft.leadership import Leadership
from wolfscale.raft.lease_grants import LeaseGrants
from wolfscale.raft.messages import (
    Append,
    Heartbeat,
    HeartbeatResponse,
    ReadRequest,
    ReadResponse,
    RequestVote,
)

CHAOS = os.environ.get("WOLFSCALE_HYPOTHESIS") == "chaos"
STEP = 0.01
SUCCESSIONS = 10


def leased(**shape):
    cluster = Cluster(0, tick_seconds=STEP, **shape)
    make_leader(cluster, N1)
    cluster.elapse(1)
    renew(cluster, 3)
    return cluster


def renew(cluster, times=1):
    for _ in range(times):
        cluster.elapse(0.1)
        for id in cluster.running:
            cluster.confirm(id)
        cluster.deliver_all()


def seconds_to_commit(cluster):
    raft = cluster.raft(cluster.leader)
    cluster.propose(raft.id, b"event")
    return STEP * cluster.run(100, until=lambda: raft.commit_index == raft.last_index)


def deliver_without_disk(cluster, slow):
    for _ in range(3):
        while cluster.network:
            cluster.deliver()
        for id in cluster.running:
            if id != slow:
                cluster.persist(id)


@pytest.mark.parametrize("seeds", [range(5), pytest.param(range(5, 20), marks=pytest.mark.slow)], ids=str)
def test_simulation_with_drift_pauses_and_elections_keeps_reads_fresh(seeds):
    covered = Counter()
    for seed in [secrets.randbelow(1 << 32) for _ in range(50 * len(seeds))] if CHAOS else seeds:
        schedule = LeaseSchedule(seed)
        schedule.run(600 if CHAOS else 200)
        covered += schedule.cluster.checker.covered
    assert covered["read leases"] > 250 * len(seeds)
    assert covered["confirmed reads"] > 10 * len(seeds)


def forget_earlier_leases(self, *arguments, init=LeaseGrants.__init__):
    init(self, *arguments)
    self._voters.clear()


def ignore_the_electors(self, sender, response, count=Election.on_vote_response):
    count(self, sender, msgspec.structs.replace(response, quiet_ms=self._quiet_ms))


def forget_at_a_restart(self, *arguments, init=Election.__init__):
    init(self, *arguments)
    self._quiet_since -= 60


def keeping_the_time(method):
    def patched(self, *arguments):
        since = self._quiet_since
        method(self, *arguments)
        self._quiet_since = since

    return patched


def skip_the_majority(self, release=Leadership._release_reads):
    with patch.object(self, "_voting", []):
        return release(self)


BUGS = {
    "commits do not wait": (LeaseGrants, "limit", lambda _, durable: durable),
    "a new leader does not wait": (LeaseGrants, "__init__", forget_earlier_leases),
    "no margin for drift": (lease, "LEASE_SECONDS", lease.HOLD_SECONDS),
    "valid before the log matches": (lease.Lease, "_holds", lambda *_: True),
    "granted by a deposed leader": (Leadership, "_release_reads", skip_the_majority),
}
SILENCE_BUGS = {
    "only the candidate's silence counts": (Election, "on_vote_response", ignore_the_electors),
    "a restart counts as silence": (Election, "__init__", forget_at_a_restart),
    "leading counts as silence": (Election, "stepped_down", keeping_the_time(Election.stepped_down)),
    "following counts as silence": (Election, "leader_heard", keeping_the_time(Election.leader_heard)),
    "silence has no margin for drift": (lease_grants, "HOLD_SECONDS", lease.LEASE_SECONDS),
}
FIRST_SEEDS = {
    "no margin for drift": 67,
    "granted by a deposed leader": 395,
    "a restart counts as silence": 23,
    "leading counts as silence": 14,
}
"""The search for a rare bug begins at a seed that is known to find it."""


@pytest.mark.parametrize("bug", BUGS)
def test_simulation_planted_lease_bug_is_found(bug):
    def run():
        for seed in range(FIRST_SEEDS.get(bug, 0), 500):
            LeaseSchedule(seed, weather=Weather(read=0, depose=0.03)).run(200)

    with patch.object(*BUGS[bug]), pytest.raises(Violation, match=r"read leases|confirmed reads"):
        run()


@pytest.mark.parametrize("seeds", [range(5), pytest.param(range(5, 30), marks=pytest.mark.slow)], ids=str)
def test_simulation_of_successors_that_have_not_heard_of_the_leases_keeps_reads_fresh(seeds):
    covered = Counter()
    for seed in [secrets.randbelow(1 << 32) for _ in range(50 * len(seeds))] if CHAOS else seeds:
        schedule = SuccessionSchedule(seed)
        schedule.run(SUCCESSIONS)
        covered += schedule.cluster.checker.covered
    assert covered["read leases"] > 250 * len(seeds)


@pytest.mark.parametrize("bug", SILENCE_BUGS)
def test_simulation_finds_a_new_leader_that_waits_too_briefly(bug):
    def run():
        for seed in range(FIRST_SEEDS.get(bug, 0), 500):
            SuccessionSchedule(seed).run(SUCCESSIONS)

    with patch.object(*SILENCE_BUGS[bug]), pytest.raises(Violation, match="read leases"):
        run()


@pytest.mark.parametrize("shape", ["learners", "witnesses"])
def test_lease_is_for_voters_with_data_only(shape):
    cluster = leased(**{shape: 1})
    assert cluster.holders == [N1, N2, N3]
    assert cluster.raft(N4).lease.is_covered
    cluster.isolate(N4)
    assert seconds_to_commit(cluster) == 0


def test_commit_needs_a_holders_receipt_but_not_its_disk():
    cluster = leased()
    leader = cluster.raft(N1)
    cluster.propose(N1, b"event")
    deliver_without_disk(cluster, N3)
    assert leader.commit_index < leader.last_index
    cluster.act(N3, Raft.report_receipt)
    deliver_without_disk(cluster, N3)
    assert cluster.raft(N3).persisted_index < leader.commit_index == leader.last_index


def test_restarted_holder_gets_no_lease_without_the_entries_of_its_receipts():
    cluster = leased()
    cluster.propose(N1, b"event")
    cluster.receive(next(envelope for envelope in cluster.network if envelope.receiver == N3))
    cluster.network.clear()
    cluster.act(N3, Raft.report_receipt)
    cluster.deliver()
    cluster.crash(N3)
    cluster.start(N3)
    leader = cluster.raft(N1)
    index, term = leader.commit_index, leader.term
    empty = Append(term=term, prev_index=index, prev_term=term, commit_index=index, entries=())
    cluster.act(N3, lambda raft: raft.step(N1, empty))
    cluster.confirm(N3)
    for kind in (ReadRequest, Heartbeat, HeartbeatResponse, ReadResponse):
        carry(cluster, kind)
    assert cluster.raft(N3).lease.is_covered
    assert N3 not in cluster.holders
    cluster.deliver_all()
    assert N3 in cluster.holders


def test_unresponsive_holder_delays_commits_once_and_stays_away_nine_times_as_long():
    cluster, absences = leased(), []
    for _ in range(4):
        cluster.isolate(N3)
        assert 0.3 < seconds_to_commit(cluster) < 0.5
        assert seconds_to_commit(cluster) == 0
        cluster.heal()
        absences.append(0)
        while N3 not in cluster.holders:
            renew(cluster)
            absences[-1] += 1
            assert absences[-1] < 500
    assert all(9 * lease.HOLD_SECONDS < 0.1 * renewals < 10 for renewals in absences)


def renew_late(cluster, slow):
    """Renew all leases, while one voter responds to the heartbeats 40 ms after the others."""
    cluster.elapse(0.06)
    late = []
    for id in cluster.running:
        cluster.confirm(id)
    while cluster.network:
        envelope = cluster.network.popleft()
        is_late = envelope.sender == slow and isinstance(envelope.message, HeartbeatResponse)
        (late.append if is_late else cluster.receive)(envelope)
    assert late
    cluster.elapse(0.04)
    cluster.network.extend(late)
    cluster.deliver_all()


def test_busy_holder_that_delays_no_commit_keeps_its_lease():
    cluster = leased()
    for _ in range(30):
        renew_late(cluster, N3)
        assert N3 in cluster.holders


@pytest.mark.parametrize("is_sometimes_prompt", [False, True])
def test_late_voter_gets_a_lease_only_if_it_is_sometimes_prompt(is_sometimes_prompt):
    cluster = Cluster(0, tick_seconds=STEP)
    cluster.isolate(N3)
    make_leader(cluster, N1)
    cluster.elapse(1)
    cluster.heal()
    for _ in range(60):
        renew_late(cluster, N3)
        renew(cluster, int(is_sometimes_prompt))
    assert (N3 in cluster.holders) is is_sometimes_prompt


@pytest.mark.parametrize("was_near", [False, True])
def test_distant_voter_has_no_lease_and_its_reads_are_confirmed(was_near):
    cluster, held, late = Cluster(0, tick_seconds=STEP, sync=True), 0, []
    cluster.isolate(*([] if was_near else [N3]))
    make_leader(cluster, N1)
    cluster.elapse(1)
    renew(cluster, 3)
    cluster.heal()
    for step in range(500):
        cluster.elapse(STEP)
        due, late = late, []
        for envelope in due:
            cluster.receive(envelope)
        if step % 10 == 0:
            cluster.confirm(N3)
        cluster.tick(N1)
        cluster.propose(N1, b"event")
        while cluster.network:
            envelope = cluster.network.popleft()
            (late.append if N3 in (envelope.sender, envelope.receiver) else cluster.receive)(envelope)
        held += cluster.raft(N1).commit_index < cluster.raft(N1).last_index
    assert 0 < held * STEP <= 0.7 if was_near else not held
    assert N3 not in cluster.holders
    assert len(cluster.members[N3].asked) <= 1


def test_new_leader_waits_only_for_a_voter_that_it_does_not_hear():
    cluster = leased()
    cluster.transfer(N1, N2)
    cluster.deliver_all()
    assert cluster.raft(N2).term_start_committed
    renew(cluster, 3)
    cluster.isolate(N2)
    make_leader(cluster, N3)
    assert cluster.holders == [N2]
    assert 0.3 < seconds_to_commit(cluster) < 0.5


@pytest.mark.parametrize(
    ("silence", "older", "seconds"), [(0.2, (), 0.17), (0.5, (), 0), (0.5, (N3,), 0.4), (0.5, (N2,), 0.4)]
)
def test_new_leader_counts_the_old_leases_from_the_last_message_to_an_elector(silence, older, seconds):
    cluster = leased()
    cluster.older.update(older)
    cluster.isolate(N1)
    cluster.elapse(silence)
    make_leader(cluster, N2)
    assert seconds_to_commit(cluster) == pytest.approx(seconds, abs=0.04)


def lease_by_one_follower(cluster, holder, follower):
    """Have the leader grant a lease that only the holder and one follower hear of."""
    cluster.isolate(*cluster.members.keys() - {cluster.leader, holder, follower})
    cluster.elapse(1)
    renew(cluster, 3)
    assert holder in cluster.holders
    cluster.heal()


def elector_has_confirmed(cluster):
    lease_by_one_follower(cluster, N1, N3)
    cluster.isolate(N1)


def elector_has_restarted(cluster):
    elector_has_confirmed(cluster)
    cluster.crash(N3)
    cluster.start(N3)


def elector_has_led(cluster):
    lease_by_one_follower(cluster, N3, N3)
    cluster.isolate(N3)


def elector_has_voted_since(cluster):
    elector_has_confirmed(cluster)
    for _ in range(3):
        stand(cluster, N2)
        carry(cluster, RequestVote, to=N3)
        cluster.network.clear()


@pytest.mark.parametrize(
    ("scene", "bug"),
    [
        (elector_has_confirmed, "only the candidate's silence counts"),
        (elector_has_restarted, "a restart counts as silence"),
        (elector_has_led, "leading counts as silence"),
        (elector_has_voted_since, "following counts as silence"),
    ],
)
def test_candidate_that_was_cut_off_honours_the_lease_that_its_elector_has_confirmed(scene, bug):
    def play():
        cluster = leased()
        scene(cluster)
        make_leader(cluster, N2)
        return seconds_to_commit(cluster)

    assert 0.3 < play() < 0.5
    with patch.object(*SILENCE_BUGS[bug]), pytest.raises(Violation, match="read leases"):
        play()


@pytest.mark.parametrize("suffrage", [None, Suffrage.LEARNER, Suffrage.WITNESS])
def test_new_leader_honours_the_lease_of_a_voter_that_is_being_taken_out(suffrage):
    cluster = leased()
    old = cluster.raft(N1).membership
    cluster.isolate(N3)
    cluster.change(
        N1, old.with_member(replace(old.get(N3), suffrage=suffrage)) if suffrage else old.without(N3)
    )
    cluster.deliver_all()
    make_leader(cluster, N2)
    assert cluster.holders == [N3]
    assert 0.3 < seconds_to_commit(cluster) < 0.5


@pytest.mark.parametrize(("voters", "asker", "at_once"), [(3, N2, True), (3, N4, False), (4, N2, False)])
def test_confirmation_needs_no_heartbeats_if_asker_and_leader_are_a_majority(voters, asker, at_once):
    cluster = leased(voters=voters, learners=1)
    cluster.confirm(asker, wants_lease=False)
    cluster.deliver()
    assert bool(sent(cluster, ReadResponse)) == at_once
    assert bool(sent(cluster, Heartbeat)) != at_once
