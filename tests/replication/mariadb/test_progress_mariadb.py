"""A primary that does not commit: dead, or kept waiting by a session that will end."""

import os
import shutil
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest
import trio

from tests.support.loop_disk import LoopDisk, why_unavailable
from tests.support.single_server import (
    TIMEOUT_SECONDS,
    Node,
    Primary,
    fresh_node,
    scratch,
)
from tests.support.waiting import until
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Connection
from wolfscale.mysql.proxy_protocol import build_local
from wolfscale.replication.capture.flow_control import FlowControl
from wolfscale.replication.mariadb import watchdog
from wolfscale.replication.mariadb.held_up import HeldUp
from wolfscale.replication.mariadb.watchdog import NoProgress, Progress

pytestmark = pytest.mark.mariadb

SECONDS = 1.0
"""A primary is judged after twice as long, and has half of it to respond to a query."""
TERM = 5
LARGE_ROW = "INSERT INTO app.t VALUES (REPEAT('x', 6000))"
"""The row fits into its table's file and the binlog cache, but not into the binlog's last block."""


@pytest.fixture
def disk() -> Iterator[LoopDisk]:
    place = scratch()
    try:
        if reason := why_unavailable(place):
            pytest.skip(reason)
        made = LoopDisk(place / "disk.img", place / "disk", size_mb=512)
        yield made
        made.remove()
    finally:
        shutil.rmtree(place)


@asynccontextmanager
async def watched_primary(
    directory: Path | None = None,
) -> AsyncIterator[tuple[Node, Primary, HeldUp, trio.Nursery]]:
    """A primary whose progress is watched; the nursery ends with `NoProgress` where it makes none."""
    async with fresh_node(directory) as node:
        await node.boot()
        async with node.primary(TERM) as primary, trio.open_nursery() as nursery:
            held_up = HeldUp()
            nursery.start_soon(_watchdog(node, primary, held_up).run)
            yield node, primary, held_up, nursery
            nursery.cancel_scope.cancel()


async def test_primary_whose_writers_wait_for_a_lock_is_let_be_and_the_holder_is_named() -> None:
    async with watched_primary() as (node, primary, held_up, _):
        await primary.execute(
            "CREATE DATABASE app", "CREATE TABLE app.t (id INT)", "INSERT INTO app.t VALUES (1)"
        )
        for statements in (
            ["FLUSH TABLES WITH READ LOCK"],
            [f"BACKUP STAGE {stage}" for stage in ("START", "FLUSH", "BLOCK_DDL", "BLOCK_COMMIT")],
            ["LOCK TABLES wolfscale.term READ"],
            ["BEGIN", "SELECT * FROM wolfscale.term FOR UPDATE"],
        ):
            async with await primary.client() as holder:
                for statement in statements:
                    await holder.query(statement)
                assert await _held_up_by(held_up) == holder.connection_id, statements
                before = primary.capture.captured
                # Longer than a primary has that makes no progress.
                await trio.sleep(1.5 * SECONDS)
                assert primary.capture.captured == before
            await until(lambda: held_up.notice() is None)
            await primary.execute("INSERT INTO app.t VALUES (2)")
        assert node.database.process_id


async def test_statement_that_a_backup_waits_for_is_named_as_what_keeps_writers_waiting() -> None:
    async with watched_primary() as (node, primary, held_up, nursery):
        await primary.execute(
            "CREATE DATABASE app", "CREATE TABLE app.t (id INT)", "INSERT INTO app.t VALUES (1)"
        )
        async with await primary.client() as busy, await primary.client() as backup:
            nursery.start_soon(_run, busy, "UPDATE app.t SET id = id + SLEEP(600)")
            await until(lambda: _state(node, busy, "User sleep"))
            nursery.start_soon(_run, backup, "FLUSH TABLES WITH READ LOCK")
            assert await _held_up_by(held_up) == busy.connection_id
            await node.database.sessions.kill(busy.connection_id)
            assert await _held_up_by(held_up, other_than=busy) == backup.connection_id
        await until(lambda: held_up.notice() is None)


async def test_statement_about_many_accounts_keeps_writers_waiting_and_is_no_failure() -> None:
    async with watched_primary() as (_, primary, held_up, nursery), await primary.client() as busy:
        # It has the lock under which every statement looks up privileges, for longer than the test lasts.
        accounts = ", ".join(f"employee_{number}" for number in range(20_000))
        nursery.start_soon(_run, busy, f"CREATE USER {accounts}")
        assert await _held_up_by(held_up) == busy.connection_id
        await trio.sleep(1.5 * SECONDS)


@pytest.mark.parametrize("locked", [False, True], ids=["free", "locked"])
async def test_primary_that_does_not_respond_makes_no_progress_whatever_locks_there_are(locked: bool) -> None:
    with pytest.raises(BaseExceptionGroup) as raised:
        await _stop_watched_primary(locked=locked)
    assert raised.value.split(NoProgress)[1] is None


async def test_silent_primary_is_spared_marker_rows_only_while_no_session_runs_anything(monkeypatch) -> None:
    monkeypatch.setattr(watchdog, "POLLS_PER_MARKER", 2)
    async with watched_primary() as (node, primary, _, nursery), await _stranger(node, primary) as client:
        sessions, responses = node.database.sessions, []
        are_idle = sessions.are_idle

        async def noting() -> bool:
            responses.append((await are_idle(), primary.capture.captured))
            return responses[-1][0]

        monkeypatch.setattr(sessions, "are_idle", noting)
        await until(lambda: sum(idle for idle, _ in responses) >= 2)
        # Of two looks, one has written a row.
        assert responses[-1][1].sequence - responses[-2][1].sequence == 1
        nursery.start_soon(_run, client, "SELECT SLEEP(600)")
        await until(lambda: not any(idle for idle, _ in responses[-2:]))
        assert responses[-1][1].sequence - responses[-2][1].sequence == 2


@pytest.mark.faults
async def test_lock_of_a_backup_does_not_hide_a_disk_that_takes_no_writes(
    monkeypatch: pytest.MonkeyPatch, disk: LoopDisk
) -> None:
    monkeypatch.setattr(watchdog, "DISK_SECONDS", SECONDS)
    with pytest.raises(BaseExceptionGroup) as raised:
        await _freeze_under_backup(disk)
    assert raised.value.split(NoProgress)[1] is None


@pytest.mark.faults
@pytest.mark.parametrize(
    ("write", "statement"),
    [
        (LARGE_ROW, "CREATE USER late"),
        (LARGE_ROW, "FLUSH TABLES WITH READ LOCK"),
        (
            f"CREATE USER {', '.join(f'employee_{number}' for number in range(500))}",
            "GRANT USAGE ON *.* TO late",
        ),
    ],
    ids=["account statement behind the binlog", "backup behind the binlog", "grant table"],
)
async def test_lock_does_not_hide_a_write_that_waits_for_disk_space(write, statement, disk) -> None:
    async with fresh_node(disk.mount_point) as node:
        await node.boot()
        async with (
            node.primary(TERM) as primary,
            await primary.client() as writer,
            await primary.client() as holder,
            trio.open_nursery() as nursery,
        ):
            await primary.execute("CREATE DATABASE app", "CREATE TABLE app.t (noise BLOB)")
            await node.database.write_marker(TERM, "node-1")
            disk.fill()
            nursery.start_soon(_run, writer, write)
            await until(lambda: _state(node, writer, "Waiting for someone to free space"))
            disk.make_room()
            nursery.start_soon(_run, holder, statement)
            await until(lambda: _runs(node, statement))
            held_up = HeldUp()
            with pytest.raises(BaseExceptionGroup) as raised:
                await _watch_until_held_up(_watchdog(node, primary, held_up), held_up)
            assert raised.value.split(NoProgress)[1] is None
            nursery.cancel_scope.cancel()


@pytest.mark.parametrize("statement", ["CREATE DATABASE app", "CREATE USER app"])
async def test_slow_sync_after_ddl_has_as_long_as_a_probe_of_the_disk(statement, monkeypatch) -> None:
    monkeypatch.setattr(watchdog, "DISK_SECONDS", 5 * SECONDS)
    async with fresh_node() as node, trio.open_nursery() as nursery:
        await node.boot()
        primary = Primary(node, TERM, nursery)
        await primary.promote(
            FlowControl(lambda: 0, lambda: None, now=0, sequence=0), sync=trio.sleep_forever
        )
        async with await primary.client() as client:
            nursery.start_soon(_run, client, statement)
            began, held_up = await until(lambda: primary.capture.sync_began), HeldUp()
            # An account statement keeps its lock while it waits for the sync, and must not be blamed.
            with pytest.raises(BaseExceptionGroup) as raised:
                await _watch_until_held_up(_watchdog(node, primary, held_up), held_up)
            assert raised.value.split(NoProgress)[1] is None
            assert trio.current_time() >= began + watchdog.DISK_SECONDS
            nursery.cancel_scope.cancel()


def _watchdog(node: Node, primary: Primary, held_up: HeldUp) -> Progress:
    return Progress(
        node.database, primary.capture, term=TERM, node="node-1", seconds=SECONDS, held_up=held_up
    )


async def _watch_until_held_up(watch: Progress, held_up: HeldUp) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch.run)
        await until(lambda: held_up.lasts)
        nursery.cancel_scope.cancel()


async def _stranger(node: Node, primary: Primary) -> Connection:
    await primary.execute("CREATE USER app@localhost")
    path, header = node.database.socket_path, build_local()
    return await Connection.connect(user="app", password="", socket_path=path, proxy_header=header)


async def _freeze_under_backup(disk: LoopDisk) -> None:
    async with (
        watched_primary(disk.mount_point) as (_, primary, held_up, _),
        await primary.client() as client,
    ):
        await client.query("FLUSH TABLES WITH READ LOCK")
        await _held_up_by(held_up)
        with disk.frozen():
            await trio.sleep(TIMEOUT_SECONDS)


async def _stop_watched_primary(*, locked: bool) -> None:
    async with watched_primary() as (node, primary, held_up, _), await primary.client() as client:
        if locked:
            await client.query("FLUSH TABLES WITH READ LOCK")
            await _held_up_by(held_up)
        os.kill(node.database.process_id, signal.SIGSTOP)
        await trio.sleep(TIMEOUT_SECONDS)


async def _held_up_by(held_up: HeldUp, other_than: Connection | None = None) -> int:
    past = other_than.connection_id if other_than is not None else 0

    def named() -> bool:
        notice = held_up.notice()
        return notice is not None and notice.connection_id not in {0, past}

    await until(named)
    notice = held_up.notice()
    assert notice is not None
    return notice.connection_id


async def _state(node: Node, connection: Connection, state: str) -> bool:
    rows = (await node.database.query("SHOW PROCESSLIST")).mappings()
    return any(row["Id"] == str(connection.connection_id) and row["State"] == state for row in rows)


async def _runs(node: Node, statement: str) -> bool:
    rows = (await node.database.query("SHOW PROCESSLIST")).mappings()
    return any(row["Info"] == statement for row in rows)


async def _run(connection: Connection, statement: str) -> None:
    with suppress(WolfScaleError):
        await connection.query(statement)
