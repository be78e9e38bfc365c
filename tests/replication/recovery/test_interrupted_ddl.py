"""A recovery leaves a statement done or undone, also where MariaDB's own would damage its table."""

import itertools

import pytest
import trio

from tests.faults.crash_oracle import describe_difference, read_state
from tests.faults.crash_tracer import POLL_SECONDS, tracing
from tests.support.seeds import CHAOS
from tests.support.single_server import ACCOUNT, fresh_node, run_until_killed
from tests.support.waiting import until
from wolfscale.demo.servers import run_statements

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
CASES = {
    "child": (RELATED, "ALTER TABLE t MODIFY n BIGINT", "rename 1", "rename 2"),
    "parent": (RELATED, "ALTER TABLE parent MODIFY n BIGINT", "rename 1"),
    "renamed copy": (RELATED, "ALTER TABLE t MODIFY n BIGINT, RENAME TO u", "rename 1"),
    "copy": (PARTITIONED, "ALTER TABLE t MODIFY n BIGINT", "rename 2", "rename 6"),
    "index": (PARTITIONED, "ALTER TABLE t ADD INDEX (n)", "fdatasync 7 of ddl_recovery.log"),
    "column": (PARTITIONED, "ALTER TABLE t ADD m INT", "fdatasync 7 of ddl_recovery.log"),
    "rename": (PARTITIONED, "RENAME TABLE t TO u", "rename 2"),
    "drop": (PARTITIONED, "DROP TABLE t", "unlink 2"),
}
"""Each case has its tables, its statement, and the calls before which a kill needs a correction."""


@pytest.mark.parametrize("case", CASES)
async def test_fact_16_killed_ddl_is_done_or_undone_and_leaves_no_file(case):
    setup, statement, *moments = CASES[case]
    schemas = (f"d{number}" for number in itertools.count())
    async with fresh_node() as node:
        await node.boot()
        access = node.database.socket_path, ACCOUNT.user, ACCOUNT.password

        async def prepare(schema):
            session = await node.database.connect()
            for each in ("SET sql_log_bin = 0", f"CREATE DATABASE {schema}", f"USE {schema}", *setup):
                await session.query(each)
            await node.database.flush_engine_logs()
            return session

        def state_of(schema):
            state = read_state(access, schema)
            names = (path.name for path in (node.database.data_directory / schema).iterdir())
            # InnoDB removes its own intermediate files in the background.
            return state | {"files": sorted(name for name in names if not name.startswith("#sql-ib"))}

        async with await prepare("plain") as session:
            before = state_of("plain")
            async with tracing(node.database.process_id) as trace:
                await session.query(statement)
                calls = [each for each in dict.fromkeys(trace.calls()) if CHAOS or str(each) in moments]
        after, wrong = state_of("plain"), []
        assert set(moments) <= set(map(str, calls))
        for call, schema in zip(calls, schemas, strict=False):
            session = await prepare(schema)
            async with tracing(node.database.process_id, call) as trace, trio.open_nursery() as nursery:
                nursery.start_soon(run_until_killed, session, statement)
                await until(lambda: trace.stopped_at() or not nursery.child_tasks, every=POLL_SECONDS)
                await node.database.kill()
            await node.crash()
            if state_of(schema) == before:
                run_statements(access, ["SET sql_log_bin = 0", statement], schema)
            if (found := state_of(schema)) != after:
                wrong.append(f"before {call}:{describe_difference(found, after)}")
            await node.store.update(recovering=False)
        assert not wrong, "\n".join(wrong)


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
