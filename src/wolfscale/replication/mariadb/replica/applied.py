"""The applied tracker follows the local replica's position without polling it constantly.

`MASTER_GTID_WAIT` returns within a quarter of a millisecond after the replica has applied a group, so it
serves as a notification: the tracker waits with it for one committed group after another. While the replica
is up to date the tracker sends no query, and otherwise about one for each batch of the binlog server.
"""

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.polling import Poll
from wolfscale.mysql.results import Rows
from wolfscale.replication.capture.capture import Connect
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.mariadb.replica.demand import Demand

log = logs.logger("wolfscale.replication.applied")

STEP_GROUPS = 64
"""A lagging replica is followed in steps of this many groups, so that no task waits for the whole backlog."""

WAIT_SECONDS = 0.1
"""One `MASTER_GTID_WAIT` times out after this long, and the tracker then reads the position.

The position may have been set directly, or a task may be waiting for a group that precedes a slow one, such
as DDL.
"""

RETRY_SECONDS = 0.2

_WAIT = b"SELECT MASTER_GTID_WAIT('0-1-%d', %g), @@GLOBAL.gtid_slave_pos"


class AppliedTracker:
    """The tracker follows one replica's applied position. One task calls `run`; any task may use the rest.

    Attributes:
        changes: notified when `applied_sequence` has moved.
    """

    def __init__(self, connect: Connect, log: ReplicatedLog, demand: Demand | None = None) -> None:
        """Set up the tracker without connecting to the replica.

        Args:
            connect: opens a connection to the replica.
            log: the log that the replica applies.
            demand: the binlog server's demand, which `wait_applied` renews.
        """
        self.changes = Changes()
        self._connect = connect
        self._log = log
        self._demand = demand or Demand()
        self._applied_sequence = 0
        self._committed = CommittedSequence(log)

    @property
    def applied_sequence(self) -> int:
        """Return the GTID sequence number of the newest group known to be applied, or 0 if none is."""
        return self._applied_sequence

    def reset(self, position: Gtid | None) -> None:
        """Set the replica's known position, which may move backwards after a recovery or a clone."""
        self._applied_sequence = position.sequence if position is not None else 0
        self.changes.notify()

    async def wait_applied(self, sequence: int) -> None:
        """Wait until the replica has applied the group with this GTID sequence number."""
        self._demand.renew()
        await self.changes.wait_until(lambda: self._applied_sequence >= sequence)

    async def run(self) -> None:
        """Follow the replica's position until cancelled, reconnecting as often as needed."""
        while True:
            try:
                connection = await self._connect()
                try:
                    await self._follow(connection)
                finally:
                    with trio.CancelScope(shield=True):
                        await connection.packets.aclose_forcefully()
            except (ConnectionLost, ServerError, OSError) as error:
                log.debug("the replica cannot be asked for its position", error=str(error))
                await trio.sleep(RETRY_SECONDS)

    async def _follow(self, connection: Connection) -> None:
        def ask() -> None:
            if not poll.is_asking and self.is_behind():
                target = min(self._committed.value, self._applied_sequence + STEP_GROUPS)
                poll.ask(_WAIT % (target, WAIT_SECONDS))

        def on_rows(rows: Rows) -> None:
            self._on_position((rows[0][-1] or b"").decode())
            ask()

        poll = Poll(connection, on_rows)
        poll.ask(b"SELECT @@GLOBAL.gtid_slave_pos")
        with self._log.changes.calling(ask):
            await poll.run()

    def _on_position(self, text: str | None) -> None:
        position = parse_position(text)
        sequence = position.sequence if position is not None else 0
        if sequence != self._applied_sequence:
            self._applied_sequence = sequence
            self.changes.notify()

    def is_behind(self) -> bool:
        """Return whether the log has committed a group that is not known to be applied."""
        return self._applied_sequence < self._committed.value
