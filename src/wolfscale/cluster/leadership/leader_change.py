"""Any node forwards a switchover or a member's removal to the leader, and explains a failure to the user."""

from collections.abc import Sequence

import msgspec
import trio

from wolfscale.api.switching import ClusterChangeFailed
from wolfscale.node.errors import RpcFailed, RpcUnavailable, RpcUncertain
from wolfscale.node.node import Node
from wolfscale.node.peers.leader_calls import AtTermEnd
from wolfscale.node.peers.rpc import UNKNOWN_CALL
from wolfscale.raft.quorum import majority
from wolfscale.raft.types import Member

ELECTION_SECONDS = 10.0
"""A request waits this long for an election before it checks which voters are unreachable."""


def is_meant(member: Member, wanted: str) -> bool:
    """Return whether `wanted` is this member's name or id."""
    return wanted in (member.name, member.id)


def named_member(node: Node, wanted: str, failure: type[ClusterChangeFailed]) -> Member:
    """Return the member with the given name or id; raise `failure` unless exactly one member matches."""
    members = node.membership.members
    found = [member for member in members if is_meant(member, wanted)]
    if len(found) != 1:
        names = ", ".join(sorted(member.name for member in members))
        raise failure("unknown_member", 404, f"no member is called {wanted}; the members are {names}")
    return found[0]


def missing_for_majority(node: Node, voters: Sequence[Member]) -> str:
    """Return the names of the unreachable voters if the rest are no majority, otherwise an empty string."""
    down = sorted(voter.name for voter in voters if not node.connected(voter.id))
    return "" if len(voters) - len(down) >= majority(len(voters)) else ", ".join(down)


async def ask_leader(
    node: Node,
    name: str,
    call: msgspec.Struct,
    *,
    timeout: float,
    failure: type[ClusterChangeFailed],
    uncertain: str,
) -> bytes:
    """Send an RPC to the leader's node and return the response.

    Args:
        node: the node that sends the RPC.
        name: the name of the RPC.
        call: the arguments of the RPC.
        timeout: the timeout in seconds, which must be longer than the change may take.
        failure: the exception type to raise if there is no response.
        uncertain: the message and advice for the case that the outcome is unknown.
    """
    await _wait_leader(node, failure)
    try:
        return await node.call(
            None, name, msgspec.msgpack.encode(call), timeout=timeout, at_term_end=AtTermEnd.WAIT
        )
    except RpcUnavailable as error:
        raise failure("no_leader", 503, f"there is no leader to ask: {error}") from error
    except RpcFailed as error:
        if error.kind == UNKNOWN_CALL:
            raise failure(
                "leader_failed",
                503,
                "the leader runs an older WolfScale that cannot do this: make an upgraded member the leader "
                "with `wolfscale switch-over --to NODE`, then try again",
            ) from error
        raise failure("leader_failed", 503, f"the request failed on the leader: {error}") from error
    except RpcUncertain as error:
        raise failure("unknown_outcome", 504, f"{uncertain}: {error}") from error


async def _wait_leader(node: Node, failure: type[ClusterChangeFailed]) -> None:
    """Wait for a leader to be elected; raise `failure` if too few voters are up for an election."""
    with trio.move_on_after(ELECTION_SECONDS):
        await node.role_changes.wait_until(lambda: node.leader is not None)
        return
    if down := missing_for_majority(node, node.membership.voters()):
        raise failure(
            "no_leader",
            503,
            f"nothing was changed: that needs a majority of the voters, and {down} cannot be reached",
        )
