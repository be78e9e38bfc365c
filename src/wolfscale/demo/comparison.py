"""These checks verify that all servers of a cluster hold the same data and every acknowledged write."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import trio

from wolfscale.common.reports.wording import counted
from wolfscale.demo.cluster import DemoCluster
from wolfscale.demo.writers import TABLE, Record, WriteKey

_SYSTEM_SCHEMAS = "'mysql', 'information_schema', 'performance_schema', 'sys'"
_TABLES = (
    "SELECT table_schema, table_name FROM information_schema.tables "
    "WHERE table_type IN ('BASE TABLE', 'SEQUENCE') "
    f"AND table_schema NOT IN ({_SYSTEM_SCHEMAS}) ORDER BY 1, 2"
)
_MAX_SHOWN = 5
_OWN_SCHEMA = "`wolfscale`."
_OWN_SECONDS = 60.0

Checksums = Mapping[str, int | None]
"""Checksums map each table's quoted name to its checksum, or to None if the table cannot be read."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """A comparison holds the table checksums of several servers, and the differences between them.

    Attributes:
        checksums: the checksums by node number; all are equal if the servers hold the same data.
        differences: one line for each table that differs between the servers.
    """

    checksums: Mapping[int, Checksums]
    differences: tuple[str, ...]

    @property
    def tables(self) -> int:
        """Return the number of tables that were compared."""
        return max((len(checksums) for checksums in self.checksums.values()), default=0)


async def table_checksums(cluster: DemoCluster, number: int) -> dict[str, int | None]:
    """Return `CHECKSUM TABLE` of every table outside the system schemas on a node's MariaDB."""
    tables = [
        f"`{schema.replace('`', '``')}`.`{table.replace('`', '``')}`"
        for schema, table in await cluster.query(number, _TABLES)
    ]
    return await _checksums(cluster, number, tables)


async def _checksums(cluster: DemoCluster, number: int, tables: Sequence[str]) -> dict[str, int | None]:
    results = await cluster.run_on(number, [f"CHECKSUM TABLE {table}" for table in tables])
    return {table: rows[0][1] for table, rows in zip(tables, results, strict=True)}


async def compare_servers(cluster: DemoCluster, numbers: Sequence[int]) -> Comparison:
    """Compare every table on these nodes' servers; the caller must first wait for them to catch up."""
    checksums = {number: await table_checksums(cluster, number) for number in numbers}
    with trio.move_on_after(_OWN_SECONDS):
        while (found := _differing(checksums)) and all(table.startswith(_OWN_SCHEMA) for table in found):
            # The primary's node sometimes writes rows of its own, which may arrive between the checksums.
            for number in numbers:
                checksums[number] = {**checksums[number], **await _checksums(cluster, number, list(found))}
    return Comparison(checksums=checksums, differences=tuple(differences(checksums)))


def differences(checksums: Mapping[int, Checksums]) -> list[str]:
    """Return one line for each table whose checksum is missing on a server or differs between servers."""
    return [
        f"{table}: " + ", ".join(f"node-{number} {value}" for number, value in by_node.items())
        for table, by_node in _differing(checksums).items()
    ]


def _differing(checksums: Mapping[int, Checksums]) -> dict[str, dict[int, int | str | None]]:
    found: dict[str, dict[int, int | str | None]] = {}
    for table in sorted({table for by_table in checksums.values() for table in by_table}):
        by_node = {number: by_table.get(table, "missing") for number, by_table in checksums.items()}
        if len(set(by_node.values())) > 1 or None in by_node.values():
            found[table] = by_node
    return found


async def written_keys(cluster: DemoCluster, number: int, database: str) -> set[WriteKey]:
    """Return the keys of the writers' rows on a node's MariaDB."""
    rows = await cluster.query(number, f"SELECT writer, number FROM {TABLE}", database)
    return {(int(writer), int(key)) for writer, key in rows}


def judge(record: Record, present: set[WriteKey]) -> list[str]:
    """Return a line each for acknowledged rows that a server lacks, and for rows that were never sent."""
    acknowledged = record.keys()
    lost = acknowledged - present
    invented = present - acknowledged - record.unknown
    found = []
    if lost:
        found.append(
            f"{counted(len(lost), 'acknowledged write is', 'acknowledged writes are')} missing: {_some(lost)}"
        )
    if invented:
        found.append(
            f"{counted(len(invented), 'row exists', 'rows exist')} that nobody wrote: {_some(invented)}"
        )
    return found


def _some(keys: set[WriteKey]) -> str:
    shown = ", ".join(f"writer {writer} number {number}" for writer, number in sorted(keys)[:_MAX_SHOWN])
    return shown + (" ..." if len(keys) > _MAX_SHOWN else "")
