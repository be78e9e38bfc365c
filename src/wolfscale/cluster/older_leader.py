"""A leader before 0.6.0 announces commits before its MariaDB shows them, so the follower holds them back."""

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.node import Node
from wolfscale.replication.binlog_server.holds import Holds
from wolfscale.replication.lifecycle.announced_commits import PAUSE_SECONDS
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.members.notice import decode_notice


async def hold_for_older_leaders(node: Node, holds: Holds) -> None:
    """Feed the replica only what such a leader shows, until cancelled."""
    committed = CommittedSequence(node.log)

    def is_older() -> bool:
        notice = node.leader_notice
        return notice is not None and decode_notice(notice.data).is_awaited is None

    while True:
        await node.changes.wait_until(is_older)
        with holds.hold() as hold, node.changes.move_on_when(lambda: not is_older()):
            while True:
                while (sequence := committed.value) <= hold.limit:
                    await node.log.changes.wait()
                try:
                    await node.read_index()  # That leader responds once its MariaDB shows all commits.
                except WolfScaleError:
                    await trio.sleep(PAUSE_SECONDS)
                else:
                    hold.move(sequence)
