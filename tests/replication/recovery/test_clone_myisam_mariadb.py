"""A clone of a primary whose clients write into a MyISAM table has all of its rows."""

import pytest
import trio

from tests.support.replication.clones import clone, replicating
from tests.support.single_server import Primary, fresh_node, scratch_node

pytestmark = pytest.mark.mariadb

COLUMNS = "(writer INT, number INT, PRIMARY KEY (writer, number))"
WRITERS = 8
CLONES = 4
"""Every second one lacks some rows where mariadb-backup takes its own time."""


async def _insert(primary: Primary, writer: int, stop: trio.Event) -> None:
    async with await primary.client() as client:
        number = 0
        while not stop.is_set():
            number += 1
            for table in ("app.plain", "app.old"):
                await client.query(f"INSERT INTO {table} VALUES ({writer}, {number})")


async def test_clone_of_a_primary_has_all_rows_of_a_myisam_table() -> None:
    for _ in range(CLONES):
        async with fresh_node() as donor, scratch_node(donor.log) as recipient:
            await donor.boot()
            async with donor.primary(5) as primary:
                await primary.execute(
                    "CREATE DATABASE app",
                    f"CREATE TABLE app.old {COLUMNS} ENGINE=MyISAM",
                    f"CREATE TABLE app.plain {COLUMNS} ENGINE=InnoDB",
                )
                stop = trio.Event()
                async with trio.open_nursery() as nursery:
                    for writer in range(WRITERS):
                        nursery.start_soon(_insert, primary, writer, stop)
                    await clone(donor, recipient, lambda: 5)
                    stop.set()
                await recipient.boot()
                async with replicating(recipient):
                    await recipient.catch_up()
                    for table in ("app.plain", "app.old"):
                        query = f"SELECT * FROM {table} ORDER BY writer, number"
                        copied = (await recipient.database.query(query)).rows
                        assert copied == (await donor.database.query(query)).rows, table
