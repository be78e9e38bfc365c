"""An orchestrator runs this program to remove members before it deletes their containers.

A deleted member would still count towards the majority. The program reads the peers and the secret from the
image's variables. It uses the peer port, so that no admin token crosses the network unencrypted.
"""

import argparse
import os
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from wolfscale.cli.remove import TIMEOUT_SECONDS
from wolfscale.cluster.client.peer_client import with_peer_client
from wolfscale.cluster.leadership.removal import REQUEST_REMOVAL, Outcome
from wolfscale.config import parse
from wolfscale.container.variables import document
from wolfscale.errors import WolfScaleError
from wolfscale.node.errors import RpcError
from wolfscale.node.peers.rpc import RpcClient

_NO_LEADER: Final = "no_leader"
_NO_MEMBER: Final = "unknown_member"


def main() -> None:
    """Remove the members that the arguments name, and exit with 1 if one of them may remain."""
    parser = argparse.ArgumentParser(description="Remove members from the cluster, one after the other.")
    parser.add_argument("names", nargs="*", metavar="NODE", help="a name that no member has is ignored")
    parser.add_argument("--if-reachable", action="store_true", help="exit with 0 if no leader responds")
    arguments = parser.parse_args()
    try:
        config = parse(document(os.environ, {}), path=Path("variables"), environment=os.environ)
        failure = with_peer_client(config, partial(_remove_all, config.cluster.peers, arguments.names))
    except WolfScaleError as error:
        sys.exit(f"wolfscale: {error}")
    if failure is not None:
        print(f"wolfscale: {failure.message}", file=sys.stderr)
        sys.exit(0 if arguments.if_reachable and failure.word == _NO_LEADER else 1)


async def _remove_all(peers: Sequence[str], names: Sequence[str], rpc: RpcClient) -> Outcome | None:
    """Remove the named members in order; return the first failure, or None if none of them remains."""
    for name in names:
        outcome = await _remove(peers, name, rpc)
        if outcome.removed:
            print(f"{outcome.removed} is removed; left: {', '.join(outcome.members)}")
        elif outcome.word != _NO_MEMBER:
            return outcome
    return None


async def _remove(peers: Sequence[str], name: str, rpc: RpcClient) -> Outcome:
    """Ask one peer after the other for a removal, which is safe to repeat, until one reaches the leader."""
    request = msgspec.msgpack.encode({"member": name})
    reasons = []
    for peer in peers:
        try:
            response = await rpc.call(peer, REQUEST_REMOVAL, request, timeout=TIMEOUT_SECONDS)
        except RpcError as error:
            reasons.append(str(error))
            continue
        outcome = msgspec.msgpack.decode(response, type=Outcome)
        if outcome.word != _NO_LEADER:
            return outcome
        reasons.append(f"{peer}: {outcome.message}")
    return Outcome(word=_NO_LEADER, message=f"no member can be removed now: {'; '.join(reasons)}")


if __name__ == "__main__":
    main()
