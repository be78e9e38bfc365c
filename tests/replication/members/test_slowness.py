"""Three or more members compare their delays on a simulated clock, and a slow leader transfers leadership."""

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import DatabaseState, MemberNotice
from wolfscale.replication.members.ranking import ranked
from wolfscale.replication.members.slowness import Measurement, Resource, Slowness, SlownessNotice

QUICK, SLOW = Measurement(delay_seconds=0.001), Measurement(delay_seconds=0.3)


class Members:
    def __init__(self, resource=Resource.DISK, count=3):
        self.resource, self.all = resource, [Slowness() for _ in range(count)]
        self.now, self.leaders, self.ever_slow = 0, [0], set()
        self.run(10, lambda _: QUICK)

    @property
    def slow(self):
        return {number for number, member in enumerate(self.all) if member.cause}

    def run(self, seconds, sample, down=()):
        up = {number: member for number, member in enumerate(self.all) if number not in down}
        for _ in range(seconds):
            self.now += 1
            notices = {number: member.notice(self.now) for number, member in up.items()}
            for number, member in up.items():
                member.add({self.resource: sample(number)})
                others = [notice for other, notice in notices.items() if other != number]
                member.compare(
                    self.now, others, majority=len(self.all) // 2 + 1, leads=number == self.leaders[-1]
                )
            self.ever_slow |= self.slow
            leader = self.all[self.leaders[-1]]
            if leader.is_delayed(self.now) and not leader.follows_leadership and up.keys() - self.slow:
                leader.note_transfer(self.now, leader.cause)
                self.leaders.append(min(up.keys() - self.slow))


def only(*numbers, sample=SLOW):
    return lambda number: sample if number in numbers else QUICK


@pytest.mark.parametrize("resource", Resource)
def test_leader_far_worse_than_the_others_transfers_leadership_once_and_recovers(resource):
    members = Members(resource)
    members.run(10, only(0))
    assert members.all[0].notice(members.now).cause == resource
    members.run(20, only())
    assert members.slow == {0}
    members.run(20, only())
    assert (members.slow, members.leaders) == (set(), [0, 1])


@given(st.lists(st.tuples(st.integers(1, 30), st.floats(0.0001, 3)), max_size=8), st.randoms())
def test_load_that_slows_all_members_makes_none_slow(phases, random):
    members = Members()
    shares = [random.uniform(1, 9) for _ in members.all]
    for seconds, delay in phases:
        samples = [Measurement(delay_seconds=delay * share) for share in shares]
        members.run(seconds, samples.__getitem__)
    assert not members.ever_slow


@pytest.mark.parametrize(("resource", "use"), [(Resource.DISK, 5e7), (Resource.PROCESSOR, 0.2)])
def test_leader_delayed_by_its_own_work_is_not_slow(resource, use):
    members = Members(resource)
    members.run(100, only(0, sample=Measurement(delay_seconds=0.3, use=use)))
    assert not members.ever_slow


def test_busy_member_is_slow_if_the_others_do_as_much_without_delay():
    members = Members()
    members.run(20, lambda number: Measurement(delay_seconds=0.3 if number == 1 else 0.001, use=5e7))
    assert members.slow == {1}


def test_unmeasured_load_that_follows_the_leadership_moves_it_only_once():
    members = Members()
    members.run(4000, lambda number: SLOW if number == members.leaders[-1] else QUICK)
    assert members.leaders == [0, 1]


def test_member_that_was_slow_before_its_election_transfers_leadership_whatever_earlier_leaders_did():
    members = Members()
    members.run(10, only(0))
    members.run(60, only(2))
    members.leaders.append(2)
    members.run(1, only(2))
    assert members.leaders == [0, 1, 2, 0]


def test_transfer_is_remembered_twice_as_long_each_time_however_many_attempts_it_takes():
    members = Members()
    for hours in (1, 2):
        members.run(60, only())
        members.leaders.append(0)
        members.run(10, only(0))
        members.all[0].note_transfer(members.now, Resource.DISK)
        end = members.now + 3600 * hours
        assert [members.all[0].notice(now).gave_up_for for now in (end - 1, end)] == ["disk", ""]


def test_bursts_and_small_delays_make_nobody_slow():
    members = Members()
    for _ in range(10):
        members.run(7, only(0))
        members.run(3, only())
    members.run(60, only(0, sample=Measurement(delay_seconds=0.03)))
    assert not members.ever_slow


@pytest.mark.parametrize(("count", "down", "slow"), [(3, (), set()), (3, (1,), set()), (5, (), {0, 1})])
def test_members_are_slow_only_beside_a_healthy_majority(count, down, slow):
    members = Members(count=count)
    members.run(60, only(0, 1), down)
    assert members.ever_slow == slow


def test_slow_member_stays_slow_when_the_leader_has_died():
    members = Members()
    members.run(10, only(2))
    members.run(100, only(2), down=(0,))
    assert members.slow == {2}


def test_member_that_is_slow_whenever_it_has_clients_is_avoided_ever_longer():
    members, states = Members(), []
    for _ in range(600):
        members.run(1, only() if members.slow else only(2))
        states.append(bool(members.slow))
    spells = [len(list(seconds)) for is_slow, seconds in itertools.groupby(states) if is_slow]
    assert [seconds // 30 for seconds in spells[:4]] == [1, 2, 4, 8]


def test_members_of_a_release_without_measurements_are_no_healthy_majority():
    member = Slowness()
    for now in range(30):
        member.add({Resource.DISK: SLOW})
        member.compare(now, [SlownessNotice(), SlownessNotice()], majority=2, leads=True)
    assert member.cause is None


def test_starved_member_that_samples_rarely_is_slow_after_two_samples_and_not_after_one_pause():
    member, causes = Slowness(), []
    for now in (60, 120):
        member.add({Resource.PROCESSOR: SLOW}, seconds=60)
        member.compare(now, [SlownessNotice(measured={"processor": QUICK})] * 2, majority=2, leads=False)
        causes.append(member.cause)
    assert causes == [None, Resource.PROCESSOR]
    assert member.since == 0


def test_slow_member_ranks_last_whatever_its_priority_but_before_one_that_is_far_behind():
    def peer(name, seconds, **fields):
        notice = MemberNotice(state=DatabaseState.REPLICA, catch_up_seconds=seconds, **fields)
        return Peer(id=name, name=name, address=name, votes=True, notice=notice)

    slow = peer("slow", 0, priority=9, slowness=SlownessNotice(cause="disk"))
    order = ranked([slow, peer("far behind", 600), peer("behind", 3), peer("current", 0)])
    assert [each.name for each in order] == ["current", "behind", "slow", "far behind"]
