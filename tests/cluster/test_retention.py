"""The log is purged by age, size and free space, but only as far as no member holds it."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from wolfscale.cluster.log_holds import Limits, holds_of
from wolfscale.cluster.retention import last_index_beyond, room_for_log
from wolfscale.raft.types import Suffrage
from wolfscale.replication.lifecycle.log_need import LogNeed
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import HostNotice, MemberNotice, Soundness
from wolfscale.replication.members.steps import DatabaseState, Step
from wolfscale.wal.retention import SegmentInfo

SUFFRAGE = {"w": Suffrage.WITNESS, "l": Suffrage.LEARNER}
TROUBLES = {
    "x": {"state": DatabaseState.CLONE_NEEDED},
    "s": {"state": DatabaseState.STOPPED},
    "k": {"state": DatabaseState.CLONING},
    "r": {"state": DatabaseState.RECOVERING},
    "p": {"state": DatabaseState.PRIMARY},
    "d": {"soundness": Soundness.DISPUTED},
    "n": {"committed_sequence": 20},
    "f": {"committed_sequence": 20, "host": HostNotice(log_problem="the disk is full")},
}
CASES = {
    "all have everything": ("abc", {"a": 200, "b": 200, "c": 200}, (100, 100, 100), ""),
    "this server lags": ("abc", {"a": 10, "b": 90, "c": 90}, (9, 9, 9), "a"),
    "a peer's server lags": ("abc", {"a": 90, "b": 90, "c": 10}, (89, 89, 89), ""),
    "a majority lags": ("abc", {"a": 90, "b": 20, "c": 10}, (19, 19, 19), "bc"),
    "a peer's log lags": ("abn", {"a": 90, "b": 90, "n": 10}, (19, 19, 89), "n"),
    "a peer's disk is full": ("abf", {"a": 90, "b": 90, "f": 10}, (89, 89, 89), ""),
    "the next donor lags": ("pl", {"p": 90, "l": 10}, (9, 9, 89), "l"),
    "a peer is silent": ("abc", {"a": 90, "b": 80}, (79, 79, 79), ""),
    "a majority is silent": ("abcl", {"a": 90, "l": 90}, (89, 0, 0), "bc"),
    "a peer's server does not start": ("abs", {"a": 90, "b": 90, "s": 10}, (89, 89, 89), ""),
    "this server does not start": ("sab", {"a": 90, "b": 90, "s": 10}, (89, 89, 89), ""),
    "and a peer is silent": ("sab", {"a": 90, "s": 10}, (9, 9, 9), "sb"),
    "and a peer is disputed": ("sad", {"a": 90, "d": 90, "s": 10}, (9, 9, 9), "s"),
    "and a peer is repaired": ("sar", {"a": 90, "r": 90, "s": 10}, (9, 9, 9), "s"),
    "a peer needs a clone": ("abx", {"a": 90, "b": 90, "x": 10}, (89, 89, 89), ""),
    "this member needs a clone": ("xab", {"a": 90, "b": 90, "x": 10}, (89, 89, 89), ""),
    "this member is cloned": ("kab", {"a": 90, "b": 90, "k": 10}, (9, 9, 9), "k"),
    "no member can be a donor": ("xsr", {"s": 90, "r": 90, "x": 10}, (9, 9, 9), "x"),
    "beside a witness": ("abw", {"a": 90, "b": 80, "w": 0}, (79, 79, 79), ""),
    "the only server beside a witness": ("abw", {"a": 90, "w": 0}, (89, 0, 0), "b"),
    "a broken server beside a witness": ("saw", {"a": 90, "s": 10, "w": 0}, (9, 9, 9), "s"),
    "a witness": ("wab", {"a": 90, "b": 80, "w": 0}, (79, 79, 79), ""),
    "a witness beside the only server": ("wab", {"a": 90, "w": 0}, (0, 0, 0), "b"),
    "a single node": ("a", {"a": 90}, (89, 89, 89), ""),
}
"""A case has the members with this one first, what each has checkpointed, each limit's purge, and the
holders.
"""


@pytest.mark.parametrize(("ids", "settled", "purged", "holders"), CASES.values(), ids=CASES)
def test_purge_keeps_what_is_needed(
    ids: str, settled: dict[str, int], purged: tuple[int, ...], holders: str
) -> None:
    def member(id: str) -> Peer:
        fields = {"state": DatabaseState.REPLICA, "committed_sequence": 200} | TROUBLES.get(id, {})
        notice = MemberNotice(settled_index=settled[id], **fields)
        return Peer(id=id, name=id, address="", votes=id not in SUFFRAGE, notice=notice)

    own, *peers = (member(id) for id in ids if id in settled)
    members = {id: SUFFRAGE.get(id, Suffrage.VOTER) for id in ids}
    holds = holds_of(own, peers, members, lambda sequence: sequence, accepts_clone=own.id in "xs")
    assert tuple(holds.last_to_purge(Limits(**{name: 100})) for name in Limits._fields) == purged
    assert holds.holders(Limits(size=100), overdue=50) == set(holders)
    assert holds.holders(Limits(), overdue=50) == set()


FAILING = [Step.RECOVER] * 4
NEEDS = {
    "a long recovery": ([Step.RECOVER], {}, False),
    "failing starts": (FAILING, {}, True),
    "the wait for a clone": ([Step.CLONE], {"state": DatabaseState.CLONE_NEEDED}, True),
    "the wait for a repair": ([Step.CLONE], {"state": DatabaseState.CLONE_NEEDED, "doubt": "DDL"}, False),
    "a clone": ([*FAILING, Step.CLONE], {"state": DatabaseState.CLONING}, False),
    "the start after a clone": ([*FAILING, Step.CLONE, Step.RECOVER], {}, False),
    "a repair": ([*FAILING, Step.REPAIR_RECOVERED], {}, False),
    "perhaps the only right copy": (FAILING, {"undecided": ["shop.orders"]}, False),
    "a part of its term as primary": (FAILING, {"tenure": SimpleNamespace(term=5)}, False),
    "all of its term as primary": (FAILING, {"tenure": SimpleNamespace(term=4)}, True),
}


@pytest.mark.parametrize(("steps", "facts", "can_spare"), NEEDS.values(), ids=NEEDS)
def test_server_spares_its_log_only_if_it_has_no_use_for_it(
    steps: list[Step], facts: dict[str, object], can_spare: bool
) -> None:
    server = SimpleNamespace(
        **{"state": DatabaseState.RECOVERING, "doubt": None, "undecided": [], "tenure": None} | facts
    )
    cluster = SimpleNamespace(log=SimpleNamespace(term_at=lambda _: 5))
    need = LogNeed(
        SimpleNamespace(cluster=cluster, concerns=server, records=SimpleNamespace(current=server)), server
    )
    for step in steps:
        need.on_step(step)
    assert need.can_spare(100) is can_spare


@pytest.mark.parametrize(
    ("log", "total", "free", "room"),
    [(40, 100, 20, 55), (40, 100, 2, 37), (6, 100, 0, 5), (400, 2000, 10, 394)],
)
def test_log_leaves_a_reserve_free_unless_it_is_small(log: int, total: int, free: int, room: int) -> None:
    assert room_for_log(log << 30, total_bytes=total << 30, free_bytes=free << 30) == room << 30


@pytest.mark.parametrize(("limit", "index"), [(300, 0), (299, 10), (200, 10), (1, 20)])
def test_size_limit_drops_the_oldest_segments_but_never_the_newest(limit: int, index: int) -> None:
    segments = [
        SegmentInfo(path=Path(), first=last - 9, last=last, bytes=100, created=0) for last in (10, 20, 30)
    ]
    assert last_index_beyond(segments, limit) == index
