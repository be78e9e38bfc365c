"""This module finds the tables in whose generated columns the cluster would compute other values."""

from collections.abc import Sequence

from wolfscale.importing.check.finding import Finding
from wolfscale.importing.generated import COLUMN_FACTS, settings_used
from wolfscale.importing.target import Target, on_leader
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier, literal

_DIGITS = f"({' UNION '.join(f'SELECT {digit} n' for digit in range(10))})"
# A zone has many names, and SYSTEM is none. So its clock is read every few days up to 2037.
_ZONE = (
    "SELECT SUM(CRC32(CONVERT_TZ(TIMESTAMP '1970-01-02 00:00:00' + INTERVAL "
    "59 * (a.n + 10 * b.n + 100 * c.n + 1000 * d.n) HOUR, '+00:00', @@GLOBAL.time_zone))) "
    f"FROM {_DIGITS} a, {_DIGITS} b, {_DIGITS} c, {_DIGITS} d"
)


async def generated_findings(source: Connection, databases: Sequence[str], target: Target) -> list[Finding]:
    """Return a finding for each differing variable on which stored or indexed values may depend."""
    users: dict[str, list[str]] = {}
    for database in databases:
        where = f"table_schema = {literal(database)}"
        tables = await source.query(
            f"SELECT table_name FROM information_schema.columns WHERE {where} AND generation_expression <> ''"
        )
        for table in sorted({name or "" for (name,) in tables.rows}):
            for variable in await _variables(source, f"{where} AND table_name = {literal(table)}"):
                users.setdefault(variable, []).append(f"{identifier(database)}.{identifier(table)}")
    found = [await _difference(source, target, variable, names) for variable, names in users.items()]
    return [finding for finding in found if finding]


async def _variables(source: Connection, where: str) -> list[str]:
    columns = await source.query(
        f"SELECT {COLUMN_FACTS}, extra FROM information_schema.columns WHERE {where}"
    )
    parts = await source.query(
        f"SELECT column_name, index_name FROM information_schema.statistics WHERE {where}"
    )
    indexed = {name for name, _ in parts.rows}
    is_kept = any(
        sql and (name in indexed or "STORED" in (extra or "")) for name, _, sql, extra in columns.rows
    )
    # Without a key, a changed row is found by its virtual columns too (MARIADB.md, 31.13).
    return (
        settings_used(columns.rows) if is_kept or all(index != "PRIMARY" for _, index in parts.rows) else []
    )


async def _difference(source: Connection, target: Target, variable: str, tables: list[str]) -> Finding | None:
    query = _ZONE if variable == "time_zone" else f"SHOW GLOBAL VARIABLES LIKE '{variable}'"
    theirs = (await source.query(query)).rows
    if not theirs or theirs == (await on_leader(target, lambda leader: leader.query(query))).rows:
        return None
    remedy = (
        "on the cluster, run `wolfscale time-zones` and SET GLOBAL time_zone to the source's zone"
        if variable == "time_zone"
        else f'add "--{variable.replace("_", "-")}={theirs[0][1]}" to options in [database] of every node'
    )
    return Finding(
        f"the cluster has another {variable} than the source, and could compute other generated columns in",
        f"{remedy}, then restart the nodes one by one; or drop these columns on the source",
    ).about(tables)
