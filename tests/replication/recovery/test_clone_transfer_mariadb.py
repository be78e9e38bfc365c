"""A clone between real servers meets broken connections, a lost donor, and a disk without room."""

import shutil

import pytest

from tests.support.replication.clones import (
    application_of,
    serving,
    still_boots,
)
from tests.support.single_server import fresh_node, scratch_node
from tests.support.waiting import until
from wolfscale.replication.recovery import backup_spool, clone_donor, clone_space
from wolfscale.replication.recovery.clone import CloneState, receive_clone
from wolfscale.replication.recovery.clone_frames import Frame
from wolfscale.replication.recovery.clone_inbox import Inbox
from wolfscale.replication.server_errors import CloneFailed

pytestmark = pytest.mark.mariadb


async def read_to_end(inbox: Inbox) -> None:
    async with inbox:
        while (await inbox.next())[0] is not Frame.END:
            pass


async def test_clone_over_a_stream_that_often_breaks_is_complete_and_compressed() -> None:
    async with serving() as source, scratch_node(source.node.log) as recipient:
        await source.primary.execute("INSERT INTO app.t SELECT seq, SHA2(seq, 512) FROM app.seq_1_to_10000")
        source.limit = 400_001
        state, stream = CloneState(), source.open()
        await receive_clone(recipient.database, recipient.store, stream, state, source.reconnect)
        sent = sum(stream.received for stream in source.streams)
        assert len(source.streams) > 3
        assert sent < state.received_bytes / 2
        assert state.total_bytes == pytest.approx(state.received_bytes, rel=0.5)
        await recipient.boot()
        assert await application_of(recipient) == await application_of(source.node)


async def test_recipient_that_stalls_under_the_backups_locks_does_not_block_writes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(clone_donor, "WINDOW_BYTES", 1)
    monkeypatch.setattr(backup_spool, "MEMORY_BYTES", 1)
    async with serving() as source:
        await source.primary.execute(
            "CREATE TABLE app.locked (v TEXT) ENGINE=MyISAM",
            "INSERT INTO app.locked SELECT REPEAT('x', 50000) FROM app.seq_1_to_100",
        )
        inbox, seen = Inbox(source.open()), b""
        await inbox.header()
        while b"app/locked.MYD" not in seen:
            seen = seen[-20:] + (await inbox.next())[1]
        await source.primary.execute("INSERT INTO app.locked VALUES ('')", "INSERT INTO app.t VALUES (1, '')")
        await read_to_end(inbox)
        assert isinstance(await source.outcomes.receive(), int)


async def test_throttled_clone_blocks_no_write_and_ends_when_the_donors_server_dies() -> None:
    async with serving() as source:
        inbox = Inbox(source.open(bytes_per_second=1))
        await inbox.header()
        await inbox.next()
        await source.primary.execute("INSERT INTO app.t VALUES (1, '')", "CREATE TABLE app.more (id INT)")
        await source.node.database.kill()
        with pytest.raises(CloneFailed, match="MariaDB stopped"):
            await read_to_end(inbox)


async def test_abandoned_clone_yields_to_the_next_and_cannot_be_resumed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with serving() as source:
        abandoned = Inbox(source.open(bytes_per_second=1))
        header = await abandoned.header()
        await abandoned.next()
        await until(source.backup_statements, every=0.005)
        await source.streams[0].aclose()
        await Inbox(source.open()).header()
        assert "a new clone" in await source.outcomes.receive()
        with pytest.raises(CloneFailed, match="has ended the clone"):
            await read_to_end(Inbox(await source.reconnect(header.id, 1)))
        await source.streams[1].aclose()
        monkeypatch.setattr(clone_donor, "RESUME_SECONDS", 0)
        assert "has not responded" in await source.outcomes.receive()


async def test_clone_without_room_starts_no_backup_and_leaves_the_old_data(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with serving() as source, fresh_node() as recipient:
        before = await source.backup_statements()
        monkeypatch.setattr(clone_space, "RESERVE_BYTES", shutil.disk_usage(recipient.directory).total)
        with pytest.raises(CloneFailed, match=r"no room for a clone: free \d+ MiB more"):
            await receive_clone(recipient.database, recipient.store, source.open(), CloneState())
        assert await source.outcomes.receive() == "the recipient ended the clone"
        assert await source.backup_statements() == before
        assert await still_boots(recipient)


async def test_donor_with_a_corrupt_page_names_the_table_and_shows_no_row() -> None:
    async with serving() as source:
        database, table = source.node.database, "app.`bücher-1`"
        await source.primary.execute(
            f"CREATE TABLE {table} (id INT PRIMARY KEY, word TEXT) PARTITION BY HASH (id) PARTITIONS 1"
        )
        await source.primary.execute(f"INSERT INTO {table} VALUES (1, 'confidential')")
        async with await database.connect() as connection:
            await connection.query("SET GLOBAL innodb_max_purge_lag_wait = 0")
            await connection.query(f"FLUSH TABLES {table} FOR EXPORT")
            [path] = database.data_directory.glob("app/b@*.ibd")
            with path.open("r+b") as file:
                file.seek(path.read_bytes().index(b"confidential") + 100)
                file.write(b"damage")
        inbox = Inbox(source.open())
        await inbox.header()
        with pytest.raises(CloneFailed, match=f"corrupt page in .*{path.name}") as failed:
            await read_to_end(inbox)
        assert "confidential" not in str(failed.value)
        assert source.corrupt == [("app", "bücher-1")]
