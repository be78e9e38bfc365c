"""Who ranks first, who campaigns late, and when a leader that takes no writes gives way."""

import math
from typing import Any

import pytest

from wolfscale.replication.members.backups import BackupNotice, UploaderReport
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import HostNotice, LockNotice, MemberNotice, Soundness
from wolfscale.replication.members.ranking import OLDER_SECONDS, best_successor, ranked, seconds_to_writable
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.members.succession import Choice, Outlook, Succession

OLD, NEW = "10.11.19-MariaDB-log", "11.8.9-MariaDB-log"
RECOVERING, CLONING = DatabaseState.RECOVERING, DatabaseState.CLONING
BACKING_UP = BackupNotice(keeps=True, report=UploaderReport(copied_bytes=0))
PROMOTE, WAIT = Choice(may_promote=True), Choice()


def member(name: str, seconds: float = 0.0, *, votes: bool = True, **notice: Any) -> Peer:
    usual = {
        "state": DatabaseState.REPLICA,
        "server_version": OLD,
        "committed_sequence": 9,
        "applied_sequence": 8 if seconds else 9,
        "catch_up_seconds": seconds,
    }
    return Peer(id=name, name=name, address="", votes=votes, notice=MemberNotice(**usual | notice))


def leading(own: Peer, *peers: Peer, now: float = 0.0, term: int = 5, **more: Any) -> Outlook:
    return Outlook(
        now=now, own=own, peers=peers, term=term, is_leader=True, term_start_committed=True, **more
    )


def test_ranking_goes_by_time_to_writable_then_by_priority_then_by_position() -> None:
    order = [
        member("preferred", 0.3, priority=5),
        member("level"),
        member("a moment behind", 0.1),
        member("level, but in a backup", backups=BACKING_UP),
        member("preferred, but behind", 3, priority=9),
        member("newer", server_version=NEW),
        member("in an ALTER", 3600),
        member("disputed", soundness=Soundness.DISPUTED),
        member("damaged", priority=9, soundness=Soundness.DAMAGED),
    ]
    assert ranked(reversed(order)) == order
    assert best_successor(order) == order[0]
    assert best_successor(order, "newer") == order[5]


@pytest.mark.parametrize(
    "unable",
    [
        *(member("a", state=state) for state in DatabaseState if state is not DatabaseState.REPLICA),
        member("a", votes=False),
        member("a", retiring=True),
        member("a", lineage=0),
        member("a", host=HostNotice(log_problem="the disk is full")),
    ],
)
def test_member_that_cannot_lead_has_no_rank(unable: Peer) -> None:
    able = member("b", 3600, lineage=4)
    assert ranked([unable, able]) == [able]


def test_older_release_that_tells_no_seconds_is_judged_by_its_transactions() -> None:
    assert seconds_to_writable(member("a", catch_up_seconds=None).notice) == 0
    assert (
        1
        < seconds_to_writable(member("a", catch_up_seconds=None, committed_sequence=10**5).notice)
        < math.inf
    )


@pytest.mark.parametrize(
    ("own", "other", "late"),
    [
        (member("a", state=CLONING), member("b", 60), True),
        (member("a", 60), member("b"), True),
        (member("a"), member("b", priority=2), True),
        (member("a", server_version=NEW), member("b"), True),
        (member("a", 0.1), member("b"), False),
        (member("a", backups=BACKING_UP), member("b", 0.1), True),
        (member("a", backups=BACKING_UP), member("b", 60), False),
        (member("a"), member("b", 60, priority=2), False),
        (member("a", state=CLONING), member("b", state=RECOVERING), False),
        (member("a", 60), member("b", state=DatabaseState.PRIMARY), False),
    ],
)
def test_follower_campaigns_late_when_another_is_better_placed(own: Peer, other: Peer, late: bool) -> None:
    outlook = Outlook(now=0, own=own, peers=[other], term=5, is_leader=False, term_start_committed=False)
    assert Succession().choose(outlook) == Choice(campaigns_late=late)


@pytest.mark.parametrize(
    ("own", "other", "gives_way"),
    [
        (member("a", state=CLONING), member("b", 60), True),
        (member("a", state=RECOVERING), member("b"), True),
        (member("a", 60), member("b"), True),
        (member("a", 60), member("b", 20, lock=LockNotice()), True),
        (member("a", 60), member("b", 20), False),
        (member("a", 60), member("b", 0.1), False),
        (member("a", server_version=NEW), member("b", 5), True),
        (member("a", 60), member("b", server_version=NEW), True),
        (member("a", 60), member("b", 50, lock=LockNotice()), False),
        (member("a", 0.3), member("b"), False),
        (member("a"), member("b", priority=2), False),
        (member("a", 5), member("b", server_version=NEW), False),
        (member("a", server_version=NEW), member("b", 60), False),
        (member("a", 60), member("b", leader="c"), False),
    ],
)
def test_new_leader_gives_way_to_who_is_clearly_better_placed(
    own: Peer, other: Peer, gives_way: bool
) -> None:
    assert Succession().choose(leading(own, other)) == (Choice(successor=other) if gives_way else PROMOTE)


@pytest.mark.parametrize("busy", ["is_bound", "is_transferring"])
def test_leader_begins_nothing_during_a_promotion_or_a_transfer(busy: str) -> None:
    assert Succession().choose(leading(member("a", 60), member("b"), **{busy: True})) == WAIT


def test_leader_that_is_slower_than_it_says_gives_way_and_is_given_more_time_when_it_leads_again() -> None:
    succession, own, other = Succession(), member("a"), member("b")
    assert succession.choose(leading(own, other)) == PROMOTE
    assert succession.choose(leading(own, other, now=1.1, is_ready=True)) == PROMOTE
    assert succession.choose(leading(own, other, now=1.1)).successor == other
    assert succession.choose(leading(own, other, now=10, term=7)) == PROMOTE
    assert succession.choose(leading(own, other, now=11.1, term=7)) == PROMOTE
    assert succession.choose(leading(own, other, now=12.1, term=7)).successor == other


def test_leader_whose_switch_over_nobody_took_is_given_time_to_promote_again() -> None:
    succession, own, other = Succession(), member("a"), member("b")
    assert succession.choose(leading(own, other)) == PROMOTE
    assert succession.choose(leading(own, other, now=60, is_bound=True)).successor is None
    assert succession.choose(leading(own, other, now=60.1)) == PROMOTE


def test_leader_without_a_server_asks_each_member_in_turn_and_again() -> None:
    succession, outlook = Succession(), leading(member("a", state=CLONING), member("b"), member("c", 5))
    successors = [succession.choose(outlook).successor for _ in range(4)]
    assert [successor.id for successor in successors if successor] == ["b", "c", "b"]


def test_newer_leader_whose_older_successor_does_not_take_over_is_promoted() -> None:
    succession, outlook = Succession(), leading(member("a", server_version=NEW), member("b"))
    assert succession.choose(outlook).successor is not None
    assert succession.choose(outlook) == PROMOTE


@pytest.mark.parametrize(
    ("older", "choice"),
    [
        (member("b", state=RECOVERING), WAIT),
        (member("b", state=DatabaseState.PRIMARY), WAIT),
        (member("b", leader=""), WAIT),
        (member("b", state=DatabaseState.CLONE_NEEDED), PROMOTE),
        (member("b", state=DatabaseState.FAILED), PROMOTE),
        (member("b", votes=False), PROMOTE),
        (member("b", retiring=True), PROMOTE),
        (member("b", state=RECOVERING, needs_version=NEW), PROMOTE),
    ],
)
def test_newer_leader_waits_a_while_for_an_older_server_that_is_coming_up(
    older: Peer, choice: Choice
) -> None:
    succession, own = Succession(), member("a", server_version=NEW)
    for term, elected_at in ((5, 0), (7, 100)):
        for waited, expected in ((0, choice), (OLDER_SECONDS - 1, choice), (OLDER_SECONDS + 1, PROMOTE)):
            assert succession.choose(leading(own, older, now=elected_at + waited, term=term)) == expected


def test_older_leader_that_recovers_keeps_a_newer_server_waiting_for_a_while() -> None:
    succession, own, newer = Succession(), member("a", state=RECOVERING), member("b", server_version=NEW)
    assert succession.choose(leading(own, newer)).successor is None
    assert succession.choose(leading(own, newer, now=OLDER_SECONDS + 1)).successor == newer


def test_damaged_leader_gives_way_to_a_sound_member_and_waits_for_one_that_recovers() -> None:
    damaged, sound = member("a", soundness=Soundness.DAMAGED), member("b", 30)
    assert Succession().choose(leading(damaged, sound, is_ready=True)) == Choice(successor=sound)
    assert Succession().choose(leading(sound, damaged)) == PROMOTE
    succession, recovering = Succession(), member("b", state=RECOVERING)
    assert succession.choose(leading(damaged, recovering, is_ready=True)) == WAIT
    assert succession.choose(leading(damaged, recovering, now=OLDER_SECONDS, is_ready=True)) == PROMOTE
