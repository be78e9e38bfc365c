"""Clones between real servers: from a primary under writers and DDL, from a replica, and interrupted."""

import os
import resource
import socket
from dataclasses import replace

import pytest
import trio

from tests.support.mariadb import give_to_server_user
from tests.support.replication.clones import (
    application_of,
    clone,
    replicating,
    serve_clone,
    set_up,
    socket_stream,
    still_boots,
)
from tests.support.seeds import CHAOS
from tests.support.single_server import MemoryLog, Node, Primary, fresh_node, scratch_node
from tests.support.waiting import until
from wolfscale.mysql.binlog.gtid import parse_gtid
from wolfscale.node import Credentials
from wolfscale.node.peers.tls import HOSTNAME
from wolfscale.replication.recovery import boot as recovery
from wolfscale.replication.recovery import clone as clone_module
from wolfscale.replication.recovery import clone_donor
from wolfscale.replication.recovery.backup_programs import RunningServer, send_files
from wolfscale.replication.recovery.boot import begin_primary_term, create_data
from wolfscale.replication.recovery.clone import CloneState, Phase, receive_clone
from wolfscale.replication.recovery.clone_files import CLONE_DIRECTORY
from wolfscale.replication.recovery.decision import CloneNeeded, CloneReason, Position
from wolfscale.replication.recovery.node_record import DataState
from wolfscale.replication.server_errors import CloneFailed

pytestmark = pytest.mark.mariadb

PAUSE_SECONDS = 0 if CHAOS else 0.01


async def _write(primary: Primary, first: int, stop: trio.Event) -> None:
    async with await primary.client() as client:
        number = first
        while not stop.is_set():
            await client.query(f"INSERT INTO app.t VALUES ({number}, REPEAT('x', 2000))")
            number += 1
            await trio.sleep(PAUSE_SECONDS)


async def _change_schema(primary: Primary, stop: trio.Event) -> None:
    async with await primary.client() as client:
        number = 0
        while not stop.is_set():
            number += 1
            await client.query(f"CREATE TABLE app.passing{number} (id INT) ENGINE=InnoDB")
            await client.query(f"INSERT INTO app.keyless VALUES ({number})")
            await client.query(f"CREATE OR REPLACE USER passing{number % 3}@localhost")
            await client.query(f"DROP TABLE app.passing{number}")


async def test_fact_15_clone_of_a_primary_under_writers_and_ddl_goes_on_where_it_was_copied() -> None:
    async with fresh_node() as donor, scratch_node(donor.log) as recipient, scratch_node(donor.log) as third:
        await donor.boot()
        async with donor.primary(5) as primary:
            await set_up(primary)
            stop = trio.Event()
            async with trio.open_nursery() as writers:
                for number in range(3):
                    writers.start_soon(_write, primary, number * 1_000_000, stop)
                writers.start_soon(_change_schema, primary, stop)
                await until(lambda: _has_written(donor, 50))
                state = await clone(donor, recipient, lambda: 5)
                stop.set()
            assert state.phase is Phase.SWAPPING
            assert state.received_bytes > 1_000_000
            assert recipient.store.current.data is DataState.PRESENT
            copied = parse_gtid(recipient.store.current.settled.gtid)
            assert donor.log.find_sequence(copied.sequence) is not None
            await primary.execute("INSERT INTO app.later VALUES (1)", "INSERT INTO app.keyless VALUES (-1)")
            position = await recipient.boot()
            assert position.gtid == copied
            async with replicating(recipient):
                await recipient.catch_up()
                assert await application_of(recipient) == await application_of(donor)
                # A replica's own position stands in its data: clone it in its turn.
                await clone(recipient, third, lambda: None)
            assert third.store.current.settled.gtid == ""
            assert (await third.boot()).gtid == donor.log.newest()
            assert await application_of(third) == await application_of(donor)
            # Neither copying nor serving left a transaction of the replica's own.
            assert await recipient.database.binlog_position() is None
            accounts = "SELECT User, Host, Priv FROM mysql.global_priv ORDER BY User"
            expected = (await donor.database.query(accounts)).rows
            assert (await recipient.database.query(accounts)).rows == expected
            assert (await third.database.query(accounts)).rows == expected


async def _has_written(node: Node, count: int) -> bool:
    return int(await node.database.value("SELECT COUNT(*) FROM app.t") or 0) >= count


async def test_fact_21_clone_keeps_a_prepared_xa_transaction() -> None:
    async with fresh_node() as donor, scratch_node(donor.log) as recipient:
        await donor.boot()
        async with donor.primary(5) as primary:
            await set_up(primary)
            await primary.execute(
                "XA START 'transfer'", "INSERT INTO app.t VALUES (7, 'x')", "XA END 'transfer'",
                "XA PREPARE 'transfer'",
            )  # fmt: skip
            await clone(donor, recipient, lambda: 5)
            await recipient.boot()
            assert [row[3] for row in (await recipient.database.query("XA RECOVER")).rows] == ["transfer"]
            await primary.execute("XA COMMIT 'transfer'")
            async with replicating(recipient):
                await recipient.catch_up()
                assert await application_of(recipient) == await application_of(donor)


async def test_clone_replaces_everything_that_was_there() -> None:
    async with fresh_node() as donor, fresh_node() as recipient:
        await donor.boot()
        await recipient.boot()
        async with recipient.primary(3) as primary:
            await primary.execute("CREATE DATABASE foreign_data")
        recipient.log = donor.log
        async with donor.primary(5) as primary:
            await set_up(primary)
            await clone(donor, recipient, lambda: 5)
        await recipient.boot()
        assert await recipient.database.value("SHOW DATABASES LIKE 'foreign_data'") is None
        assert recipient.store.current.tenure is None


async def test_clone_after_a_checkpoint_has_a_table_whose_file_was_imported() -> None:
    async with fresh_node() as donor, scratch_node(donor.log) as recipient:
        await donor.boot()
        files = donor.database.data_directory / "app"
        async with donor.primary(5) as primary:
            await set_up(primary)
            await primary.execute("INSERT INTO app.t VALUES (1, 'x')", "CREATE TABLE app.taken LIKE app.t")
            async with await primary.client() as client:
                await client.query("FLUSH TABLES app.t FOR EXPORT")
                exported = {kind: (files / f"t.{kind}").read_bytes() for kind in ("ibd", "cfg")}
            await primary.execute("ALTER TABLE app.taken DISCARD TABLESPACE")
            for kind, content in exported.items():
                (files / f"taken.{kind}").write_bytes(content)
                give_to_server_user(files / f"taken.{kind}")
            await primary.execute("ALTER TABLE app.taken IMPORT TABLESPACE")
            await clone(donor, recipient, lambda: 5, checkpoint=True)
            await recipient.boot()
            assert (await recipient.database.query("SELECT * FROM app.taken")).rows == [("1", "x")]


@pytest.mark.parametrize(
    ("statements", "reason"),
    [
        (
            ["RENAME TABLE app.keyless TO app.renamed", "RENAME TABLE app.renamed TO app.keyless"],
            r"Aria table app\.keyless was renamed",
        ),
        (
            ["DROP DATABASE app", "CREATE DATABASE app", "CREATE TABLE app.t SELECT 1 AS id"],
            "database app was created, replaced",
        ),
        (
            ["CREATE TABLE app.parts (id INT) ENGINE=MyISAM PARTITION BY HASH (id) PARTITIONS 2"],
            r"table app\.parts was created, replaced or altered",
        ),
    ],
    ids=["renamed", "replaced", "partitioned"],
)
async def test_copy_that_would_lose_a_table_fails_and_the_next_is_whole(statements, reason) -> None:
    async with fresh_node() as donor, scratch_node(donor.log) as recipient:
        await donor.boot()
        async with donor.primary(5) as primary:
            await set_up(primary)
            await primary.execute("INSERT INTO app.keyless VALUES (1)")
            database = donor.database
            server = RunningServer(
                socket_path=database.socket_path,
                account=database.account,
                data_directory=database.data_directory,
                owner=database.server.owner,
                record=donor.store.path,
            )
            pending = list(statements)

            async def change(_piece: bytes) -> None:
                while pending:
                    await primary.execute(pending.pop(0))

            with pytest.raises(CloneFailed, match=reason):
                await send_files(server, change)
            await clone(donor, recipient, lambda: 5)
            await recipient.boot()
            assert await application_of(recipient) == await application_of(donor)


async def test_aria_table_may_be_truncated_while_innodb_s_files_are_copied(monkeypatch) -> None:
    pending = ["TRUNCATE app.keyless", "INSERT INTO app.keyless VALUES (7)"]

    async def send_and_truncate(server, send):
        async def change(piece: bytes) -> None:
            while pending and b"app/t.ibd" in piece:
                await primary.execute(pending.pop(0))
            await send(piece)

        return await send_files(server, change)

    monkeypatch.setattr(clone_donor, "send_files", send_and_truncate)
    async with fresh_node() as donor, scratch_node(donor.log) as recipient:
        await donor.boot()
        async with donor.primary(5) as primary:
            await set_up(primary)
            await primary.execute(
                "INSERT INTO app.keyless VALUES (1)",
                "INSERT INTO app.t SELECT seq, REPEAT('x', 4000) FROM app.seq_1_to_1000",
            )
            await clone(donor, recipient, lambda: 5, checkpoint=True)
            await recipient.boot()
            assert await recipient.database.value("SELECT GROUP_CONCAT(id) FROM app.keyless") == "7"


async def test_clone_of_encrypted_tables_can_be_read() -> None:
    log = MemoryLog()
    async with scratch_node(log) as donor, scratch_node(log) as recipient:
        # The server's account reads it.
        keys = donor.directory / "keys"
        keys.write_text(f"1;{'0123456789abcdef' * 4}\n")
        encrypted = (
            "--plugin-load-add=file_key_management",
            f"--file-key-management-filename={keys}",
            "--innodb-encrypt-log",
            "--innodb-encrypt-tables",
            "--aria-encrypt-tables",
        )
        for node in (donor, recipient):
            node.options = replace(node.options, extra=(*node.options.extra, *encrypted))
            node.reopen()
        await create_data(donor.database, donor.store)
        await donor.boot()
        async with donor.primary(5) as primary:
            await set_up(primary)
            await primary.execute("INSERT INTO app.t VALUES (1, 'x')", "INSERT INTO app.keyless VALUES (1)")
            await clone(donor, recipient, lambda: 5)
            await recipient.boot()
            assert await application_of(recipient) == await application_of(donor)
        await recipient.database.kill()
        # As a restore does.
        await recipient.server.edit_data(recipient.database.data_directory, ["DELETE FROM app.t;"])


async def test_clone_from_a_donor_whose_role_changes_fails_and_leaves_the_old_data() -> None:
    async with fresh_node() as donor, fresh_node() as recipient:
        await donor.boot()
        primary_terms = iter([None])
        with pytest.raises(BaseExceptionGroup) as failed:
            await clone(donor, recipient, lambda: next(primary_terms, 6))
        assert "role changed" in str(failed.value.exceptions[0])
        assert await still_boots(recipient)


async def test_clone_whose_donor_cannot_copy_says_why_and_leaves_the_old_data() -> None:
    async with fresh_node() as donor, fresh_node() as recipient:
        await donor.boot()
        await donor.database.kill()
        with pytest.raises(BaseExceptionGroup) as failed:
            await clone(donor, recipient, lambda: None)
        assert "the donor could not copy its data: MariaDB stopped" in str(failed.value.exceptions[0])
        assert await still_boots(recipient)


async def test_clone_that_finds_no_room_says_so_and_leaves_the_old_data() -> None:
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    async with fresh_node() as donor, fresh_node() as recipient:
        await donor.boot()
        # Programs that are started from now on write no longer files, as if the disk were full.
        resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, limits[1]))
        try:
            with pytest.raises(BaseExceptionGroup) as failed:
                await clone(donor, recipient, lambda: None)
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        assert "whether the disk is full" in str(failed.value.exceptions[0])
        assert await still_boots(recipient)


async def test_clone_whose_donor_vanishes_leaves_the_old_data() -> None:
    async with fresh_node() as recipient:
        ours, theirs = socket.socketpair()
        theirs.close()
        with pytest.raises(CloneFailed):
            await receive_clone(recipient.database, recipient.store, socket_stream(ours), CloneState())
        assert await still_boots(recipient)


async def test_clone_whose_donor_dies_in_the_middle_says_so() -> None:
    credentials = Credentials.from_secret(b"a secret for two", "test")
    ends = [socket_stream(end) for end in socket.socketpair()]
    ours = trio.SSLStream(ends[0], credentials.client, server_hostname=HOSTNAME)
    theirs = trio.SSLStream(ends[1], credentials.server, server_side=True)
    state = CloneState()
    async with fresh_node() as donor, fresh_node() as recipient, trio.open_nursery() as nursery:
        await donor.boot()
        nursery.start_soon(serve_clone, donor, theirs, lambda: None)

        async def die() -> None:
            await until(lambda: state.received_bytes, every=0.001)
            ends[1].socket.shutdown(socket.SHUT_RDWR)

        nursery.start_soon(die)
        with pytest.raises(CloneFailed, match=r"the connection to the donor broke: \w"):
            await receive_clone(recipient.database, recipient.store, ours, state)
        nursery.cancel_scope.cancel()


async def test_leftover_of_a_clone_that_was_killed_is_removed_before_the_server_starts() -> None:
    async with fresh_node() as node:
        (node.server.data_directory / CLONE_DIRECTORY / "mysql").mkdir(parents=True)
        assert await still_boots(node)


@pytest.mark.parametrize("stage", ["emptying", "moving", "recording"])
async def test_clone_killed_when_its_copy_was_whole_needs_no_donor_any_more(
    stage: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with fresh_node() as donor, fresh_node() as recipient:
        await donor.boot()
        async with donor.primary(5) as primary:
            await set_up(primary)
            recipient.log = donor.log
            names = {"emptying": "empty", "moving": "move_in", "recording": "fresh_data"}
            with monkeypatch.context() as patch:
                patch.setattr(recovery, names[stage], _killed_now)
                with pytest.raises(BaseExceptionGroup) as killed:
                    await clone(donor, recipient, lambda: 5)
                assert isinstance(killed.value.exceptions[0], _KilledError)
            if stage == "moving":
                # As a move that was broken off leaves it.
                data = recipient.server.data_directory
                (data / CLONE_DIRECTORY / "ibdata1").rename(data / "ibdata1")
            expected = await application_of(donor)
            await donor.database.kill()
        recipient.reopen()
        await recipient.boot()
        assert CLONE_DIRECTORY not in os.listdir(recipient.server.data_directory)
        assert await application_of(recipient) == expected


@pytest.mark.parametrize("stage", ["receiving", "preparing", "finishing"])
async def test_clone_killed_at_any_stage_is_done_again(stage: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async with fresh_node() as donor, fresh_node() as recipient:
        await donor.boot()
        async with donor.primary(5) as primary:
            await set_up(primary)
            recipient.log = donor.log
            with monkeypatch.context() as patch:
                match stage:
                    case "receiving":
                        patch.setattr(clone_module, "_receive_archive", _killed)
                    case "preparing":
                        patch.setattr(clone_module, "prepare_copy", _killed)
                    case _:
                        patch.setattr(clone_module, "finish", _killed_now)
                with pytest.raises(BaseExceptionGroup) as killed:
                    await clone(donor, recipient, lambda: 5)
                assert isinstance(killed.value.exceptions[0], _KilledError)
            recipient.reopen()
            await still_boots(recipient)
            await clone(donor, recipient, lambda: 5)
            await recipient.boot()
            assert CLONE_DIRECTORY not in os.listdir(recipient.server.data_directory)
            assert await application_of(recipient) == await application_of(donor)


class _KilledError(Exception):
    pass


async def _killed(*_: object, **__: object) -> None:
    raise _KilledError


def _killed_now(*_: object) -> None:
    raise _KilledError


@pytest.mark.parametrize("settled_before", [True, False], ids=["own names", "as it was written before"])
async def test_copied_server_that_was_primary_stands_where_its_own_commits_ended(
    settled_before: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What InnoDB names last came with the copy, from a binlog with a later name."""
    async with fresh_node() as donor, scratch_node(donor.log) as recipient:
        with monkeypatch.context() as patch:
            patch.setattr("wolfscale.replication.mariadb.settings.BINLOG_BASE", "binlog-later")
            await donor.boot()
        async with donor.primary(5) as primary:
            await set_up(primary)
            await primary.execute(*(f"INSERT INTO app.t VALUES ({n}, '')" for n in range(200)))
            await clone(donor, recipient, lambda: 5)
            await donor.database.kill()
        if not settled_before:
            monkeypatch.setattr(recovery, "overwrite_names", _nothing)
        copied = await recipient.boot()
        await recipient.store.update(own_names=settled_before)
        # Killed between the record of the term as primary and the marker row.
        await begin_primary_term(recipient.database, recipient.store, 6, donor.log)
        assert await recipient.boot_after_crash() == copied
        await recipient.store.update(own_names=settled_before)
        async with recipient.primary(7) as primary:
            await primary.execute(*(f"INSERT INTO app.t VALUES ({n}, '')" for n in range(200, 210)))
            acknowledged = donor.log.newest()
            donor.log.held = True
            await primary.leave_waiting("INSERT INTO app.t VALUES (-1, '')")
            await primary.captured_everything()
            donor.log.truncate()
            outcome = recipient.decide(await recipient.crash())
        if settled_before:
            assert isinstance(outcome, Position)
            assert outcome.gtid == acknowledged
            assert await recipient.database.value("SELECT COUNT(*) FROM app.t") == "210"
        else:
            # Nobody can tell how much of it InnoDB had committed.
            assert isinstance(outcome, CloneNeeded)
            assert outcome.reason is CloneReason.UNSETTLED


async def _nothing(*_: object) -> None:
    await trio.lowlevel.checkpoint()
