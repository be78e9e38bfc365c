"""`mariadb-upgrade` as a node runs it, on a real server."""

import pytest
import trio

from tests.support.single_server import Node, fresh_node
from tests.support.waiting import until
from wolfscale.replication.recovery.decision import CloneReason
from wolfscale.replication.recovery.system_tables import tables_version, upgrade_tables, used_by_newer

pytestmark = pytest.mark.mariadb

MARKS = ("mysql_upgrade_info", "mariadb_upgrade_info")
LACKING = "column_stats"
"""A table that old versions did not have."""


async def has_table(node: Node) -> bool:
    sql = f"SELECT COUNT(*) FROM information_schema.tables WHERE table_name='{LACKING}'"
    return await node.database.value(sql) == "1"


async def test_fact_34_upgrade_of_tables_killed_with_its_server_is_done_again_and_logs_nothing() -> None:
    async with fresh_node() as node:
        await node.boot()
        directory = node.database.data_directory
        for name in MARKS:
            (directory / name).unlink(missing_ok=True)
        (directory / MARKS[0]).write_text("10.1.2-MariaDB")
        async with await node.database.connect() as connection:
            await connection.query("SET SESSION sql_log_bin=0")
            await connection.query(f"DROP TABLE mysql.{LACKING}")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(upgrade_tables, node.database)
            await until(lambda: has_table(node))
            nursery.cancel_scope.cancel()
        await node.boot_after_crash()
        await upgrade_tables(node.database)
        assert await has_table(node)
        assert (await trio.to_thread.run_sync(tables_version, directory))[:5] == node.database.version[:5]
        assert await node.database.binlog_position() is None
        assert await used_by_newer(node.database) is None
        # Another package, and the server that used the data is too new for it.
        node.database.version = "10.5.1-MariaDB"
        unusable = await used_by_newer(node.database)
        assert unusable is not None
        assert unusable.reason is CloneReason.UNUSABLE
