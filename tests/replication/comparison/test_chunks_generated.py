"""A table's chunks hold exactly the rows of a scan without an index, whatever its key is."""

import pytest

from tests.support.seeds import CHAOS, chance_from
from tests.support.single_server import fresh_node
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.literals import literal
from wolfscale.replication.comparison import rows
from wolfscale.replication.comparison.reader import rows_of

pytestmark = pytest.mark.mariadb

PIECES = [*"aaAb  \t\0\n'\\-äßæ\u0301\u00a0\u200bÿ表ソเก่🐺🐑", "ch", "ss", "ae", "ll"]
FILLING = ("表\u200b", "🐺\U000e0067")
"""Each pair has the widest characters of a character set, and many collations ignore the second."""
NUMBERS = [
    "0",
    "-0e0",
    "1",
    "-1",
    "0.1",
    "0.11",
    "1e0 / 3",
    "1e-30",
    "1e38",
    "-1e38",
    "16777217",
    "~0",
    "~0 - 1",
]
DATES = [
    f"'{day} {time}'"
    for day in (
        "0000-00-00",
        "0000-01-01",
        "0069-01-01",
        "1970-01-01",
        "2020-00-00",
        "2020-02-31",
        "2020-03-01",
    )
    for time in ("00:00:00", "00:00:00.5", "23:59:59.999")
]
IDS = [
    f"X'{a * 6}{b * 2}{c * 8}'" for a in ("00", "ff") for b in ("00", "11", "70") for c in ("00", "90", "ff")
]
OTHERS = {
    **dict.fromkeys(("BIGINT", "BIGINT UNSIGNED", "INT(5) ZEROFILL", "DECIMAL(65, 30)", "BIT(64)"), NUMBERS),
    **dict.fromkeys(("FLOAT", "DOUBLE", "FLOAT(12, 2)", "DOUBLE(30, 20)", "ENUM('b', 'a')"), NUMBERS),
    **dict.fromkeys(("DATE", "DATETIME", "DATETIME(3)", "TIMESTAMP", "TIMESTAMP(3)"), DATES),
    **dict.fromkeys(("YEAR", "YEAR(2)"), ("0", "1901", "1969", "1970", "2000", "2001", "2069", "2155")),
    **dict.fromkeys(("UUID", "INET6", "BINARY(16)"), IDS),
    "INET4": ("'0.0.0.0'", "'9.0.0.1'", "'10.0.0.1'", "'255.255.255.255'"),
    "INET6 ": ("'::'", "'1111:2222:333::4'", "'1111:2222:333::5'", "'2::'", "'ffff::'"),
    "TIME(2)": ("'-838:59:59'", "'-00:00:00.01'", "0", "'00:00:00.01'", "'24:00:00'", "'838:59:59'"),
}
ALWAYS = [
    "utf8mb4_nopad_bin",
    "utf8mb4_unicode_ci",
    "latin2_czech_cs",
    "tis620_thai_ci",
    "sjis_bin",
    "utf8mb3_unicode_ci",
    "utf8mb4_unicode_520_ci",
    "utf32_unicode_ci",
    "binary",
]
COLLATIONS = (
    "SELECT full_collation_name FROM information_schema.collation_character_set_applicability ORDER BY 1"
)


async def test_chunks_add_up_to_a_full_scan_with_awkward_keys(monkeypatch):
    monkeypatch.setattr(rows, "MAX_CHUNK_ROWS", 6)
    chance = chance_from(48)
    async with fresh_node() as node:
        await node.boot()
        async with node.reading() as reader, await node.database.connect() as writer:
            await writer.query("SET sql_log_bin = 0, sql_mode = 'ALLOW_INVALID_DATES'")
            await writer.query("CREATE DATABASE d")
            collations = [row[0] for row in (await writer.query(COLLATIONS)).rows]
            keys = dict(OTHERS)
            for collation in collations if CHAOS else ALWAYS + chance.sample(collations, 6):
                words = [literal("".join(chance.choices(PIECES, k=chance.randrange(4)))) for _ in range(30)]
                for letter, ignored in FILLING:
                    words += [literal(letter + end) for end in ("", "\t", ignored * 2)] * 3
                for kind in ("CHAR(3)", "VARCHAR(3)"):
                    keys[f"{kind} COLLATE `{collation}`"] = [*words, "'a'", "'a\t'", "'a '"]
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
