"""A recovery leaves a statement done or undone, also where MariaDB's own would damage its table."""

import itertools
from contextlib import suppress
from unittest.mock import patch

import pytest
import trio

from tests.faults.crash_oracle import creation_of, describe_difference, read_state
from tests.faults.crash_tracer import POLL_SECONDS, Call, tracing
from tests.faults.fault_rig import running_rig
from tests.support.seeds import CHAOS
from tests.support.single_server import ACCOUNT, fresh_node, run_until_killed
from tests.support.waiting import until
from wolfscale.demo.servers import run_statements
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.replication.mariadb.ddl_log import DDL_LOG
from wolfscale.replication.mariadb.filesystem import replace_servers_file
from wolfscale.replication.mariadb.replica.local_changes import alter_locally
from wolfscale.replication.recovery import unfinished_ddl
from wolfscale.replication.recovery.ddl_corrections import may_correct
from wolfscale.replication.recovery.node_record import InterruptedDdl
from wolfscale.replication.recovery.unfinished_ddl import finish_ddl, rebuild_chosen

pytestmark = pytest.mark.faults

RELATED = (
    "CREATE TABLE parent (id INT PRIMARY KEY, n INT) SELECT seq id, seq n FROM seq_1_to_9",
    "CREATE TABLE t (id INT PRIMARY KEY, n INT, p INT, CONSTRAINT fk FOREIGN KEY (p) REFERENCES parent (id))",
    "INSERT INTO t SELECT id, n, id FROM parent",
)
PARTITIONED = (
    "CREATE TABLE t (id INT PRIMARY KEY, n INT) PARTITION BY HASH (id) PARTITIONS 2",
    "INSERT INTO t SELECT seq, seq FROM seq_1_to_9",
)
INDEXED = (*PARTITIONED, "ALTER TABLE t ADD INDEX k (n)")
COLLATED = (
    "CREATE TABLE t (id INT KEY, mail VARCHAR(9) COLLATE utf8mb4_general_ci, KEY (mail)) "
    "PARTITION BY HASH (id) PARTITIONS 2",
    "INSERT INTO t SELECT seq, CONCAT(IF(seq % 3, 'u', 'U'), seq % 10) FROM seq_1_to_300",
)
SHARED = ("SET GLOBAL innodb_file_per_table = OFF", *PARTITIONED, "SET GLOBAL innodb_file_per_table = ON")
TRIGGER = "CREATE TRIGGER {} BEFORE INSERT ON t FOR EACH ROW SET NEW.n = 1"
COPY = "ALTER TABLE t MODIFY n BIGINT"
REVERSE = "ALTER TABLE t DROP INDEX k, ADD INDEX k (n DESC)"
BEFORE_COMMIT, AFTER_COMMIT = "fdatasync 7 of ddl_recovery.log", "pwrite64 8 of ddl_recovery.log"
CASES = {
    "child": (RELATED, COPY, "rename 1", "rename 2"),
    "parent": (RELATED, "ALTER TABLE parent MODIFY n BIGINT", "rename 1"),
    "copy": (PARTITIONED, COPY, "rename 2", "rename 6", "unlink 2"),
    "copy in the system tablespace": (SHARED, COPY, "rename 1", "rename 3"),
    "renamed copy of partitions": (PARTITIONED, f"{COPY}, RENAME TO ü", "rename 2", "unlink 2"),
    "index": (PARTITIONED, "ALTER TABLE t ADD INDEX (n)", BEFORE_COMMIT),
    "column": (PARTITIONED, "ALTER TABLE t ADD m INT", BEFORE_COMMIT),
    "collation": (COLLATED, "ALTER TABLE t MODIFY mail VARCHAR(9) COLLATE utf8mb4_bin", AFTER_COMMIT),
    "order of an index": (INDEXED, REVERSE, AFTER_COMMIT),
    "column and name": (
        PARTITIONED,
        "ALTER TABLE t ADD m INT, RENAME TO ü",
        AFTER_COMMIT,
        "rename 1",
        "rename 4",
    ),
    "rename": (PARTITIONED, "RENAME TABLE t TO ü", "rename 2", "rename 4"),
    "drop": (PARTITIONED, "DROP TABLE t", "unlink 2"),
}
"""Each case has its tables, its statement, and the calls before which a kill needs a correction."""


async def _prepare(node, schema, setup):
    session = await node.database.connect()
    for each in ("SET sql_log_bin = 0", *creation_of(schema), *setup):
        await session.query(each)
    await node.database.flush_engine_logs()
    return session


async def _kill_before(node, moment, work, *arguments):
    """Kill the server before a call, which is given as `Call` prints it, or at the end of the work."""
    name, number, *log = moment.split()
    call = Call(name=name, number=int(number), log=log[-1] if log else None)
    async with tracing(node.database.process_id, call) as trace, trio.open_nursery() as nursery:
        nursery.start_soon(work, *arguments)
        await until(lambda: trace.stopped_at() or not nursery.child_tasks, every=POLL_SECONDS)
        await node.database.kill()
        return trace.stopped_at()


def _access(node):
    return node.database.socket_path, ACCOUNT.user, ACCOUNT.password


def _state(node, schema):
    names = (path.name for path in (node.database.data_directory / schema).iterdir())
    # InnoDB removes its own intermediate files in the background.
    return read_state(_access(node), schema) | {
        "files": sorted(n for n in names if not n.startswith("#sql-ib"))
    }


async def _recover(node):
    """Recover as a node does, and return the tables that could not be rebuilt."""
    recovery = await node.crash()
    failed = await rebuild_chosen(node.database, recovery.tail.interrupted)
    await node.store.update(recovering=False)
    return failed


@pytest.mark.parametrize("case", CASES)
async def test_fact_16_killed_ddl_is_done_or_undone_and_leaves_no_file(case):
    setup, statement, *moments = CASES[case]
    schemas = (f"d{number}" for number in itertools.count())
    async with fresh_node() as node:
        await node.boot()
        async with await _prepare(node, "plain", setup) as session:
            before = _state(node, "plain")
            async with tracing(node.database.process_id) as trace:
                await session.query(statement)
                calls = [each for each in dict.fromkeys(map(str, trace.calls())) if CHAOS or each in moments]
        after, wrong = _state(node, "plain"), []
        assert set(moments) <= set(calls)
        for call, schema in zip(calls, schemas, strict=False):
            await _kill_before(node, call, run_until_killed, await _prepare(node, schema, setup), statement)
            assert not await _recover(node)
            if _state(node, schema) == before:
                run_statements(_access(node), ["SET sql_log_bin = 0", statement], schema)
            if (found := _state(node, schema)) != after:
                wrong.append(f"before {call}:{describe_difference(found, after)}")
        assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("moment", [BEFORE_COMMIT, "rename 2"])
async def test_rebuild_that_is_killed_runs_again_and_keeps_the_decision_about_the_statement(moment):
    async with running_rig(1) as rig:
        [member] = rig.members.values()
        await rig.on_leader(*creation_of("app"), *INDEXED)
        await rig.settled()
        before = read_state(_access(member), "app")
        session = await member.database.connect()
        await session.query("USE app")
        rebuilds = []

        async def rebuild(*arguments):
            rebuilds.append(member.records.current.taken)
            if len(rebuilds) == 1:
                assert await _kill_before(member, moment, rebuild_until_killed, *arguments)
            await alter_locally(*arguments)

        async def rebuild_until_killed(*arguments):
            with suppress(ConnectionLost):
                await alter_locally(*arguments)

        with patch.object(unfinished_ddl, "alter_locally", rebuild):
            assert await _kill_before(member, AFTER_COMMIT, run_until_killed, session, REVERSE)
            await rig.until(lambda: len(rebuilds) > 1)
            await rig.sound()
        assert rebuilds == [True, True]
        assert read_state(_access(member), "app") == before


@pytest.mark.parametrize(
    ("setup", "statement"),
    [
        ("CREATE VIEW v AS SELECT 1", "ALTER VIEW v AS SELECT 2"),
        (TRIGGER.format("one"), TRIGGER.format("two")),
        (TRIGGER.format("one"), TRIGGER.format("übel")),
    ],
    ids=["view", "trigger", "trigger beyond ASCII"],
)
async def test_fact_16_new_definition_stays_if_a_power_cut_has_emptied_the_copy_of_the_old(setup, statement):
    async with fresh_node() as node:
        await node.boot()
        session = await _prepare(node, "plain", [*RELATED, setup])
        async with session, tracing(node.database.process_id) as trace:
            await session.query(statement)
            calls = list(map(str, trace.calls()))
        after = _state(node, "plain")
        last_rename = max(place for place, call in enumerate(calls) if call.startswith("rename"))
        session = await _prepare(node, "cut", [*RELATED, setup])
        await _kill_before(node, calls[last_rename + 1], run_until_killed, session, statement)
        [copy] = node.database.data_directory.glob("cut/*-")
        copy.write_bytes(b"")
        await _recover(node)
        assert _state(node, "cut") == after


@pytest.mark.parametrize(
    ("setup", "used_by", "is_corrected"),
    [(RELATED, "", True), (RELATED, "10.6.20-MariaDB", False), ((SHARED[0], *RELATED), "", False)],
    ids=["recognised", "untried series", "system tablespace"],
)
async def test_ddl_log_stays_as_mariadb_wrote_it_unless_its_case_is_recognised(setup, used_by, is_corrected):
    async with fresh_node() as node:
        await node.boot()
        session = await _prepare(node, "app", setup)
        assert await _kill_before(node, "rename 1", run_until_killed, session, COPY)
        for mark in node.database.data_directory.glob("*_upgrade_info") if used_by else ():
            mark.write_text(used_by)
        ddl_log = node.database.data_directory / DDL_LOG
        written, executed, start = ddl_log.read_bytes(), [], node.database.start

        async def note_and_start(boot):
            executed.append(ddl_log.read_bytes())
            await start(boot)

        with patch.object(node.database, "start", note_and_start):
            await node.recover()
        assert (executed[0] != written) == is_corrected
        assert await node.database.value("SELECT COUNT(*) FROM app.t") == "9"


@pytest.mark.parametrize(
    ("version", "is_corrected"), [("11.8.9", True), ("11.4.9", False), ("12.3.3", False), ("", False)]
)
def test_server_of_an_untested_series_gets_no_corrections_of_tested_data(tmp_path, version, is_corrected):
    (tmp_path / "mariadb_upgrade_info").write_text("10.11.19-MariaDB")
    assert may_correct(tmp_path, version) == is_corrected


@pytest.mark.parametrize(
    "definition", ["", "ENGINE=MyISAM", "ENGINE=Aria", "PARTITION BY KEY (n) PARTITIONS 2"]
)
async def test_fact_16_drop_that_the_ddl_log_has_lost_is_finished_only_if_no_rows_are_left(definition):
    async with fresh_node() as node:
        await node.boot()
        schema = node.database.data_directory / "app"
        tables = [f"CREATE TABLE {name} (n INT) {definition}" for name in ("gone", "kept")]
        async with await _prepare(node, "app", tables) as session:
            frm = (schema / "gone.frm").read_bytes()
            await session.query("DROP TABLE gone")
        await until(lambda: not any(schema.glob("gone*")))
        replace_servers_file(schema / "gone.frm", frm)
        drop = InterruptedDdl(tables=(TableName("app", "gone"), TableName("app", "kept")), may_drop=True)
        await finish_ddl(node.database, [drop], node.boot)
        assert (await node.database.query("SHOW TABLES FROM app")).rows == [("kept",)]


@pytest.mark.parametrize(("schema", "is_doubted"), [("sys", False), ("app", True)])
async def test_boot_that_logs_a_replicas_own_drop_doubts_the_data_unless_it_was_upgrading(schema, is_doubted):
    async with fresh_node() as node:
        await node.boot()
        session = await node.database.connect()
        for each in ("SET sql_log_bin = 0", f"CREATE DATABASE IF NOT EXISTS {schema}", f"USE {schema}"):
            await session.query(each)
        for view in "ab":
            await session.query(f"CREATE VIEW {view} AS SELECT 1")
        async with tracing(node.database.process_id) as trace:
            await session.query("DROP VIEW a")
            call = next(each for each in trace.calls() if str(each) == "unlink 1")
        async with tracing(node.database.process_id, call) as trace, trio.open_nursery() as nursery:
            nursery.start_soon(run_until_killed, session, "DROP VIEW b")
            await until(trace.stopped_at, every=POLL_SECONDS)
            await node.database.kill()
        await node.crash()
        assert bool(node.store.current.tail.boot_group) == is_doubted
