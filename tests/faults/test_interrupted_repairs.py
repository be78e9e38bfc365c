"""A repair that is interrupted begins again, and one that cannot succeed ends in a clone."""

import os
import random

import pytest
import trio

from tests.faults.fault_comparing import repair, unlogged
from tests.faults.fault_rig import running_rig
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.comparison.remote import RemoteReader
from wolfscale.replication.errors import BeyondRepair
from wolfscale.replication.mariadb.replica import replica_errors
from wolfscale.replication.repair import doubtful_apply
from wolfscale.replication.repair.patch import Patch

pytestmark = pytest.mark.faults


async def _break_follower(rig, damage, statement, engine="InnoDB"):
    await rig.on_leader(f"CREATE TABLE demo.t (id INT PRIMARY KEY, a INT) ENGINE={engine} SELECT 1 id, 1 a")
    await rig.level()
    follower = rig.members[2]
    await follower.database.query(f"SET STATEMENT sql_log_bin = 0 FOR {damage}")
    await rig.on_leader(statement)
    return follower


async def test_member_killed_while_it_replaces_a_table_repairs_it_at_its_next_start(monkeypatch):
    reached = trio.Event()

    async def half(patch):
        await patch.database.query("SET STATEMENT sql_log_bin = 0 FOR DROP TABLE demo.t")
        reached.set()
        await trio.sleep_forever()

    async with running_rig() as rig:
        with monkeypatch.context() as patched:
            patched.setattr(Patch, "run", half)
            follower = await _break_follower(
                rig, "INSERT INTO demo.t VALUES (8, 8), (9, 9)", "INSERT INTO demo.t VALUES (9, 0)"
            )
            await rig.until(reached.is_set)
            assert not follower.lifecycle.serving
            assert follower.lifecycle.is_in_doubt()
            follower.kill()
            await follower.wait_dead()
        await rig.on_leader("INSERT INTO demo.t VALUES (2, 2)", "RENAME TABLE demo.t TO demo.renamed")
        follower.start()
        await rig.sound()
        assert await rig.differences() == []
        assert follower.lifecycle.statistics.clones == 0


async def test_data_beyond_repair_is_cloned(monkeypatch):
    async def fail(_):
        raise BeyondRepair("it stays different")

    monkeypatch.setattr(Patch, "run", fail)
    async with running_rig() as rig:
        follower = await _break_follower(
            rig, "INSERT INTO demo.t VALUES (8, 8), (9, 9)", "INSERT INTO demo.t VALUES (9, 0)"
        )
        await rig.sound()
        assert await rig.differences() == []
        assert follower.lifecycle.statistics.clones == 1


async def test_patch_that_keeps_failing_beside_ddl_ends_in_a_clone(monkeypatch):
    async def fail(_):
        await rig.on_leader("ALTER TABLE demo.t COMMENT 'migrated'")
        raise ServerError(1050, "42S01", "Table 't' already exists")

    monkeypatch.setattr(Patch, "run", fail)
    async with running_rig() as rig:
        follower = await _break_follower(
            rig, "INSERT INTO demo.t VALUES (8, 8), (9, 9)", "INSERT INTO demo.t VALUES (9, 0)"
        )
        await rig.sound()
        assert await rig.differences() == []
        assert follower.lifecycle.statistics.clones == 1


@pytest.mark.parametrize("engine", ["InnoDB", "Aria", "MyISAM"])
async def test_table_that_only_its_engine_knows_is_repaired(engine):
    """A kill leaves such a table when ALTER or RENAME has renamed it in the engine, but not its .frm yet."""
    async with running_rig() as rig:
        await rig.on_leader(f"CREATE TABLE demo.t (id INT PRIMARY KEY, a INT) ENGINE={engine} SELECT 1 id")
        await rig.level()
        follower = rig.members[2]
        (follower.database.data_directory / "demo" / "t.frm").unlink()
        await follower.database.query("FLUSH LOCAL TABLES")
        await rig.on_leader("INSERT INTO demo.t VALUES (2, 2)")
        await rig.sound()
        assert await rig.differences() == []
        assert follower.lifecycle.statistics.clones == 0


@pytest.mark.parametrize(
    ("engine", "damage"),
    [("InnoDB", "ALTER TABLE t MODIFY a BIGINT"), ("InnoDB", "DROP TABLE t"), ("Aria", "DROP TABLE t")],
)
async def test_table_that_takes_no_write_is_repaired_beside_more_writes_than_can_be_skipped(
    monkeypatch, engine, damage
):
    chance, newest, batches, compared, add = random.Random(damage), RemoteReader.newest, [], set(), Patch.add

    def transaction(partner):
        tables = chance.choice([["t"], ["t", partner], [partner], ["other"]])
        inserts = [f"INSERT INTO demo.{table} (a) VALUES ({chance.randrange(999)})" for table in tables]
        return ["BEGIN", *inserts, "COMMIT"]

    async def newest_after_writes(reader):
        if len(batches) < 2:  # later the leader may have locked the table
            old, new = f"partner{len(batches)}", f"partner{len(batches) + 1}"
            before, after = ([sql for _ in range(100) for sql in transaction(name)] for name in (old, new))
            batches.append([*before, f"RENAME TABLE demo.{old} TO demo.{new}", *after])
            await rig.on_leader(*batches[-1])
        return await newest(reader)

    async def noting_add(patch, name, *rest, **more):
        compared.add(name.name)
        await add(patch, name, *rest, **more)

    async with running_rig(members=2) as rig:
        follower, columns = rig.members[2], "(id INT AUTO_INCREMENT PRIMARY KEY, a INT)"
        await rig.on_leader(
            f"CREATE TABLE demo.t {columns} ENGINE={engine}",
            *(f"CREATE TABLE demo.{name} {columns}" for name in ("partner0", "other")),
        )
        await rig.level()
        await unlogged(follower, damage)
        monkeypatch.setattr(doubtful_apply, "MAX_SKIPPED", 50)
        monkeypatch.setattr(RemoteReader, "newest", newest_after_writes)
        monkeypatch.setattr(Patch, "add", noting_add)
        assert (await repair(rig, follower, "t")).error == ""
        assert await rig.differences() == []
        assert compared & {"t", "other"} == {"t"}
        assert follower.lifecycle.statistics.clones == 0


async def test_error_that_repeats_is_reported_and_then_repaired(monkeypatch):
    monkeypatch.setattr(replica_errors, "RETRY_SECONDS", 0.1)
    monkeypatch.setattr(replica_errors, "MAX_RETRIES", 2)
    async with running_rig(members=2) as rig:
        follower = await _break_follower(
            rig,
            "CREATE OR REPLACE TABLE demo.t (id INT, a INT) ENGINE=MEMORY MAX_ROWS=10",
            "INSERT INTO demo.t SELECT seq, seq FROM demo.seq_2_to_20000",
            "MEMORY",
        )
        await rig.until(lambda: follower.lifecycle.notice().apply_retries > 0)
        await rig.sound()
        assert await rig.differences() == []
        assert (follower.lifecycle.statistics.clones, follower.lifecycle.notice().apply_retries) == (0, 0)


@pytest.mark.parametrize("evidence", ["crash", "majority"])
async def test_torn_myisam_table_takes_the_log_and_is_repaired(monkeypatch, evidence):
    """MariaDB repairs the file by itself, so a table that was checkpointed only seems to lack rows."""
    monkeypatch.setattr(doubtful_apply, "MAX_SKIPPED", 0)
    async with running_rig(members=2 if evidence == "crash" else 3) as rig:
        follower = rig.members[2]
        await rig.on_leader("CREATE TABLE demo.t (seq INT, hash TEXT, KEY (seq)) ENGINE=MyISAM")
        await rig.level()
        await rig.settled(follower)
        if evidence == "crash":
            follower.hook(before_checkpoint=lambda _: trio.Event().wait())
        await rig.on_leader("INSERT INTO demo.t SELECT seq, MD5(seq) FROM demo.seq_1_to_999")
        await rig.level()
        if evidence == "majority":
            await rig.settled(follower)
        follower.hook()
        follower.kill()
        await follower.wait_dead()
        os.truncate(follower.database.data_directory / "demo" / "t.MYD", 10_001)
        await rig.on_leader("DELETE FROM demo.t WHERE seq = 900", "INSERT INTO demo.t VALUES (0, '')")
        follower.start()
        await rig.sound()
        assert await rig.differences() == []
        assert follower.lifecycle.statistics.clones == 0
