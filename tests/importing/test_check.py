"""The check of a real source against a real server; rules for what is not installed get altered facts."""

import dataclasses
import re

import pytest

from tests.support.importing import PRIVILEGES, USER, PlainTarget, as_source, source_server
from tests.support.mariadb import ScratchMariaDB
from wolfscale.importing.check import binary_log
from wolfscale.importing.check.check import check
from wolfscale.importing.check.differences import setting_differences, version_findings
from wolfscale.importing.check.servers import read_server

pytestmark = pytest.mark.mariadb


@pytest.fixture(scope="module")
def cluster():
    with ScratchMariaDB(arguments=["--character-set-server=utf8mb4", "--log-bin=bin"]) as server:
        yield server


@pytest.fixture(scope="module")
def server():
    with source_server() as started:
        yield started


def one(findings, words, *, blocks=True):
    """The only finding that has these words; it is taken off the list."""
    [found] = [each for each in findings if words in f"{each.problem} {each.remedy}"]
    assert found.blocks == blocks, found
    findings.remove(found)
    return found


async def test_check_of_a_fit_source_finds_nothing_and_changes_nothing(server, cluster):
    server.execute(
        "CREATE DATABASE `fit ü'`",
        "CREATE DATABASE p",
        "USE `fit ü'`",
        "CREATE SEQUENCE s",
        "CREATE TABLE p (id INT PRIMARY KEY DEFAULT NEXTVAL(s), j JSON COMMENT ' WITH SYSTEM VERSIONING ')",
        "CREATE TABLE k (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES p (id) ON DELETE CASCADE)",
        "CREATE FUNCTION f() RETURNS INT DETERMINISTIC RETURN 1",
        "CREATE VIEW v AS SELECT p.id, f(), (SELECT 1 FROM mysql.db) d FROM p JOIN k ON p.id = k.id",
        "CREATE TRIGGER g BEFORE INSERT ON p FOR EACH ROW SET NEW.j = '1'",
        "CREATE EVENT e ON SCHEDULE EVERY 1 DAY DO DELETE FROM k",
        "SET sql_mode = 'ORACLE,NO_BACKSLASH_ESCAPES'",
        "CREATE PACKAGE a AS PROCEDURE b; END",
        "CREATE PACKAGE BODY a AS PROCEDURE b AS BEGIN SELECT 'c:\\' FROM \"p\"; END; END",
    )
    cluster.execute("CREATE DATABASE `fit ü'`")
    source, target = as_source(server), PlainTarget(cluster)
    before = [each.execute("SHOW MASTER STATUS") for each in (server, cluster)]
    assert await check(source, ["fit ü'"], target) == []
    assert [each.execute("SHOW MASTER STATUS") for each in (server, cluster)] == before


async def test_check_names_each_obstacle_in_the_databases_once(server, cluster):
    server.execute(
        "CREATE DATABASE other",
        "CREATE TABLE other.t (id INT PRIMARY KEY)",
        "CREATE DATABASE taken",
        "CREATE DATABASE bad",
        "USE bad",
        *(f"CREATE TABLE m{number} (id INT PRIMARY KEY) ENGINE=MyISAM" for number in range(7)),
        "CREATE TABLE keyless (id INT)",
        "CREATE TABLE versioned (id INT PRIMARY KEY) WITH SYSTEM VERSIONING",
        "CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES other.t (id))",
        f"CREATE TABLE elsewhere (id INT PRIMARY KEY) DATA DIRECTORY='{server.directory}'",
        "CREATE VIEW across AS SELECT t.id FROM other.t JOIN keyless",
        "CREATE PROCEDURE reaching() DELETE FROM other.t",
        "CREATE TABLE gone (id INT)",
        "CREATE VIEW broken AS SELECT id FROM gone",
        "DROP TABLE gone",
        "CREATE PROCEDURE unlogged() SET sql_log_bin = 0",
        "SET GLOBAL mysql56_temporal_format = OFF",
        "CREATE TABLE old (at DATETIME(3) PRIMARY KEY)",
        "SET GLOBAL mysql56_temporal_format = ON",
    )
    cluster.execute("CREATE DATABASE taken", "CREATE PROCEDURE taken.p() SELECT 1")
    findings = await check(as_source(server), ["bad", "taken", "BAD", "mysql"], PlainTarget(cluster))
    assert one(findings, "ENGINE=InnoDB").remedy.endswith(" --at-finish bad.m6")
    assert "`keyless`" in one(findings, "primary key", blocks=False).problem
    assert "`versioned`" in one(findings, "DROP SYSTEM VERSIONING").problem
    assert "`elsewhere`" in one(findings, "DATA DIRECTORY").problem
    assert "`other`" in one(findings, "`reaching`", blocks=False).problem
    assert re.findall(r"\.`(\w+)`", one(findings, "`other`").problem) in (
        ["child", "across"],
        ["across", "child"],
    )
    assert "do not exist" in one(findings, "`broken`").problem
    assert "refuses" in one(findings, "`unlogged`").problem
    assert "FORCE" in one(findings, "`old`").remedy
    for words in ("not empty: taken", "no such databases: BAD", "to the cluster: mysql"):
        one(findings, words)
    assert findings == []


async def test_check_gives_statements_that_remedy_the_settings_and_privileges(cluster):
    arguments = (
        "--binlog-format=MIXED",
        "--binlog-row-image=MINIMAL",
        "--log-bin-compress",
        "--binlog-expire-logs-seconds=600",
        "--binlog-ignore-db=app",
        "--sql-mode=ANSI_QUOTES",
        "--transaction-isolation=READ-COMMITTED",
        "--default-time-zone=+02:00",
    )
    with source_server(*arguments) as server:
        source, target = as_source(server), PlainTarget(cluster)
        server.execute(
            "CREATE DATABASE app",
            f"REVOKE {PRIVILEGES} ON *.* FROM {USER}",
            "CREATE ROLE reader",
            "GRANT SELECT, REPLICATION CLIENT ON *.* TO reader",
            "GRANT EVENT ON app.* TO reader",
            f"GRANT reader TO {USER}",
            f"SET DEFAULT ROLE reader FOR {USER}",
            "CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=" + str(server.port),
            "INSERT INTO mysql.time_zone_name VALUES ('Nowhere', 1)",
            "XA START 'x'",
            "XA END 'x'",
            "XA PREPARE 'x'",
            "XA COMMIT 'x'",
        )
        findings = await check(source, ["app"], target)
        remedies = [one(findings, name).remedy for name in ("binlog_format", "row_image", "log_bin_compress")]
        server.execute(*(remedy.partition(",")[0] for remedy in remedies))
        grant = one(findings, "GRANT REPLICATION SLAVE, SHOW VIEW, TRIGGER ON")
        server.execute(
            *(each.remedy.partition(": ")[2] for each in (grant, one(findings, "purges", blocks=False)))
        )
        names = ["sql_mode", "time_zone", "tx_isolation"]
        statements = [
            one(findings, f"{name} is", blocks=name != "tx_isolation").remedy.partition(": ")[2]
            for name in names
        ]
        try:
            cluster.execute(*statements)
            assert await check(source, ["app"], target) == findings
        finally:
            cluster.execute(*(f"SET GLOBAL {name} = DEFAULT" for name in names))
    one(findings, "log_slave_updates")
    one(findings, "GRANT SLAVE MONITOR", blocks=False)
    one(findings, "leaves out these databases: app")
    one(findings, "XA PREPARE", blocks=False)
    one(findings, "wolfscale time-zones", blocks=False)
    assert findings == []


async def test_check_sees_a_session_that_still_logs_statements(server):
    server.execute("CREATE DATABASE busy", "CREATE TABLE busy.t (id INT PRIMARY KEY)")
    async with await as_source(server).connect() as connection:
        status = await binary_log.binlog_status(connection)
        server.execute("INSERT INTO busy.t VALUES (1)")
        assert await binary_log.logged_statements(connection, status, ["busy"]) == []
        server.execute("SET binlog_format = STATEMENT", "INSERT INTO busy.t VALUES (2)")
        assert await binary_log.logged_statements(connection, status, ["usy"]) == []
        one(await binary_log.logged_statements(connection, status, ["busy"]), "reconnect")


async def test_check_blocks_other_versions_and_states(server):
    async with await as_source(server).connect() as connection:
        real = await read_server(connection)

    def version(text):
        other = dataclasses.replace(real, version=text, is_mysql="MariaDB" not in text)
        return [each.blocks for each in version_findings(other, real)]

    assert [version(text) for text in ("10.6.1-MariaDB", "8.0.36", "8.4.2")] == [[]] * 3
    assert [version(text) for text in ("10.5.9-MariaDB", "99.1.0-MariaDB", "5.7.44", "9.1.0")] == [[True]] * 4
    variables = {
        "log_bin": "OFF",
        "wsrep_on": "ON",
        "wsrep_provider": "galera",
        "lower_case_table_names": "1",
    }
    other = dataclasses.replace(real, variables={**real.variables, **variables})
    findings = [*binary_log.setting_findings(other, replicates=False), *setting_differences(other, real)]
    for words in ("no binary log", "log_slave_updates", "Synced", "lower_case_table_names"):
        one(findings, words)
    assert findings == []
