"""A planned change of leadership whose leader's server had to be killed first."""

from dataclasses import replace

import pytest
import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.replication.lifecycle.leadership_transfer import LeadershipTransfer
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState


class LedCluster:
    """A cluster that this node leads until it gives that away."""

    def __init__(self, *states: DatabaseState) -> None:
        self.changes = Changes()
        self.is_leader, self.term = True, 3
        self.successor: str | None = None
        self._peers = [
            Peer(id=f"{number}", name="", address="", votes=True, notice=MemberNotice(state=state))
            for number, state in enumerate(states, 2)
        ]

    def peers(self) -> list[Peer]:
        return self._peers

    def transfer_leadership(self, to: str | None, reason: str) -> None:
        self.successor, self.is_leader = to, False
        self.changes.notify()


@pytest.mark.parametrize(
    ("states", "wanted", "successor"),
    [
        ((DatabaseState.REPLICA, DatabaseState.REPLICA), "3", "3"),
        ((DatabaseState.REPLICA, DatabaseState.RECOVERING), "3", "2"),
        ((DatabaseState.RECOVERING, DatabaseState.RECOVERING), "3", None),
        ((DatabaseState.RECOVERING,), None, None),
    ],
)
async def test_leadership_transfer_without_a_server_goes_to_whoever_can_lead(
    states: tuple[DatabaseState, ...], wanted: str | None, successor: str | None
) -> None:
    cluster = LedCluster(*states)
    transfer = LeadershipTransfer(cluster, Changes())  # type: ignore[arg-type]
    transfer.plan(wanted, "a test")
    await transfer.run_without_server()
    assert not transfer.planned
    assert cluster.successor == successor
    # It must be able to become primary again where nobody else can.
    assert cluster.is_leader == (successor is None)


@pytest.mark.autojump
@pytest.mark.parametrize(("wanted", "applied", "waits"), [("2", 0, True), ("2", 7, False), (None, 0, False)])
async def test_only_a_named_successor_that_lags_is_waited_for(wanted, applied, waits) -> None:
    cluster = LedCluster(DatabaseState.REPLICA)
    [peer] = cluster.peers()
    cluster.peers()[0] = replace(peer, notice=MemberNotice(state=peer.notice.state, applied_sequence=applied))
    transfer = LeadershipTransfer(cluster, Changes())  # type: ignore[arg-type]
    transfer.plan(wanted, "a test")
    await transfer.wait_caught_up(7)
    assert (trio.current_time() > 0) is waits
