"""Chunks cover each row once, and a checksum sees each byte."""

import pytest

from tests.support.single_server import fresh_node
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison import rows
from wolfscale.replication.comparison.reader import rows_of

pytestmark = pytest.mark.mariadb

TABLE = TableName("d", "t")
KEYS = {
    "BIGINT UNSIGNED": "~0 - seq",
    "DECIMAL(30, 20)": "seq / 7",
    "FLOAT": "seq / 7",
    "DATETIME(6)": "NOW(6) + INTERVAL seq MICROSECOND",
    "TIME": "SEC_TO_TIME(CAST(seq AS SIGNED) - 50)",
    "YEAR": "1950 + seq",
    "BINARY(16)": "UNHEX(MD5(seq))",
    "INET6": "UNHEX(MD5(seq))",
    "UUID": "UUID()",
    **{
        f"VARCHAR(9) CHARSET {name}": "CONCAT(ELT(1 + seq % 4, 'a', 'É', '''', 'Z'), seq)"
        for name in ("utf8mb4", "latin1", "utf16")
    },
}


async def test_chunks_cover_each_row_once_with_any_key(monkeypatch):
    monkeypatch.setattr(rows, "MAX_CHUNK_ROWS", 29)
    async with fresh_node() as node:
        await node.boot()
        await node.database.query("CREATE DATABASE d")
        async with node.reading() as reader:
            for kind, value in KEYS.items():
                await node.database.query(
                    f"CREATE OR REPLACE TABLE d.t (k {kind} PRIMARY KEY) SELECT {value} k FROM d.seq_1_to_100"
                )
                table = await rows.describe(reader, TABLE, "")
                counts = [
                    (await rows_of(reader, table.checksums(chunk)))[0][0]
                    async for chunk, _ in table.chunks(reader)
                ]
                assert counts == ["30", "30", "30", "10"], kind


async def test_checksum_sees_the_last_byte_of_a_row_beyond_the_packet_limit():
    async with fresh_node() as node:
        await node.boot()
        for sql in (
            "CREATE DATABASE d",
            "CREATE TABLE d.t (a LONGBLOB, b LONGTEXT) SELECT REPEAT(X'00', 900000) a, REPEAT('b', 900000) b",
            "SET GLOBAL max_allowed_packet = 1048576",
        ):
            await node.database.query(sql)
        async with node.reading() as reader:
            checksum = (await rows.describe(reader, TABLE, "")).checksums("TRUE")
            before = await rows_of(reader, checksum)
            await node.database.query("UPDATE d.t SET b = CONCAT(b, ' ')")
            assert await rows_of(reader, checksum) != before
