"""A backup of a real server has a consumer that stalls; the server never waits for it."""

import os
import select
import shutil
import signal
from contextlib import asynccontextmanager
from functools import partial
from itertools import count

import pytest
import trio

from tests.support.replication.clones import serving, set_up
from tests.support.single_server import fresh_node, scratch_node
from tests.support.waiting import until
from wolfscale.backup.take import take
from wolfscale.replication.recovery import backup_flow, backup_programs, backup_spool
from wolfscale.replication.recovery.backup_programs import RunningServer, beside, send_files
from wolfscale.replication.recovery.clone import CloneState, receive_clone
from wolfscale.replication.server_errors import CloneFailed

pytestmark = pytest.mark.mariadb

POLL_SECONDS = 0.005
"""A copy of so little data is soon over, and the tests must act while it runs."""
LOG_BYTES = 16 << 20
CHECKPOINT = "SET GLOBAL innodb_log_checkpoint_now = ON"
"""A backup that begins with much log to copy would read ahead, perhaps to its end."""


def running(node, program=None):
    database = node.database
    return RunningServer(
        socket_path=database.socket_path,
        account=database.account,
        data_directory=database.data_directory,
        owner=None if program else database.server.owner,
        program=program,
        record=node.store.path,
    )


@asynccontextmanager
async def leading():
    async with fresh_node() as node:
        await node.boot()
        async with node.primary(5) as primary:
            await set_up(primary)
            await node.database.query(CHECKPOINT)
            yield node, primary


async def status(node, name):
    return int((await node.database.query(f"SHOW GLOBAL STATUS LIKE '{name}'")).rows[0][1])


async def backup_locks(node):
    query = "SELECT lock_mode FROM information_schema.metadata_lock_info WHERE lock_type = 'Backup lock'"
    return [mode for (mode,) in (await node.database.query(query)).rows]


async def has_started(node):
    return "MDL_BACKUP_START" in await backup_locks(node)


async def has_copied(messages, lsn):
    return messages.copied_lsn >= lsn


async def stall(_piece):
    await trio.sleep_forever()


async def write_log(node, primary, size_bytes, after_each=trio.lowlevel.checkpoint):
    """Write this much redo log in steps of a megabyte or two, without making the data grow."""
    end = await status(node, "Innodb_lsn_current") + size_bytes
    for step in count():
        await primary.execute(
            f"REPLACE INTO app.t SELECT seq, REPEAT('{step % 10}', 7000) FROM app.seq_1_to_100"
        )
        await after_each()
        if await status(node, "Innodb_lsn_current") > end:
            return


def recorded(monkeypatch, name):
    """Return a list that receives each result of a name that a backup calls."""
    made, make = [], getattr(backup_programs, name)

    def record(*values, **named):
        made.append(make(*values, **named))
        return made[-1]

    monkeypatch.setattr(backup_programs, name, record)
    return made


async def test_stalled_clone_survives_more_writes_than_the_redo_log_holds(monkeypatch):
    messages = recorded(monkeypatch, "Messages")
    resumed, deliver = trio.Event(), backup_flow.Flow.deliver

    async def deliver_later(flow, send):
        await resumed.wait()
        await deliver(flow, send)

    monkeypatch.setattr(backup_flow.Flow, "deliver", deliver_later)
    async with serving() as source, scratch_node(source.node.log) as recipient:
        node, primary = source.node, source.primary
        await node.database.query(CHECKPOINT)

        async def is_copied():
            uncopied = await status(node, "Innodb_lsn_current") - messages[0].copied_lsn
            return uncopied < LOG_BYTES / 4 or messages[0].ended

        async with trio.open_nursery() as nursery:
            nursery.start_soon(
                receive_clone, recipient.database, recipient.store, source.open(), CloneState()
            )
            await until(partial(has_started, node), every=POLL_SECONDS)
            # The writer waits for the copy of the log, so that the speed of the machine does not matter.
            await write_log(node, primary, 2 * LOG_BYTES, partial(until, is_copied, every=POLL_SECONDS))
            resumed.set()
        await recipient.boot()
        rows = await recipient.database.query("SELECT COUNT(*), COUNT(DISTINCT v) FROM app.t")
        assert rows.rows == [("100", "1")]


async def test_stalled_backup_whose_redo_log_is_overwritten_ends_at_once(monkeypatch):
    children = recorded(monkeypatch, "spawn")
    async with leading() as (node, primary):

        async def overwrite():
            await until(partial(has_started, node), every=POLL_SECONDS)
            children[0].send_signal(signal.SIGSTOP)
            await write_log(node, primary, LOG_BYTES * 5 // 4)
            children[0].send_signal(signal.SIGCONT)

        with pytest.raises(CloneFailed, match="--innodb-log-file-size=1G"):
            async with beside(overwrite):
                await send_files(running(node), stall)


async def test_stalled_backup_reads_no_data_ahead_and_blocks_no_ddl_while_another_waits(monkeypatch):
    spools, messages = recorded(monkeypatch, "Spool"), recorded(monkeypatch, "Messages")
    async with leading() as (node, primary), beside(partial(send_files, running(node), stall)):
        await until(partial(has_started, node), every=POLL_SECONDS)
        async with beside(partial(send_files, running(node), stall)):
            for number in range(5):
                await primary.execute(f"ALTER TABLE app.t ADD c{number} INT, ALGORITHM=COPY")
                lsn = await status(node, "Innodb_lsn_current")
                await until(partial(has_copied, messages[0], lsn))
            assert len(messages) == 1
            assert await backup_locks(node) == ["MDL_BACKUP_START"]
            assert spools[0].size_bytes <= backup_flow.PIPE_BYTES


async def test_backup_without_room_for_its_locked_part_fails_and_releases_the_locks(monkeypatch):
    async with leading() as (node, primary):
        await primary.execute(
            "CREATE TABLE app.locked (v TEXT) ENGINE=MyISAM",
            "INSERT INTO app.locked SELECT REPEAT('x', 50000) FROM app.seq_1_to_200",
        )
        monkeypatch.setattr(backup_spool, "MEMORY_BYTES", 4 << 20)
        monkeypatch.setattr(backup_spool, "RESERVE_BYTES", shutil.disk_usage(node.directory).total)
        seen = b""

        async def send(piece):
            nonlocal seen
            seen = seen[-20:] + piece
            if b"app/locked.MYD" in seen:
                await trio.sleep_forever()

        with pytest.raises(CloneFailed, match="Make room there"):
            await send_files(running(node), send)
        await primary.execute("INSERT INTO app.locked VALUES ('')")


async def test_backup_into_a_full_pipe_can_be_cancelled_and_the_pipe_closed():
    async with leading() as (node, primary):
        await primary.execute("INSERT INTO app.t SELECT seq, HEX(RANDOM_BYTES(1000)) FROM app.seq_1_to_1000")
        read_end, write_end = os.pipe()
        async with trio.lowlevel.FdStream(read_end) as pipe:
            with os.fdopen(write_end, "wb") as file:

                async def is_full():
                    return not select.select([], [file], [], 0)[1]

                async with beside(partial(take, running(node), file, node="a", on_progress=lambda _: None)):
                    await until(is_full)

            async def is_unlocked():
                return not await backup_locks(node)

            await until(is_unlocked)
            assert b"".join([piece async for piece in pipe]).startswith(b"wolfscale-backup")


async def test_overrun_that_the_program_reports_itself_is_explained(tmp_path):
    script = tmp_path / "mariadb-backup"
    script.write_text("#!/bin/sh\necho '[00] Was only able to copy log from 25 to 29, not 31' >&2\nexit 1\n")
    script.chmod(0o755)
    async with fresh_node() as node:
        await node.boot()
        with pytest.raises(CloneFailed, match="--innodb-log-file-size=1G"):
            await send_files(running(node, tmp_path / "mariadbd"), stall)
