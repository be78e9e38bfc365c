"""Which member keeps the backups."""

import pytest

from wolfscale.backup.uploader.appointment import best_uploader, may_back_up
from wolfscale.replication.members.backups import BackupNotice
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import CloneProgress, MemberNotice, Soundness
from wolfscale.replication.members.steps import DatabaseState

DAMAGED = {"soundness": Soundness.DAMAGED}


def peer(name: str, *, target="/backup", keeps=False, gave_up_at=0.0, votes=True, **fields) -> Peer:
    backups = BackupNotice(target=target, keeps=keeps, gave_up_at=gave_up_at)
    notice = MemberNotice(**{"state": DatabaseState.REPLICA, **fields}, backups=backups)
    return Peer(id=name, name=name, address="", votes=votes, notice=notice)


@pytest.mark.parametrize(
    ("followers", "uploader"),
    [
        ([], "a"),
        ([peer("b"), peer("c")], "b"),
        ([peer("b"), peer("c", keeps=True)], "c"),
        ([peer("b"), peer("c", votes=False)], "c"),
        ([peer("b", priority=2), peer("c")], "c"),
        ([peer("b", keeps=True, **DAMAGED), peer("c")], "c"),
        ([peer("b", keeps=True, retiring=True), peer("c")], "c"),
        ([peer("b", keeps=True, gave_up_at=2), peer("c", gave_up_at=1)], "c"),
        ([peer("b", state=DatabaseState.CLONING), peer("c", target="")], "a"),
    ],
)
def test_sound_follower_is_appointed_and_stays(followers: list[Peer], uploader: str) -> None:
    assert best_uploader([peer("a", state=DatabaseState.PRIMARY), *followers], "a") == uploader


@pytest.mark.parametrize(
    ("state", "keeps", "uploader"),
    [
        (DatabaseState.REPLICA, True, "a"),
        (DatabaseState.PRIMARY, True, "b"),
        (DatabaseState.REPLICA, False, "b"),
    ],
)
def test_elected_uploader_stays_until_it_is_promoted(
    state: DatabaseState, keeps: bool, uploader: str
) -> None:
    assert best_uploader([peer("a", state=state, keeps=keeps), peer("b")], "a") == uploader


def test_nobody_is_appointed_without_a_target() -> None:
    assert best_uploader([peer("a", target="")], "a") == ""


def test_no_backup_is_taken_of_damaged_data_or_of_a_donor() -> None:
    cloning = peer("c", clone=CloneProgress(donor="b", phase="receiving", received_bytes=0))
    assert may_back_up(peer("a"), [cloning])
    assert not may_back_up(peer("b"), [cloning])
    assert not may_back_up(peer("a", **DAMAGED), [])
