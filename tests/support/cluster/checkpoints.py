"""A member that crashes before it has checkpointed its DDL is in doubt, so a test may wait for that."""

from pathlib import Path

from tests.support.waiting import until
from wolfscale.demo import DemoCluster
from wolfscale.replication.recovery.node_record import RECORD_FILE, RecordStore


async def wait_checkpointed(cluster: DemoCluster, leader: int, *, alone: bool = False) -> None:
    """Wait until every member, or the leader alone, has checkpointed what the leader has written so far."""
    nodes = [cluster.node(leader)] if alone else cluster.plan.nodes
    paths = [node.data_dir / RECORD_FILE for node in nodes]
    [(position,)] = await cluster.query(leader, "SELECT @@gtid_binlog_pos")

    def is_checkpointed(path: Path) -> bool:
        record = RecordStore.open(path).current
        return not (record.intent or record.unsettled or _sequence(record.settled.gtid) < _sequence(position))

    await until(lambda: all(map(is_checkpointed, paths)), "the checkpoints")


def _sequence(gtid: str) -> int:
    return int(gtid.rpartition("-")[2] or 0)
