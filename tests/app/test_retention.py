"""The log is purged by age and by size, but only as far as the servers' own files are durable."""

from pathlib import Path

import pytest

from wolfscale.app.node.retention import last_index_beyond, last_to_purge
from wolfscale.raft.types import Suffrage
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.wal.retention import SegmentInfo

SUFFRAGE = {"w": Suffrage.WITNESS, "l": Suffrage.LEARNER}
CASES = {
    "all have everything": ("abc", {"a": 200, "b": 200, "c": 200}, 100, 100),
    "this server lags": ("abc", {"a": 10, "b": 90, "c": 90}, 9, 9),
    "a peer lags": ("abc", {"a": 90, "b": 90, "c": 10}, 9, 9),
    "a peer is silent": ("abc", {"a": 90, "b": 80}, 79, 79),
    "a majority is silent": ("abcl", {"a": 90, "l": 90}, 89, 0),
    "a peer needs a clone": ("abx", {"a": 90, "b": 90, "x": 10}, 9, 89),
    "this member needs a clone": ("xab", {"a": 90, "b": 90, "x": 10}, 9, 9),
    "beside a witness": ("abw", {"a": 90, "b": 80, "w": 0}, 79, 79),
    "the only server beside a witness": ("abw", {"a": 90, "w": 0}, 89, 0),
    "a witness": ("wab", {"a": 90, "b": 80, "w": 0}, 79, 79),
    "a witness beside the only server": ("wab", {"a": 90, "w": 0}, 0, 0),
    "a single node": ("a", {"a": 90}, 89, 89),
}


@pytest.mark.parametrize(("ids", "settled", "by_age", "by_size"), CASES.values(), ids=CASES)
def test_purge_keeps_what_is_needed(ids: str, settled: dict[str, int], by_age: int, by_size: int) -> None:
    members = {id: SUFFRAGE.get(id, Suffrage.VOTER) for id in ids}
    notices = {
        id: MemberNotice(
            state=DatabaseState.CLONE_NEEDED if id == "x" else DatabaseState.REPLICA, settled_index=index
        )
        for id, index in settled.items()
    }
    assert last_to_purge(ids[0], members, notices, too_old=100, too_large=0) == by_age
    assert last_to_purge(ids[0], members, notices, too_old=0, too_large=100) == by_size


@pytest.mark.parametrize(("limit", "index"), [(300, 0), (299, 10), (200, 10), (1, 20)])
def test_size_limit_drops_the_oldest_segments_but_never_the_newest(limit: int, index: int) -> None:
    segments = [
        SegmentInfo(path=Path(), first=last - 9, last=last, bytes=100, created=0) for last in (10, 20, 30)
    ]
    assert last_index_beyond(segments, limit) == index
