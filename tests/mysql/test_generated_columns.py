"""A plain MariaDB shows which generated columns depend on the time zone."""

import itertools

import pytest

from tests.support.mariadb import ScratchMariaDB
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.generated_columns import depending_on_zone

pytestmark = pytest.mark.mariadb

OPERANDS = ("at", "local", "day", "instant", "FROM_UNIXTIME(n)")
FORMS = (
    *("({})", "HOUR({})", "UNIX_TIMESTAMP({})", "UNIX_TIMESTAMP(DATE({}))", "{} > '2026-01-01 23:00'"),
    *("{} IS NULL", "IF({} IS NOT NULL, NULL, n)", "CASE WHEN {} IS NULL THEN 1 END"),
    *("IF({0} IS NULL, 0, DAY({0}))", "NULLIF({}, local) IS NULL"),
)
BASE = "n INT, at TIMESTAMP NULL, local DATETIME, day DATE AS (DATE(at)), instant TIMESTAMP AS (local)"


async def test_each_column_that_differs_between_zones_is_found_but_not_the_mark_of_a_deleted_row():
    names = [form.format(operand) for form, operand in itertools.product(FORMS, OPERANDS)]
    table = TableName("demo", "t")
    async with ScratchMariaDB() as server, await server.connect() as connection:
        for statement in (
            "CREATE OR REPLACE DATABASE demo",
            f"CREATE TABLE demo.t ({BASE}, {', '.join(f'`{each}` TEXT AS ({each})' for each in names)})",
            "SET time_zone = '+00:00'",
            "INSERT demo.t (n, at, local) VALUES (1767304800, '2026-01-01 22:00', '2026-01-01 22:00')",
        ):
            await connection.query(statement)
        rows = []
        for zone in ("+00:00", "+11:00"):
            await connection.query(f"SET time_zone = '{zone}'")
            rows += (await connection.query(f"SELECT `{'`, `'.join(names)}` FROM demo.t")).rows
        columns = (await Catalog(connection.query).columns([table]))[table]
    found = {each.name for each in depending_on_zone(columns)}
    differing = {name for name, one, other in zip(names, *rows, strict=True) if one != other}
    assert {"HOUR(at)", "UNIX_TIMESTAMP(local)"} < differing <= found
    assert not found & {"HOUR(local)", "UNIX_TIMESTAMP(at)", *(form.format("at") for form in FORMS[5:8])}
