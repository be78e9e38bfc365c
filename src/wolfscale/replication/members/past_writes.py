"""A write that the log lacks has not happened, unless the cluster has kept its primary's data regardless.

That is a last resort (`repair/last_resort.py`), which the next leader takes only after its election. So
the end of a term does not yet show that a statement can run again.
"""

from collections.abc import Callable, Sequence

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.group_writers import Writer
from wolfscale.replication.log.written_groups import groups_written, is_written
from wolfscale.replication.members.candidates import newest_lineage
from wolfscale.replication.members.cluster import Cluster, Peer
from wolfscale.replication.members.steps import DatabaseState

_ABOUT_TO_WRITE = frozenset({DatabaseState.REPLICA, DatabaseState.PROMOTING})


class PastWrites:
    """This class finds out what became of the writes of a past term.

    Args:
        cluster: the node's log and the members' notices.
        leader_id: returns the id of the leader, if one is known.
        wait_seconds: returns how long a later leader may take to have data that it will continue with.
    """

    def __init__(
        self, cluster: Cluster, leader_id: Callable[[], str | None], wait_seconds: Callable[[], float]
    ) -> None:
        self._cluster = cluster
        self._leader_id = leader_id
        self._wait_seconds = wait_seconds

    async def is_written(self, *, term: int, sequence: int) -> bool:
        """Return whether a group of a past term is committed.

        Raises:
            WolfScaleError: it is not, but the cluster's data may have its changes.
        """
        is_logged = await is_written(self._cluster.log, term=term, sequence=sequence)
        if is_logged or await self._is_all_logged(term):
            return is_logged
        raise WolfScaleError(f"the data may have changes of term {term} that the log lacks")

    async def groups_written(
        self,
        *,
        term: int,
        thread_id: int,
        after: int,
        definition: bool = False,
        marked: bool = False,
        tag: bytes = b"",
        end_tag: bytes = b"",
        table: TableName | None = None,
    ) -> Sequence[WrittenGroup] | None:
        """Return a connection's groups as `written_groups` finds them, or None if some may be missing."""
        tag = end_tag or tag
        writer = Writer(thread_id=thread_id, definition=definition, marked=marked, tag=tag, table=table)
        groups = await groups_written(self._cluster.log, writer, term=term, after=after)
        # DDL commits the rows of an open transaction first, which show nothing of the DDL itself.
        if groups is None or any(group.plain is not definition for group in groups):
            return groups
        return groups if await self._is_all_logged(term) else None

    async def _is_all_logged(self, term: int) -> bool:
        """Return whether a later leader continues with data that has only what the log has of a term."""
        with trio.move_on_after(self._wait_seconds()):
            await self._cluster.changes.wait_until(lambda: self._has_successor(term))
        # A last resort in that very term may have come before its writes, or after them.
        return self._has_successor(term) and newest_lineage(self._members()) < term

    def _has_successor(self, term: int) -> bool:
        """Return whether the leader has the data on which the writes after a term will run."""
        notices = (member.notice for member in self._members() if member.id == self._leader_id())
        return any(notice.state in _ABOUT_TO_WRITE or notice.term > term for notice in notices)

    def _members(self) -> list[Peer]:
        return [self._cluster.own, *self._cluster.peers()]
