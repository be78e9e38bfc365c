"""Generated columns and their indexes have the source's values, or the check and the comparison say so."""

import pytest

from tests.support.followed import followed
from tests.support.importing import PASSWORD, SOURCE_ARGUMENTS, USER, PlainTarget, as_source, source_server
from tests.support.mariadb import ScratchMariaDB
from wolfscale.importing.check.generated import generated_findings
from wolfscale.importing.compare import compare_some
from wolfscale.importing.copy.catalog import prepare
from wolfscale.importing.copy.loaders import open_loaders
from wolfscale.importing.copy.rows import copy_rows
from wolfscale.importing.records import Comparison, storing
from wolfscale.importing.source import begin_snapshot
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.literals import literal

pytestmark = pytest.mark.mariadb

IN_UTC = "SET time_zone='+00:00'"
SALES = "(id INT PRIMARY KEY, at TIMESTAMP(3) NULL, n INT, v INT AS (HOUR(at)), KEY (v))"


@pytest.fixture(scope="module")
def servers():
    """A source, a target and its replica, on machines with daylight saving time."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        with (
            source_server() as old,
            ScratchMariaDB(arguments=[*SOURCE_ARGUMENTS, "--server-id=2"], tcp=True) as new,
            ScratchMariaDB(arguments=["--server-id=3"]) as replica,
        ):
            as_source(new)
            replica.execute(
                f"CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT={new.port}, MASTER_USER='{USER}', "
                f"MASTER_PASSWORD={literal(PASSWORD)}",
                "START SLAVE",
            )
            yield old, new, replica


async def test_generated_columns_are_the_sources_after_the_copy_and_followed_changes(servers):
    old, new, replica = servers
    async with followed(old, as_source(old), new, ("shop",)) as scene:

        async def assert_equal_after(*statements):
            await scene.on_source(*statements)
            assert await scene.stop_or_end() is None
            [(position,)] = new.execute("SELECT @@gtid_binlog_pos")
            assert replica.execute(f"SELECT MASTER_GTID_WAIT('{position}', 60)") == ((0,),)
            for sql in (
                "SELECT *, UNIX_TIMESTAMP(at) FROM shop.t ORDER BY id",
                "SELECT id, v FROM shop.t FORCE INDEX (v)",
            ):
                assert old.execute(sql) == new.execute(sql) == replica.execute(sql)

        await assert_equal_after(
            "CREATE DATABASE shop",
            f"CREATE TABLE shop.t {SALES}",
            "ALTER TABLE shop.t ADD day DATE AS (DATE(at)) STORED",
        )
        old.execute(
            f"{IN_UTC}, sql_log_bin=0",
            "CREATE TEMPORARY TABLE shop.hours (at TIMESTAMP(3) NULL) "
            "SELECT seq, '2021-10-30 20:30:00.5' + INTERVAL seq HOUR AS at FROM shop.seq_1_to_9",
            "SET time_zone=DEFAULT",
            "INSERT INTO shop.t (id, at) SELECT seq, at FROM shop.hours",
        )
        assert old.execute("SELECT COUNT(DISTINCT UNIX_TIMESTAMP(at)) FROM shop.t WHERE v = 2") == ((2,),)
        async with await scene.source.connect() as session, open_loaders(scene.cluster.target, 2) as loaders:
            await prepare(session)
            await copy_rows(session, TableName("shop", "t"), loaders, lambda *_: None)
        await assert_equal_after("UPDATE shop.t SET n = 1", "DELETE FROM shop.t WHERE id = 1")

        ddl = "CREATE OR REPLACE TABLE shop.dated (at TIMESTAMP DEFAULT '2020-01-01')"
        new.execute(IN_UTC, ddl)
        await scene.cluster.change(lambda _: [storing(Comparison(ended_at=1.0))])
        await assert_equal_after("UPDATE shop.t SET n = 2")
        await assert_equal_after(IN_UTC, ddl, "SET time_zone=DEFAULT", "UPDATE shop.t SET n = 3")
        await assert_equal_after("ALTER TABLE shop.t ADD s INT AS (HOUR(at)) STORED")
        state = await scene.until(lambda now: now.comparison and (now.comparison.ended_at or 0) > 1)
        assert state.comparison.differing == ()


async def test_comparison_of_equal_rows_names_an_index_of_another_time_zone(servers):
    old, new, _ = servers
    for server in (old, new):
        server.execute(
            "SET sql_log_bin=0",
            "CREATE DATABASE built",
            f"CREATE TABLE built.t {SALES}",
            "INSERT INTO built.t (id, at) VALUES (1, '2026-01-01')",
        )

    async def differing():
        async with await as_source(old).connect() as theirs, await PlainTarget(new).connect() as ours:
            for session in (theirs, ours):
                await begin_snapshot(session)
            return (await compare_some(theirs, ours, ["built"], Comparison(), seconds=60)).differing

    new.execute("SET sql_log_bin=0", "ALTER TABLE built.t ADD KEY only_here (n, v)")
    assert await differing() == ()
    new.execute(f"{IN_UTC}, sql_log_bin=0", "ALTER TABLE built.t FORCE, ALGORITHM=COPY")
    assert await differing() == ("`built`.`t`: its index `v` has other values of a generated column",)


async def test_check_with_other_settings_refuses_only_the_tables_that_depend_on_them(servers):
    old, new, _ = servers
    old.execute(
        "CREATE DATABASE seen",
        f"CREATE TABLE seen.indexed {SALES}",
        "CREATE TABLE seen.keyless (n INT, at DATETIME AS (FROM_UNIXTIME(n)))",
        "CREATE TABLE seen.only_read (id INT PRIMARY KEY, at TIMESTAMP, day DATE AS (DATE(at)))",
        "CREATE TABLE seen.thirds (id INT PRIMARY KEY, at TIMESTAMP, part TEXT AS (CONCAT(id/3)) STORED)",
    )
    async with await as_source(old).connect() as source:
        assert await generated_findings(source, ["seen"], PlainTarget(new)) == []
        old.execute("SET GLOBAL time_zone='+01:00', div_precision_increment=7")
        try:
            zone, division = await generated_findings(source, ["seen"], PlainTarget(new))
        finally:
            old.execute("SET GLOBAL time_zone=DEFAULT, div_precision_increment=DEFAULT")
    assert zone.problem.endswith(": `seen`.`indexed`, `seen`.`keyless`")
    assert division.problem.endswith(": `seen`.`thirds`")
    assert "--div-precision-increment=7" in division.remedy
