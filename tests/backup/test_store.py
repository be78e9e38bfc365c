"""Uploads to a store and downloads from it, with the real rclone and a directory."""

import hashlib
import http.server
import os
import random
import shutil
import threading
import time
import tracemalloc
from pathlib import Path

import pytest
import trio
from msgspec.structs import replace

from tests.backup.sample_store import START, backup, listing, log
from tests.support.mariadb import ScratchMariaDB
from tests.support.object_store import ENVIRONMENT
from tests.support.requirements import Requirement
from tests.support.waiting import until
from wolfscale.backup.archive import WrittenFile
from wolfscale.backup.errors import StoreFailed
from wolfscale.backup.store import download
from wolfscale.backup.store.clusters import own_directory, read_catalog
from wolfscale.backup.store.expiry import Expiry, Retention, expired
from wolfscale.backup.store.names import Suspicion, TermMark, as_line, manifest_name
from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.uploader import spool
from wolfscale.backup.uploader.directory import ClusterDirectory
from wolfscale.backup.uploader.orders import Orders, Schedule, Source
from wolfscale.backup.uploader.parts import uploading
from wolfscale.backup.uploader.uploader import Uploader
from wolfscale.cli.commands import main

MIB = 1 << 20
OURS, THEIRS = (TermMark(1, "aa"), TermMark(2, "bb")), (TermMark(1, "cc"),)


def waiting(directory: Path) -> list[Path]:
    """The files in the scratch directories of uploads and downloads."""
    return [*directory.glob("tmp*/[0-9]*"), *directory.glob("tmp*/backups/*")]


@pytest.fixture
def store(tmp_path: Path) -> Remote:
    (tmp_path / "-a [store]*").mkdir()
    return Remote(target=str(tmp_path / "-a [store]*"))


async def test_backup_goes_up_and_down_in_parts_within_little_memory(
    store: Remote, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(download, "BATCH_BYTES", 16 * MIB)
    numbers, written = random.Random(1), hashlib.sha256()
    tracemalloc.start()
    try:
        async with uploading(store, "b", tmp_path, timeout_seconds=0, part_bytes=16 * MIB) as upload:
            for _ in range(40):
                written.update(data := numbers.randbytes(MIB))
                await trio.to_thread.run_sync(upload.pipe.write, data)
                assert len(waiting(tmp_path)) <= 2
        sizes = dict(sorted(store.sizes().items()))
        with download.joined(store, sizes, tmp_path) as file:
            assert hashlib.file_digest(file, "sha256").digest() == written.digest()
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (upload.parts, list(sizes.values())) == (3, [16 * MIB, 16 * MIB, 8 * MIB])
    assert peak < 8 * MIB
    assert not waiting(tmp_path)


@pytest.mark.parametrize("call", [lambda remote: remote.put_bytes(b"data", "log/a"), Remote.sizes])
@pytest.mark.parametrize("loss", ['rm -r "$STORE"', 'mv "$STORE" "$STORE.away"'])
def test_target_that_goes_during_a_call_is_neither_made_again_nor_empty(
    store, tmp_path, monkeypatch, call, loss
):
    (late := tmp_path / "rclone").write_text(f'#!/bin/sh\n{loss}\nexec {shutil.which("rclone")} "$@"\n')
    late.chmod(0o755)
    monkeypatch.setenv("STORE", store.target)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    with pytest.raises(StoreFailed, match="does not exist"):
        call(store.within("cluster-aa"))
    assert not os.path.exists(store.target)


async def test_part_is_tried_again_until_the_store_is_back(tmp_path: Path) -> None:
    class BackAfterOneFailure(Remote):
        def put(self, file: Path, name: str) -> None:
            try:
                super().put(file, name)
            finally:
                Path(self.target).mkdir(exist_ok=True)

    store = BackAfterOneFailure(target=str(tmp_path / "store"))
    async with uploading(store, "b", tmp_path, timeout_seconds=60) as upload:
        upload.pipe.write(b"data")
    assert store.sizes() == {"backups/b.000001": 4}


@pytest.mark.parametrize("failing", ["store", "disk"])
async def test_upload_that_fails_releases_its_writer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failing: str
) -> None:
    async def write_for_ever() -> None:
        missing = Remote(target=str(tmp_path / "missing"))
        async with uploading(missing, "b", tmp_path, timeout_seconds=0, part_bytes=MIB) as upload:
            while True:
                await trio.to_thread.run_sync(upload.pipe.write, bytes(MIB), abandon_on_cancel=True)

    if failing == "disk":
        monkeypatch.setattr(spool, "RESERVE_BYTES", 1 << 60)
    with pytest.raises(ExceptionGroup) as raised:
        await write_for_ever()
    assert raised.group_contains((StoreFailed, OSError), match=r"does not exist|MiB are free")
    assert not waiting(tmp_path)


async def test_two_clusters_with_one_target_each_find_their_own_directory(
    store: Remote, tmp_path: Path
) -> None:
    ours, theirs = ClusterDirectory(store, tmp_path), ClusterDirectory(store, tmp_path)
    await ours.make(OURS[:1])
    await theirs.refresh(THEIRS)
    assert theirs.remote is None
    await theirs.make(THEIRS)
    await ours.refresh(OURS)
    assert own_directory(store, OURS[1:]) == store.within("cluster-aa"), "old terms leave a history"
    assert own_directory(store, (OURS[0], TermMark(2, "dd"))) is None, "disks were put back before term 2"
    with pytest.raises(StoreFailed, match="another cluster's"):
        own_directory(store.within("cluster-aa"), THEIRS)


async def test_directory_whose_marks_the_store_has_deleted_is_marked_again(
    store: Remote, tmp_path: Path
) -> None:
    directory = ClusterDirectory(store, tmp_path)
    place = Path((await directory.make(OURS)).path)
    (place / OURS[-1].name).rename(place / "other")
    await directory.refresh(OURS, now=True)
    assert own_directory(store, OURS) == store.within(place.name)


async def test_changes_fail_while_the_directory_is_gone_and_work_when_it_is_back(store, tmp_path):
    directory = ClusterDirectory(store, tmp_path)
    place = Path((await directory.make(OURS)).path)
    (tmp_path / "log").touch()
    changes = (
        (directory.add_log, WrittenFile(path=tmp_path / "log", after=backup(1).last, last=backup(4).last)),
        (directory.add_suspicion, Suspicion(id="a", reason="", backups=())),
        (directory.expire, Expiry(files=["old"], without_log=[])),
    )
    away = await trio.Path(place).rename(tmp_path / "away")
    await directory.refresh(OURS, now=True)
    for change, argument in changes:
        with pytest.raises(StoreFailed, match="has disappeared"):
            await change(argument)
    await away.rename(place)
    await directory.refresh(OURS)
    for change, argument in changes:
        await change(argument)
    stored = read_catalog(store.within(place.name))
    assert (len(stored.files), len(stored.suspicions)) == (1, 1)


@pytest.mark.parametrize("has_bucket", [True, False])
def test_upload_creates_a_bucket_only_if_there_is_none(tmp_path, monkeypatch, has_bucket):
    made = ["/bucket"] * has_bucket

    class Store(http.server.BaseHTTPRequestHandler):
        def respond(self):
            sent = self.rfile.read(int(self.headers["Content-Length"] or 0))
            is_missing = not made and self.path != "/bucket"
            if self.command == "PUT" and not is_missing:
                made.append(self.path.partition("?")[0])
            body = b"<Error><Code>NoSuchBucket</Code></Error>" if is_missing else sent
            self.send_response(404 if is_missing else 200)
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Last-Modified", self.date_time_string())
            self.end_headers()
            self.wfile.write(body)

        do_PUT = do_HEAD = respond

    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Store) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        (config := tmp_path / "rclone.conf").write_text(
            "[s3]\ntype = s3\nprovider = Other\nregion = us-east-1\naccess_key_id = a\n"
            f"secret_access_key = b\nendpoint = http://127.0.0.1:{server.server_port}\n"
        )
        try:
            Remote(target="s3:bucket", config=config).put_bytes(b"", "file")
        finally:
            server.shutdown()
    assert made == ["/bucket", "/bucket/file"]


def test_validate_tries_a_write_and_leaves_nothing(store, tmp_path, capsys, monkeypatch):
    config = tmp_path / "wolfscale.toml"
    config.write_text(
        f'[node]\nid = "a"\ndata_dir = "{tmp_path / "data"}"\n[backup]\ntarget = "{store.path}"\n'
    )

    def validate() -> str:
        with pytest.raises(SystemExit, match="0"):
            main(["validate", "--config", str(config)])
        return capsys.readouterr().out

    def deny(*_):
        raise StoreFailed("access denied")

    assert validate().endswith("can be read and written\n")
    assert store.names() == []
    monkeypatch.setattr(Remote, "delete", deny)
    assert "note: the node cannot delete files there" in validate()
    monkeypatch.setattr(Remote, "put", deny)
    assert "warning: the target of backups cannot be read and written: access denied" in validate()


async def test_uploader_with_an_old_history_makes_no_second_directory(store: Remote, tmp_path: Path) -> None:
    later = (*OURS, TermMark(3, "ee"))
    successor = ClusterDirectory(store, tmp_path)
    await successor.make(OURS[:1])
    await successor.refresh(later)
    absent = Source(socket_path="/absent", user="", password="", data_directory=str(tmp_path), program="")

    def orders(history, history_at):
        rest = {"members": (), "addresses": (), "applied_sequence": 0, "lineage": 0, "source": absent}
        return Orders(at=time.time(), schedule=schedule, history=history, history_at=history_at, **rest)

    schedule = Schedule(every=60, offset=0, keep=60, archive_every=0.01)
    uploader = Uploader(node="node-2", target=store, spool=tmp_path, orders=orders(OURS, 0), open_log=None)
    listings = set()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(uploader.run)
        await until(lambda: listings.add(getattr(uploader.report().restorable, "at", 0)) or len(listings) > 5)
        await until(lambda: uploader.obey(orders(later, time.time())) or uploader.report().problem)
        nursery.cancel_scope.cancel()
    assert [name for name in store.names() if name.startswith("cluster-")] == ["cluster-aa/"]


async def filled(directory: ClusterDirectory, backups, files) -> Path:
    """Make a cluster's directory with these backups and files of the log."""
    place = Path((await directory.make(OURS)).path)
    contents = {name: bytes(size) for name, size in listing(backups, files)[0].items()}
    for name, data in (contents | {manifest_name(each.name): as_line(each) for each in backups}).items():
        (place / name).parent.mkdir(exist_ok=True)
        (place / name).write_bytes(data)
    return place


@pytest.mark.parametrize("lost", ["backups", "manifests", "log", "."])
async def test_lost_files_are_noticed(store, tmp_path, monkeypatch, lost):
    monkeypatch.setattr("wolfscale.backup.uploader.directory.SECONDS_A_LOG_FILE", 0 if lost == "log" else 1e9)
    directory = ClusterDirectory(store, tmp_path)
    place = await filled(directory, [backup(1)], [log(1, 9)])
    await directory.refresh(OURS, now=True)
    for _ in range(2):
        assert not await directory.has_changed()
    shutil.rmtree(place / lost)
    await directory.refresh(OURS, now=await directory.has_changed())
    assert [span.last.sequence for span in directory.catalog.spans()] == [1] * (lost == "log")


@pytest.mark.mariadb
@pytest.mark.parametrize(("committed", "problem"), [(20, "has caught up"), (7, "move that directory away")])
async def test_store_is_blamed_for_being_ahead_only_if_the_leader_lacks_its_end(
    store, tmp_path, committed, problem
):
    await filled(ClusterDirectory(store, tmp_path), [backup(1)], [log(1, 9)])
    async with ScratchMariaDB() as server, trio.open_nursery() as nursery:
        isolated = Orders(
            at=time.time(),
            schedule=Schedule(every=60, offset=0, keep=60, archive_every=0.01),
            history=OURS,
            members=(),
            addresses=(),
            applied_sequence=5,
            committed_sequence=5,
            lineage=0,
            source=Source(
                socket_path=str(server.socket_path), user="root", password="", data_directory="", program=""
            ),
        )
        uploader = Uploader(node="node-2", target=store, spool=tmp_path, orders=isolated, open_log=None)
        nursery.start_soon(uploader.run)
        times = set()
        await until(lambda: times.add(getattr(uploader.report().restorable, "at", 0)) or len(times) > 20)
        assert not uploader.report().problem

        def problem_with_leader():
            uploader.obey(replace(isolated, history_at=time.time(), committed_sequence=committed))
            return uploader.report().problem

        assert problem in await until(problem_with_leader)
        nursery.cancel_scope.cancel()


async def test_expired_files_are_deleted_and_the_rest_is_listed(
    store: Remote, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    backups, files = [backup(1), backup(5), backup(8)], [log(1, 4), log(4, 6), log(6, 9)]
    directory = ClusterDirectory(store, tmp_path)
    place = await filled(directory, backups, files)
    await directory.refresh(OURS, now=True)
    await directory.expire(expired(directory.catalog, Retention(seconds=30), now=START + 100))
    left = read_catalog(store.within(place.name))
    assert (left.backups, left.files) == (backups[1:], files[1:])
    with pytest.raises(SystemExit, match="0"):
        main(["backup", "list", store.path])
    told = capsys.readouterr().out
    assert f"{place} (db-2.x): restorable {left.shown_times()}\n  {backups[1].name}  ended" in told


@pytest.mark.requires(Requirement.ROOT)
def test_root_refuses_another_user_s_configuration(tmp_path: Path) -> None:
    (config := tmp_path / "rclone.conf").touch()
    os.chown(config, 7400, 7400)
    with pytest.raises(StoreFailed, match="root does not trust"):
        Remote(target="store:db", config=config).names()


def test_failures_name_their_cause(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config = tmp_path / "rclone.conf"
    remote = Remote(target="store:db", config=config)
    with pytest.raises(StoreFailed, match=r"rclone\.conf is missing"):
        remote.names()
    config.touch()
    with pytest.raises(StoreFailed, match="didn't find section in config file"):
        remote.names()
    with pytest.raises(StoreFailed, match="is gone"):
        Remote(target=str(tmp_path)).get(["expired"], tmp_path / "copy", size=0)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(StoreFailed, match="rclone is not installed"):
        remote.names()
