"""Checkpointing: what is recorded was read a round earlier, and marks are on the disk when they must be."""

import errno
import os
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
import trio
import trio.testing

from tests.support.waiting import until
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.errors import WritebackLost
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.recovery import checkpointer as checkpointer_module
from wolfscale.replication.recovery.checkpointer import Checkpointer, primary_position, replica_position
from wolfscale.replication.recovery.durable_ddl_marker import DurableDdlMarker
from wolfscale.replication.recovery.node_record import CheckpointedPosition, RecordStore, UncheckpointedMark


class FakeDatabase:
    """Reports positions and notes what is asked of it, in order."""

    def __init__(self) -> None:
        self.data_directory = Path("/nowhere")
        self.calls: list[str] = []
        self.applied = 0
        self.binlog_server_lock = SimpleNamespace(held=lambda **_: nullcontext())
        self.engine = BinlogPosition(file="binlog-000001.000001", offset=0)
        self.on_sync: Callable[[], None] = lambda: None
        self.replica = SimpleNamespace(wait_applied=self._wait_applied)

    async def _wait_applied(self, sequence: int) -> None:
        await until(lambda: self.applied >= sequence, every=0.001)

    async def position(self) -> Gtid | None:
        await trio.lowlevel.checkpoint()
        return Gtid(domain=0, server_id=7, sequence=self.applied) if self.applied else None

    async def includes(self, _sequence: int, end: BinlogPosition) -> bool:
        await trio.lowlevel.checkpoint()
        return (self.engine.file, self.engine.offset) >= (end.file, end.offset)

    async def flush_engine_logs(self) -> None:
        self.calls.append("flush")

    async def purge_binlogs(self, before: BinlogPosition) -> None:
        self.calls.append(f"purge {before.file}")

    async def sync(self, path: Path) -> None:
        await trio.sleep(0.01)
        assert path == self.data_directory
        self.calls.append("sync")
        self.on_sync()


@pytest.fixture
def database(monkeypatch: pytest.MonkeyPatch) -> FakeDatabase:
    fake = FakeDatabase()
    monkeypatch.setattr(checkpointer_module, "sync_file_system", fake.sync)
    return fake


def _replica(fake: FakeDatabase, store: RecordStore) -> tuple[Checkpointer, DurableDdlMarker]:
    real = cast("Database", fake)
    ddl_marker = DurableDdlMarker(store)
    return Checkpointer(
        real, store, ddl_marker, replica_position(real, lambda sequence: sequence * 10)
    ), ddl_marker


def _at(sequence: int, offset: int | None = None, file: str = "binlog-000001.000001") -> CheckpointedPosition:
    binlog = None if offset is None else BinlogPosition(file=file, offset=offset)
    return CheckpointedPosition(gtid=f"0-7-{sequence}", index=sequence * 10, binlog=binlog)


def running_statements(ddl_marker: DurableDdlMarker) -> int:
    return sum(statement.running for statement in ddl_marker._statements)


async def test_checkpointer_records_the_position_of_the_round_before(
    database: FakeDatabase, tmp_path: Path
) -> None:
    store = RecordStore.open(tmp_path / "record")
    checkpointer, _ = _replica(database, store)
    seen = []
    for sequence in range(1, 5):
        database.applied = sequence
        await checkpointer.checkpoint()
        seen.append(store.current.settled)
    assert seen == [CheckpointedPosition(), _at(1), _at(2), _at(3)]


async def test_checkpointer_of_an_idle_server_leaves_the_disk_alone(
    database: FakeDatabase, tmp_path: Path
) -> None:
    store = RecordStore.open(tmp_path / "record")
    checkpointer, _ = _replica(database, store)
    database.applied = 4
    for _ in range(3):
        await checkpointer.checkpoint()
    assert store.current.settled == _at(4)
    calls = len(database.calls)
    for _ in range(100):
        await checkpointer.checkpoint()
    assert len(database.calls) == calls


async def test_checkpoint_now_waits_for_the_group_and_flushes_before_it_syncs(
    database: FakeDatabase, tmp_path: Path
) -> None:
    store = RecordStore.open(tmp_path / "record")
    checkpointer, _ = _replica(database, store)
    database.applied = 4
    async with trio.open_nursery() as nursery:
        nursery.start_soon(checkpointer.checkpoint_now, 5)
        await trio.testing.wait_all_tasks_blocked()
        assert database.calls == []
        database.applied = 5
    assert database.calls == ["flush", "sync"]
    assert store.current.settled == _at(5)


async def test_replica_marks_a_group_that_is_non_transactional_until_it_is_checkpointed(
    database: FakeDatabase, tmp_path: Path
) -> None:
    store = RecordStore.open(tmp_path / "record")
    checkpointer, _ = _replica(database, store)
    gtid = Gtid(domain=0, server_id=7, sequence=5)
    await checkpointer.before_non_transactional(gtid, 50)
    assert RecordStore.open(tmp_path / "record").current.unsettled == UncheckpointedMark(
        gtid="0-7-5", index=50
    )
    marked = []
    database.on_sync = lambda: marked.append(store.current.unsettled)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(checkpointer.after_non_transactional, gtid, 50)
        database.applied = 5
    assert marked == [UncheckpointedMark(gtid="0-7-5", index=50)]
    assert store.current.unsettled is None
    assert store.current.settled == _at(5)


async def test_primary_checkpoints_what_it_was_given_last_as_a_replica(
    database: FakeDatabase, tmp_path: Path
) -> None:
    store = RecordStore.open(tmp_path / "record")
    replica, ddl_marker = _replica(database, store)
    await replica.before_non_transactional(Gtid(domain=0, server_id=7, sequence=3), 30)
    # It is promoted as soon as that is applied.
    real = cast("Database", database)
    primary = Checkpointer(real, store, ddl_marker, primary_position(database, lambda: _at(4, 400)))
    await primary.checkpoint()
    assert store.current.unsettled is not None
    database.engine = BinlogPosition(file="binlog-000001.000001", offset=400)
    await primary.checkpoint()
    await primary.checkpoint()
    assert RecordStore.open(tmp_path / "record").current.unsettled is None


async def test_primary_position_is_acknowledged_and_in_the_engine(database: FakeDatabase) -> None:
    acknowledged: CheckpointedPosition | None = None
    read = primary_position(database, lambda: acknowledged)
    assert await read() is None
    acknowledged = _at(3, 300)
    assert await read() is None
    database.engine = BinlogPosition(file="binlog-000001.000001", offset=300)
    assert await read() == _at(3, 300)
    acknowledged = _at(4, 400)
    assert await read() == _at(3, 300)
    database.engine = BinlogPosition(file="binlog-000001.000010", offset=4)
    assert await read() == _at(4, 400)


async def test_checkpointer_of_a_primary_purges_binlogs_before_the_checkpointed_one(
    database: FakeDatabase, tmp_path: Path
) -> None:
    store = RecordStore.open(tmp_path / "record")
    acknowledged = _at(3, 300)
    real = cast("Database", database)
    checkpointer = Checkpointer(
        real, store, DurableDdlMarker(store), primary_position(database, lambda: acknowledged)
    )
    database.engine = BinlogPosition(file="binlog-000001.000002", offset=900)
    await checkpointer.checkpoint_now(3)
    acknowledged = _at(4, 400)
    await checkpointer.checkpoint_now(4)
    acknowledged = _at(5, 500, "binlog-000001.000002")
    await checkpointer.checkpoint_now(5)
    purges = [call for call in database.calls if call.startswith("purge")]
    assert purges == ["purge binlog-000001.000001", "purge binlog-000001.000002"]


async def test_ddl_marker_is_on_the_disk_when_begin_returns(tmp_path: Path) -> None:
    store = RecordStore.open(tmp_path / "record")
    ddl_marker = DurableDdlMarker(store)
    await ddl_marker.begin("DDL")
    assert RecordStore.open(tmp_path / "record").current.intent == "DDL"
    assert running_statements(ddl_marker) == 1


async def test_ddl_marker_is_lifted_only_by_a_round_that_began_after_the_last_end(
    database: FakeDatabase, tmp_path: Path
) -> None:
    store = RecordStore.open(tmp_path / "record")
    checkpointer, ddl_marker = _replica(database, store)
    database.applied = 1
    await ddl_marker.begin("DDL")
    database.on_sync = ddl_marker.end  # while a round is under way
    await checkpointer.checkpoint_now(1)
    database.on_sync = lambda: None
    assert store.current.intent == "DDL"
    await checkpointer.checkpoint_now(1)
    assert store.current.intent == ""


async def test_marked_statement_that_begins_during_a_round_keeps_the_mark(
    database: FakeDatabase, tmp_path: Path
) -> None:
    store = RecordStore.open(tmp_path / "record")
    checkpointer, ddl_marker = _replica(database, store)
    database.applied = 1
    await ddl_marker.begin("DDL")
    ddl_marker.end()
    async with trio.open_nursery() as nursery:
        database.on_sync = lambda: nursery.start_soon(ddl_marker.begin, "another")
        await checkpointer.checkpoint_now(1)
    assert RecordStore.open(tmp_path / "record").current.intent != ""
    assert running_statements(ddl_marker) == 1


async def test_marked_statement_that_begins_while_the_mark_is_lifted_sets_it_again(tmp_path: Path) -> None:
    store = RecordStore.open(tmp_path / "record")
    ddl_marker = DurableDdlMarker(store)
    for _ in range(20):
        await ddl_marker.begin("first")
        ddl_marker.end()
        ticket = ddl_marker.liftable()
        assert ticket is not None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ddl_marker.lift, ticket)
            nursery.start_soon(ddl_marker.begin, "second")
        assert RecordStore.open(tmp_path / "record").current.intent != ""
        ddl_marker.end()
        ticket = ddl_marker.liftable()
        assert ticket is not None
        await ddl_marker.lift(ticket)
        assert RecordStore.open(tmp_path / "record").current.intent == ""


async def test_marked_statement_whose_mark_cannot_be_written_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ddl_marker = DurableDdlMarker(RecordStore.open(tmp_path / "record"))

    def fail(*_: object) -> None:
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr("os.fdatasync", fail)
        with pytest.raises(OSError, match="No space"):
            await ddl_marker.begin("DDL")
    assert running_statements(ddl_marker) == 0


async def test_cancelled_marked_statement_counts_for_nothing(tmp_path: Path) -> None:
    ddl_marker = DurableDdlMarker(RecordStore.open(tmp_path / "record"))
    with trio.CancelScope() as scope:
        scope.cancel()
        await ddl_marker.begin("DDL")
    assert running_statements(ddl_marker) == 0


async def test_checkpointer_never_vouches_for_anything_after_a_sync_that_failed(
    database: FakeDatabase, tmp_path: Path
) -> None:
    store = RecordStore.open(tmp_path / "record")
    checkpointer, _ = _replica(database, store)
    database.applied = 1
    await checkpointer.checkpoint()

    def fail() -> None:
        database.on_sync = lambda: None
        raise OSError(errno.EIO, "Input/output error")

    database.on_sync = fail
    database.applied = 2
    for _ in range(3):
        with pytest.raises(WritebackLost, match="check the disk"):
            await checkpointer.checkpoint()
    with pytest.raises(WritebackLost):
        await checkpointer.after_non_transactional(Gtid(domain=0, server_id=7, sequence=2), 20)
    assert store.current.settled == CheckpointedPosition()


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EMFILE], ids=errno.errorcode.get)
async def test_checkpointer_goes_on_after_what_loses_nothing(
    database: FakeDatabase, tmp_path: Path, number: int
) -> None:
    store = RecordStore.open(tmp_path / "record")
    checkpointer, _ = _replica(database, store)

    def fail() -> None:
        database.on_sync = lambda: None
        raise OSError(number, os.strerror(number))

    database.on_sync = fail
    database.applied = 1
    with pytest.raises(OSError, match=os.strerror(number)):
        await checkpointer.checkpoint()
    database.applied = 2
    await checkpointer.checkpoint()
    await checkpointer.checkpoint()
    assert store.current.settled == _at(2)
