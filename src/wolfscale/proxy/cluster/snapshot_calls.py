"""A proxy asks its node which tables are the same in a snapshot of the replica and in one of the leader.

Neither snapshot's position is known exactly. Each lies between two GTID sequence numbers, and a table that no
group between the lowest and the highest of them changed is the same in both.
"""

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from wolfscale.mysql.changed_tables import TableName

MAX_VERDICTS = 256
"""A proxy remembers this many verdicts; they are asked for again only until the next commit."""


class SnapshotPair(msgspec.Struct, frozen=True, kw_only=True):
    """This record bounds the positions of a transaction's two snapshots.

    Attributes:
        applied: a GTID sequence that the replica's snapshot includes.
        visible: a GTID sequence that the leader's snapshot includes.
        position: a binlog file and offset that the leader's snapshot includes, if `visible` may be outdated.
        committed: a GTID sequence after which neither snapshot includes anything.
    """

    applied: int
    visible: int
    position: tuple[str, int] | None
    committed: int


class SnapshotCall(msgspec.Struct, frozen=True, kw_only=True):
    """This RPC request asks about tables on which the transaction holds the leader's metadata locks.

    Attributes:
        snapshots: the transaction's snapshots.
        tables: the tables.
        locked: the leader's commit position when the locks were held; earlier DDL may have changed a table.
    """

    snapshots: SnapshotPair
    tables: tuple[TableName, ...]
    locked: int


class SnapshotVerdict(msgspec.Struct, frozen=True, kw_only=True):
    """A verdict sorts the tables of a call. A table in neither set is in doubt, or is no InnoDB table.

    Attributes:
        same: the tables that are the same in both snapshots.
        changed: the tables whose rows may differ.
        visible: a GTID sequence that every later snapshot of a leader includes.
    """

    same: frozenset[TableName] = frozenset()
    changed: frozenset[TableName] = frozenset()
    visible: int = 0


class SnapshotCalls:
    """This class sends one proxy's calls about snapshots to one node.

    Attributes:
        visible: a GTID sequence that every new snapshot of a leader includes.
    """

    def __init__(self, request: Callable[..., Awaitable[Any]]) -> None:
        self.visible = 0
        self._request = request
        self._verdicts: dict[SnapshotCall, SnapshotVerdict] = {}

    async def compare(self, call: SnapshotCall) -> SnapshotVerdict:
        """Return the node's verdict on the tables of a call.

        Raises:
            ControlLost: the node cannot tell now, or is of an older release.
        """
        verdict = self._verdicts.get(call)
        if verdict is None:
            verdict = msgspec.convert(await self._request("compare_snapshots", call=call), SnapshotVerdict)
            self.visible = max(self.visible, verdict.visible)
            if len(self._verdicts) >= MAX_VERDICTS:
                self._verdicts.clear()
            self._verdicts[call] = verdict
        return verdict
