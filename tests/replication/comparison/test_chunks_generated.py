"""A table's chunks hold exactly the rows of a scan without an index, whatever its key is."""

import pytest

from tests.replication.comparison.awkward_keys import awkward_keys
from tests.support.seeds import chance_from
from tests.support.single_server import fresh_node
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison import rows
from wolfscale.replication.comparison.reader import rows_of

pytestmark = pytest.mark.mariadb


async def test_chunks_add_up_to_a_full_scan_with_awkward_keys(monkeypatch):
    monkeypatch.setattr(rows, "MAX_CHUNK_ROWS", 6)
    chance = chance_from(48)
    async with fresh_node() as node:
        await node.boot()
        async with node.reading() as reader, await node.database.connect() as writer:
            await writer.query("SET sql_log_bin = 0, sql_mode = 'ALLOW_INVALID_DATES'")
            await writer.query("CREATE DATABASE d")
            keys = await awkward_keys(writer, chance)
            wrong = []
            for kind, values in keys.items():
                for engine in ("InnoDB", chance.choice(["MyISAM", "Aria", "MEMORY"])):
                    index = chance.choice(
                        ["PRIMARY KEY (k, n)", "PRIMARY KEY (k DESC, n DESC)", "KEY (k)", "KEY (g, k, n)"]
                    )
                    columns = f"k {kind} NOT NULL, n INT NOT NULL, g INT NOT NULL"
                    definition = f"({columns}, {index} USING BTREE) ENGINE={engine}"
                    await writer.query(f"CREATE OR REPLACE TABLE d.t {definition}")
                    listed = ", ".join(f"({chance.choice(values)}, {n}, {n % 2})" for n in range(70))
                    await writer.query(f"INSERT IGNORE INTO d.t VALUES {listed}")
                    scanned = (await writer.query("SELECT n FROM d.t USE INDEX ()")).rows
                    if sorted(await read_in_chunks(reader)) != sorted(scanned):
                        wrong.append(definition)
            assert wrong == []


async def read_in_chunks(reader):
    table, found, rests = await rows.describe(reader, TableName("d", "t"), ""), [], set()
    async for chunk, rest in table.chunks(reader):
        if rest in rests:
            return []  # the chunks would never end
        rests.add(rest)
        found += await rows_of(reader, f"SELECT n {table.source(chunk)} LIMIT 99")
    return found
