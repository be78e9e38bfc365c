"""This module detects partial network partitions: members that are up but cannot reach each other.

Each member lists in its notice the members that it hears from. A member is up if any member hears from it, so
a member that has stopped, hangs, or is cut off from all others appears in no pair.
"""

from collections.abc import Mapping, Set

import trio

from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.cluster import FRESH_SECONDS
from wolfscale.node.node import Node
from wolfscale.replication.members.notice import decode_notice

POLL_SECONDS = 1.0
LASTING_POLLS = 6
"""A pair of members counts as partitioned when this many consecutive polls find it.

Members detect a stop or a start up to 4 s apart: a dial may take 2 s to fail, the next dial follows within 1
s, and the notice within another second.
"""

Pair = tuple[str, str]
"""A pair holds the id of a member and the id of another member that the first cannot reach."""


def cut_pairs(
    own: str, hears: Mapping[str, Mapping[str, bool]], unreachable: Set[str], one_way: Set[str]
) -> set[Pair]:
    """Return the pairs of running members in which the first cannot reach the second.

    Args:
        own: this node's id.
        hears: for this node and each member that it hears from, whether that member hears from each of the
            others.
        unreachable: the members that this node fails to connect to.
        one_way: the members that have accepted this node's stream but have no stream to this node.
    """
    members = {own, *hears[own]}
    up = members & {
        own,
        *one_way,
        *(id for reported in hears.values() for id, heard in reported.items() if heard),
    }
    unheard = {
        (id, listener) for listener, reported in hears.items() for id in up if reported.get(id) is False
    }
    return unheard | {(own, id) for id in unreachable & up}


class Partitions:
    """Each node monitors which members of the cluster cannot reach each other.

    Args:
        node: the Raft node.
        announcement: the object that publishes which members this node hears from.
    """

    def __init__(self, node: Node, announcement: Announcement) -> None:
        self._announcement = announcement
        self._node = node
        self._polls: dict[Pair, int] = {}

    def unreached_by(self, member: str) -> tuple[str, ...]:
        """Return the ids of the running members that `member` has not reached for several seconds."""
        lasting = (pair for pair, polls in self._polls.items() if polls >= LASTING_POLLS)
        return tuple(sorted(target for source, target in lasting if source == member))

    async def run(self) -> None:
        """Check for partitions once a second, until cancelled."""
        while True:
            self._polls = {pair: self._polls.get(pair, 0) + 1 for pair in self._look()}
            await trio.sleep(POLL_SECONDS)

    def forget(self) -> None:
        """Report no partition until the checks run again."""
        self._polls, self._announcement.hears = {}, {}

    def _look(self) -> set[Pair]:
        status, notices = self._node.status(), self._node.notices
        others = [member for member in status.members if member.id != status.id]
        hears: dict[str, bool] = {
            member.id: member.connected
            and member.notice_age is not None
            and member.notice_age <= FRESH_SECONDS
            for member in others
        }
        self._announcement.hears = hears
        reported: dict[str, dict[str, bool]] = {
            id: decode_notice(notice.data).hears for id, notice in notices.items() if hears.get(id)
        }
        return cut_pairs(
            status.id,
            {status.id: hears, **reported},
            unreachable={member.id for member in others if member.unreachable},
            one_way={link.peer for link in status.links if link.outgoing and not link.incoming},
        )
