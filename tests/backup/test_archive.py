"""An archive's files: whole groups, gone on with after any end, and read from any backup on."""

import base64
import itertools
import subprocess
import sys
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path

import pytest
import trio

from tests.backup.sample_backup import BACKUP
from wolfscale.backup import archive as module
from wolfscale.backup.archive import ArchiveWriter, archive_files, compress, open_archive
from wolfscale.backup.errors import ArchiveUnusable, LogBroken
from wolfscale.backup.restore import Log
from wolfscale.backup.selection import Selection, Until, files_after
from wolfscale.cli.commands import main
from wolfscale.demo.plan import free_ports
from wolfscale.mysql.binlog.dump import EventPart
from wolfscale.mysql.binlog.events import build_gtid_list
from wolfscale.mysql.binlog.format import BinlogFormat, build_format_description
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid
from wolfscale.mysql.binlog.header import EventType, build_event
from wolfscale.replication.log.fragments import decode_fragment

FORMAT = BinlogFormat(server_version="10.11.19-MariaDB-log")

MARKER = base64.b64decode(
    "rJwsaxMBAAAAOgAAAP0oAAAAACoAAAAAAAEACXdvbGZzY2FsZQAEdGVybQAEAwgPEQP8AwYASpHj3KycLGsYAQAAAFQAAABRKQAA"
    "AAAqAAAAAAABAAQPD/ABAAAAAQAAAAAAAAADAGRiMWssnKoEng/wAQAAAAEAAAAAAAAAAwBkYjFrLJysBLWX/7KUeg=="
)
"""What MariaDB 10.11 logs when a leader's node writes its marker row anew: the table, and the change."""
REPLACED_AT = bytes.fromhex("6b2c9caa049e0f")
"""When the row was written that this replaces."""


def begin(writer: ArchiveWriter, position: str = "") -> None:
    """What a dump begins with."""
    known = (parse_gtid(position),) if position else ()
    for event in (build_format_description(FORMAT, server_id=1), build_gtid_list(known, server_id=1)):
        writer.receive(EventPart(event, True, True, False))


def group(sequence: int) -> list[bytes]:
    """A transaction of this number, a minute after the one before it."""
    body = sequence.to_bytes(8, "little") + bytes(4) + b"\x0c" + bytes(6)
    gtid = build_event(EventType.GTID, body, server_id=3, timestamp=sequence * 60)
    return [gtid, build_event(23, bytes(50), server_id=3), build_event(EventType.XID, bytes(8), server_id=3)]


def write(writer: ArchiveWriter, sequences: Sequence[int]) -> None:
    for event in itertools.chain.from_iterable(map(group, sequences)):
        writer.receive(EventPart(event, True, True, False))


def found(
    directory: Path, after: str, until: Until | None = None, *, marker_time: bytes | None = None
) -> list[int]:
    """The transactions that a restore applies."""
    selection = Selection(parse_gtid(after), until or Until(), heartbeat_time=marker_time)
    with open_archive(directory) as files:
        batches = selection.batches(files_after(files, parse_gtid(after)))
        fragments = [decode_fragment(entry) for batch in batches for entry in batch]
    assert all(each.body[19:27] == each.gtid.sequence.to_bytes(8, "little") for each in fragments)
    return [each.gtid.sequence for each in fragments]


def test_archive_is_gone_on_with_where_it_ended(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "FILE_BYTES", 500)
    for sequences in (range(1, 8), range(8, 12), [12]):
        writer = ArchiveWriter(tmp_path)
        begin(writer)
        write(writer, sequences)
        writer.close()
    writer = ArchiveWriter(tmp_path)
    assert writer.position == parse_gtid("0-3-12")
    writer.close()
    assert len(archive_files(tmp_path)) > 4
    assert found(tmp_path, "0-3-0") == list(range(1, 13))
    assert found(tmp_path, "0-3-9") == [10, 11, 12]
    assert found(tmp_path, "0-3-12") == []


@pytest.mark.parametrize("known", [1, 5])
def test_last_transaction_that_is_sent_again_shows_whose_log_it_is(tmp_path: Path, known: int) -> None:
    writer = ArchiveWriter(tmp_path)
    begin(writer)
    write(writer, range(1, known))
    writer.close()
    writer = ArchiveWriter(tmp_path)
    begin(writer)
    write(writer, [known])
    writer.close()
    writer = ArchiveWriter(tmp_path)
    assert writer.resume == (parse_gtid(f"0-3-{known - 1}") if known > 1 else None)
    begin(writer, f"0-3-{known - 1}")
    write(writer, [known, known + 1])
    for opened in (writer, None):
        if opened is None:
            writer.close()
            writer = ArchiveWriter(tmp_path)
        begin(writer, f"0-3-{known}")
        gtid, rows, end = group(known + 1)
        later = build_event(EventType.GTID, gtid[19:-4], server_id=3, timestamp=7)
        for event in (later, rows):
            writer.receive(EventPart(event, True, True, False))
        with pytest.raises(ArchiveUnusable, match=f"transaction 0-3-{known + 1} differs between"):
            writer.receive(EventPart(end, True, True, False))
        writer.begin_dump()
    writer.close()
    assert found(tmp_path, "0-3-0") == list(range(1, known + 2))


@pytest.mark.parametrize("left", range(0, 900, 23))
def test_file_that_was_cut_anywhere_ends_with_a_whole_transaction(tmp_path: Path, left: int) -> None:
    writer = ArchiveWriter(tmp_path)
    begin(writer)
    write(writer, [1, 2, 3])
    writer.close()
    [file] = archive_files(tmp_path)
    file.write_bytes(file.read_bytes()[:left])
    writer = ArchiveWriter(tmp_path)
    begin(writer, str(writer.position or ""))
    last = writer.position.sequence if writer.position else 0
    write(writer, range(last + 1, 6))
    writer.close()
    assert found(tmp_path, "0-3-0") == [1, 2, 3, 4, 5]


@pytest.mark.parametrize("events", range(4))
def test_node_that_dies_in_a_transaction_leaves_nothing_of_it(tmp_path: Path, events: int) -> None:
    writer = ArchiveWriter(tmp_path)
    begin(writer)
    write(writer, [1, 2])
    # So small that parts of a transaction are in the file before its end has come.
    writer._assembler._slice_bytes = 40
    for event in group(3)[:events]:
        writer.receive(EventPart(event, True, True, False))
    writer.begin_dump()
    assert writer.position is not None
    begin(writer, str(writer.position))
    write(writer, range(writer.position.sequence + 1, 6))
    writer.close()
    assert found(tmp_path, "0-3-0") == [1, 2, 3, 4, 5]


def test_restore_stops_before_a_moment_or_a_transaction(tmp_path: Path) -> None:
    writer = ArchiveWriter(tmp_path)
    begin(writer)
    write(writer, range(1, 9))
    writer.close()
    assert found(tmp_path, "0-3-2", Until(gtid=Gtid(domain=0, server_id=3, sequence=5))) == [3, 4]
    assert found(tmp_path, "0-3-2", Until(moment=datetime.fromtimestamp(6 * 60))) == [3, 4, 5]
    assert found(tmp_path, "0-3-2", Until(moment=datetime.fromtimestamp(60))) == []


def test_backup_that_has_what_is_not_wanted_is_refused(tmp_path: Path) -> None:
    writer = ArchiveWriter(tmp_path)
    begin(writer)
    write(writer, range(1, 9))
    writer.close()
    with pytest.raises(ArchiveUnusable, match="the backup ends with 0-3-5, so it already contains 0-3-5"):
        found(tmp_path, "0-3-5", Until(gtid=parse_gtid("0-3-5")))


def test_archive_of_another_cluster_is_refused_by_its_transactions_and_its_marker(tmp_path: Path) -> None:
    writer = ArchiveWriter(tmp_path)
    begin(writer)
    write(writer, [1, 2])
    gtid, _, end = group(3)
    for event in (gtid, MARKER[:58], MARKER[58:], end):
        writer.receive(EventPart(event, True, True, False))
    writer.close()
    with pytest.raises(
        ArchiveUnusable, match=r"different cluster from the backup.* around 0-4-2 do not match"
    ):
        found(tmp_path, "0-4-2")
    assert found(tmp_path, "0-3-2", marker_time=REPLACED_AT) == [3]
    assert found(tmp_path, "0-3-3", marker_time=bytes(7)) == []
    with pytest.raises(
        ArchiveUnusable, match=r"different cluster from the backup.* around 0-3-2 do not match"
    ):
        found(tmp_path, "0-3-2", marker_time=bytes(7))


def test_archive_that_begins_after_the_backup_is_refused(tmp_path: Path) -> None:
    writer = ArchiveWriter(tmp_path)
    begin(writer, "0-2-40")
    write(writer, [41, 42])
    writer.close()
    assert found(tmp_path, "0-2-40") == [41, 42]
    with pytest.raises(ArchiveUnusable, match=r"begins after 0-2-40, and the backup ends with 0-2-39"):
        found(tmp_path, "0-2-39")


def test_restore_takes_overlapping_files_once_and_refuses_a_missing_one(tmp_path: Path) -> None:
    for number, (after, last) in enumerate([(1, 4), (2, 6), (7, 9)], 1):
        writer = ArchiveWriter(tmp_path / "new", position=parse_gtid(f"0-3-{after}"))
        begin(writer)
        write(writer, range(after + 1, last + 1))
        writer.close()
        [file] = writer.written
        assert (file.after.sequence, file.last.sequence, file.time) == (after, last, 60 * last)
        file.path.rename(tmp_path / f"archive.{number:06d}")
    assert found(tmp_path, "0-3-1", Until(gtid=parse_gtid("0-3-6"))) == [2, 3, 4, 5]
    with pytest.raises(ArchiveUnusable, match="lacks the transactions between 0-3-6 and 0-3-7"):
        found(tmp_path, "0-3-1")


@pytest.mark.parametrize(("is_compressed", "batch_bytes"), [(False, 9), (False, 1000), (True, 1000)])
def test_file_that_is_damaged_or_cut_anywhere_gives_only_true_transactions_and_says_so(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_compressed: bool, batch_bytes: int
) -> None:
    monkeypatch.setattr("wolfscale.backup.selection.BATCH_BYTES", batch_bytes)
    writer = ArchiveWriter(tmp_path, position=parse_gtid("0-3-1"))
    begin(writer)
    write(writer, [2, 3, 4])
    writer.close()
    path = compress(writer.written[0].path) if is_compressed else writer.written[0].path
    whole = path.read_bytes()

    def read(data: bytes, heartbeat_time: bytes | None = None) -> tuple[list[bytes], bool]:
        """While a heartbeat is awaited, no transaction takes the fast path."""
        path.write_bytes(data)
        entries, selection = [], Selection(parse_gtid("0-3-1"), Until(), heartbeat_time=heartbeat_time)
        with path.open("rb") as file:
            try:
                for batch in Log(files=[file], size=0, reaches=4).batches(selection):
                    entries += batch
            except LogBroken:
                assert selection.last.sequence == 1 + len(entries)
                return entries, True
        return entries, False

    true, is_broken = read(whole)
    assert (len(true), is_broken) == (3, False)
    for at in range(len(whole)):
        for data in (whole[:at], whole[:at] + bytes((whole[at] ^ 0x10,)) + whole[at + 1 :]):
            entries, is_broken = read(data)
            assert entries == (true[: len(entries)] if is_broken else true)
            assert read(data, b"awaited") == (entries, is_broken)


def test_log_of_a_newer_series_is_not_applied(tmp_path: Path) -> None:
    writer = ArchiveWriter(tmp_path)
    begin(writer)
    write(writer, [1])
    writer.close()
    with open_archive(tmp_path) as files, pytest.raises(ArchiveUnusable, match=r"MariaDB 10\.11 has written"):
        list(Selection(parse_gtid("0-3-0"), Until(), server_version="10.6.9-MariaDB").batches(files))


def test_only_one_process_writes(tmp_path: Path) -> None:
    writer = ArchiveWriter(tmp_path)
    with pytest.raises(ArchiveUnusable, match="another `wolfscale archive` writes"):
        ArchiveWriter(tmp_path)
    writer.close()
    ArchiveWriter(tmp_path).close()


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (("--until", "yesterday", "--archive", "."), "'yesterday' is neither a time nor a transaction"),
        (("--until", "2026-12-21 14:03"), "--until needs --archive"),
        (("--archive", "."), "holds no archive"),
    ],
)
def test_restore_says_what_is_wrong_with_its_options(
    tmp_path: Path, arguments: tuple[str, ...], why: str, capsys: pytest.CaptureFixture[str]
) -> None:
    backup = tmp_path / "backup"
    backup.write_bytes(BACKUP)
    config = tmp_path / "wolfscale.toml"
    config.write_text(f'[node]\nid = "a"\ndata_dir = "{tmp_path / "data"}"\n')
    (tmp_path / "data").mkdir()
    with pytest.raises(SystemExit) as ended:
        main(["restore", str(backup), *arguments, "--config", str(config)])
    assert ended.value.code in (1, 2)
    assert why in capsys.readouterr().err


def test_archive_that_is_stopped_before_a_node_responded_says_that_it_is_empty(tmp_path: Path) -> None:
    (tmp_path / "cluster-secret").write_text("a secret of the cluster")
    (tmp_path / "lock").touch()
    config = tmp_path / "wolfscale.toml"
    address = f"127.0.0.1:{free_ports(1)[0]}"
    config.write_text(f'[node]\nid = "a"\ndata_dir = "{tmp_path}"\nbind_address = "{address}"\n')
    command = [
        sys.executable,
        "-m",
        "wolfscale",
        "archive",
        "run",
        str(tmp_path / "kept"),
        "--config",
        str(config),
    ]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as archiving:
        assert archiving.stderr is not None
        assert "cannot read the log from a node" in archiving.stderr.readline()
        archiving.terminate()
        said = archiving.stderr.read()
    assert said.endswith("nothing was archived yet\n")
    assert archiving.returncode == 0


def test_transaction_with_an_unknown_event_is_found_by_any_text(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    writer = ArchiveWriter(tmp_path)
    begin(writer)
    for event in (group(1)[0], build_event(172, bytes(9), server_id=3), group(1)[-1]):
        writer.receive(EventPart(event, True, True, False))
    writer.close()
    with pytest.raises(SystemExit):
        main(["archive", "find", str(tmp_path), "delete from d.t"])
    assert "changes that WolfScale cannot read" in capsys.readouterr().out


def test_changes_are_found_under_their_own_transaction(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Also of engines without transactions, whose groups end with COMMIT, and of prepared XA transactions."""
    table = build_event(EventType.TABLE_MAP, bytes(8) + b"\x01d\0\x01t\0\x01\x03\0\0", server_id=3)
    row = build_event(EventType.WRITE_ROWS, bytes(8) + b"\x01\xff\0" + bytes(4), server_id=3)
    commit = build_event(EventType.QUERY, bytes(8) + b"\x01" + bytes(4) + b"d\0COMMIT", server_id=3)
    writer = ArchiveWriter(tmp_path)
    begin(writer)
    for sequence, end in (
        (1, commit),
        (2, build_event(EventType.XA_PREPARE, bytes(13), server_id=3)),
        (3, group(3)[-1]),
    ):
        for event in (group(sequence)[0], table, row, end):
            writer.receive(EventPart(event, True, True, False))
    writer.close()
    with pytest.raises(SystemExit) as ended:
        main(["archive", "find", str(tmp_path), "insert"])
    assert not ended.value.code
    lines = capsys.readouterr().out.splitlines()
    assert [line.split(maxsplit=2)[2].split(maxsplit=1) for line in lines] == [
        ["0-3-1", "INSERT INTO d.t: 1 row"],
        ["0-3-2", "INSERT INTO d.t: 1 row"],
        ["0-3-3", "INSERT INTO d.t: 1 row"],
    ]


def test_changed_secret_is_read_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    secret, config, seen = tmp_path / "secret", tmp_path / "wolfscale.toml", []
    secret.write_text("the old secret of the cluster")
    config.write_text(
        f'[node]\nid = "a"\ndata_dir = "{tmp_path}"\nbind_address = "127.0.0.1:{free_ports(1)[0]}"\n'
        f'[cluster]\nsecret_file = "{secret}"\n'
    )

    async def open_log(dialer: bytes, _address: str, _request: bytes) -> None:
        await trio.lowlevel.checkpoint()
        seen.append(dialer)
        secret.write_text("the new secret of the cluster")
        raise OSError("another secret") if len(seen) == 1 else ArchiveUnusable("enough")

    monkeypatch.setattr("wolfscale.cli.archive.RETRY_SECONDS", 0)
    monkeypatch.setattr("wolfscale.cli.archive.peer_dialer", lambda _config, secret, _name: secret)
    monkeypatch.setattr("wolfscale.cli.archive.open_log", open_log)
    with pytest.raises(SystemExit):
        main(["archive", str(tmp_path / "log"), "--config", str(config)])
    assert seen == [b"the old secret of the cluster", b"the new secret of the cluster"]
