"""This module finds members that are up and cannot reach each other.

Each member says in its notice whom it hears. A member is up if anybody hears it, so one that has stopped,
hangs, or is cut off from all others is in no pair.
"""

from collections.abc import Mapping, Set

import trio

from wolfscale.app.node.announcement import Announcement
from wolfscale.app.node.cluster import FRESH_SECONDS
from wolfscale.node.node import Node
from wolfscale.replication.members.notice import decode_notice

POLL_SECONDS = 1.0
LASTING_POLLS = 6
"""A pair counts when this many looks in a row find it. The members notice a stop or a start up to 4 s apart:
a dial may take 2 s to fail, the next follows within 1 s, and so does the notice."""

Pair = tuple[str, str]
"""The ids of a member and of another that it cannot reach."""


def cut_pairs(
    own: str, hears: Mapping[str, Mapping[str, bool]], unreachable: Set[str], one_way: Set[str]
) -> set[Pair]:
    """Return the pairs of members that are up, of which the first cannot reach the second.

    Args:
        own: this node's id.
        hears: for this node and each member that it hears, whether that one hears each of the others.
        unreachable: the members that this node fails to connect to.
        one_way: the members that have accepted this node's stream and have none to it.
    """
    members = {own, *hears[own]}
    up = members & {own, *one_way, *(id for said in hears.values() for id, heard in said.items() if heard)}
    unheard = {(id, listener) for listener, said in hears.items() for id in up if said.get(id) is False}
    return unheard | {(own, id) for id in unreachable & up}


class Partitions:
    """One node's watch over the streams between all members.

    Args:
        node: the node.
        announcement: is told whom the node hears.
    """

    def __init__(self, node: Node, announcement: Announcement) -> None:
        self._announcement = announcement
        self._node = node
        self._looks: dict[Pair, int] = {}

    def unreached_by(self, member: str) -> tuple[str, ...]:
        """Return the ids of the members that are up and that a member has not reached for some seconds."""
        lasting = (pair for pair, looks in self._looks.items() if looks >= LASTING_POLLS)
        return tuple(sorted(target for source, target in lasting if source == member))

    async def run(self) -> None:
        """Look each second, until cancelled."""
        while True:
            self._looks = {pair: self._looks.get(pair, 0) + 1 for pair in self._look()}
            await trio.sleep(POLL_SECONDS)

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
        said: dict[str, dict[str, bool]] = {
            id: decode_notice(notice.data).hears for id, notice in notices.items() if hears.get(id)
        }
        return cut_pairs(
            status.id,
            {status.id: hears, **said},
            unreachable={member.id for member in others if member.unreachable},
            one_way={link.peer for link in status.links if link.outgoing and not link.incoming},
        )
