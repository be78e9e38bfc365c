"""Who gives data while the members run different versions of MariaDB."""

from typing import Any

from wolfscale.replication.members.candidates import best_donor, version_for_data
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState

OLD, NEW = "10.11.19-MariaDB-log", "11.8.9-MariaDB-log"
REPLICA, PRIMARY, RECOVERING = DatabaseState.REPLICA, DatabaseState.PRIMARY, DatabaseState.RECOVERING


def peer(
    name: str, version: str, state: DatabaseState = REPLICA, *, votes: bool = True, **notice: Any
) -> Peer:
    said = MemberNotice(state=state, server_version=version, **notice)
    return Peer(id=name, name=name, address="127.0.0.1:1", votes=votes, notice=said)


def test_data_goes_from_older_servers_to_newer_ones_only() -> None:
    new, old = peer("new", NEW, applied_sequence=9), peer("old", OLD, PRIMARY)
    assert best_donor([new, old], NEW) == new
    assert best_donor([new, old], OLD) == old
    assert best_donor([old], NEW) == old
    assert best_donor([new], OLD) is None
    assert version_for_data([new], OLD) == NEW
    assert version_for_data([peer("new", NEW, RECOVERING)], OLD) == ""


def test_donors_that_failed_come_last_and_take_turns() -> None:
    peers = follower, leader = peer("follower", OLD), peer("leader", OLD, PRIMARY)
    assert best_donor(peers, OLD, ["follower"]) == leader
    assert best_donor(peers, OLD, ["follower", "leader"]) == follower
    assert best_donor(peers, OLD, ["leader", "follower"]) == leader
    assert best_donor([follower], OLD, ["follower"]) == follower
