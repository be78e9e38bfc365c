"""Tests write a transaction of several fragments, and look at how the log holds it."""

from wolfscale.demo.cluster import DemoCluster
from wolfscale.node.storage.raft_storage import WAL_NAME
from wolfscale.replication.log.fragments import is_compressed
from wolfscale.wal.inspect import iterate_entries


async def compresses_large_group(cluster: DemoCluster, leader: int) -> bool:
    """Insert 6 MB into `demo.large`, and return whether the leader has logged compressed fragments."""

    def count() -> int:
        return sum(map(is_compressed, iterate_entries(cluster.node(leader).data_dir / WAL_NAME)))

    if not await cluster.query(leader, "SHOW TABLES LIKE 'large'", "demo"):
        await cluster.query(leader, "CREATE TABLE large (id INT AUTO_INCREMENT KEY, noise BLOB)", "demo")
    before = count()
    await cluster.query(leader, "INSERT large SELECT NULL, REPEAT(MD5(seq), 1900) FROM seq_1_to_100", "demo")
    return count() > before
