"""A restore into a server with a service of its own that does not come about changes nothing there."""

import io
from pathlib import Path

import pytest
import trio

from tests.backup.sample_backup import BACKUP
from tests.support.external_service import Service, external_service
from wolfscale.backup.errors import BackupUnreadable, RestoreRefused
from wolfscale.backup.reader import BackupReader
from wolfscale.backup.restore import Plan
from wolfscale.backup.service import offline_server, restore_into_service
from wolfscale.cli.common.transfer import Steps
from wolfscale.host.children import servers_on
from wolfscale.replication.mariadb.server.process import Account, open_connection
from wolfscale.replication.mariadb.server.server_files import read_server_files
from wolfscale.replication.recovery.clone_files import ASIDE
from wolfscale.replication.recovery.node_record import DataState, RecordStore
from wolfscale.replication.server_errors import AccountRefused

pytestmark = pytest.mark.mariadb

ROOT = Account(user="root", password="")


async def restore_cut_backup(service: Service, records: RecordStore) -> None:
    plan = Plan(reader=BackupReader(io.BytesIO(BACKUP[:200]), "the backup"))
    await restore_into_service(plan, service.server, records, Steps())


async def ask(service: Service, sql: str) -> str | None:
    async with await open_connection(service.server.socket_path, ROOT, proxy_header=b"") as connection:
        return (await connection.query(sql)).value


async def test_server_runs_on_with_its_data_when_a_restore_fails(tmp_path: Path) -> None:
    records = RecordStore.open(tmp_path / "record")
    async with external_service(used=False) as service:
        with pytest.raises(AccountRefused):
            await service.server.start_service()
        await ask(service, "CREATE USER clerk")
        [before] = servers_on(service.data)
        with pytest.raises(BackupUnreadable, match="is truncated"):
            await restore_cut_backup(service, records)
        [after] = await trio.to_thread.run_sync(servers_on, service.data)
        assert after != before
        assert await ask(service, "SELECT COUNT(*) FROM mysql.user WHERE user = 'clerk'") == "1"
        assert [path.name for path in service.directory.glob("data*")] == ["data"]

        await ask(service, "CREATE DATABASE mine")
        with pytest.raises(RestoreRefused, match=r"has databases \(mine\)"):
            await restore_cut_backup(service, records)
        assert servers_on(service.data) == [after]
    assert records.current.data is DataState.ABSENT


async def test_restore_that_fails_removes_no_log_and_no_data_that_it_could_not_move(tmp_path: Path) -> None:
    records = RecordStore.open(tmp_path / "record")
    async with external_service(used=False) as service:
        (service.data / "logs").mkdir()
        for name in ("server_audit.log", "logs/slow.log"):
            (service.data / name).write_text("a login")
        before = sorted(service.data.rglob("*"))
        with pytest.raises(BackupUnreadable):
            await restore_cut_backup(service, records)
        assert sorted(service.data.rglob("*")) == before
        (service.directory / f"data{ASIDE}" / "taken").mkdir(parents=True)
        with pytest.raises(RestoreRefused, match="cannot be moved"):
            await restore_cut_backup(service, records)
        assert sorted(service.data.rglob("*")) == before


async def test_restored_tables_that_are_encrypted_can_be_opened() -> None:
    async with external_service() as service:
        keys = service.directory / "keys"
        keys.write_text(f"1;{'0123456789abcdef' * 4}\n")
        service.configure_rightly(
            "plugin_load_add = file_key_management",
            f"file_key_management_filename = {keys}",
            "innodb_encrypt_tables = ON",
            "innodb_encrypt_log = ON",
        )
        async with await service.server.start_service() as connection:
            await connection.query("CREATE TABLE shop.kept (id INT) ENCRYPTED=YES ENGINE=InnoDB")
        await service.server.stop()
        files = read_server_files(service.server.program, service.server.options)
        scratch = service.directory / "scratch"
        scratch.mkdir()
        offline = offline_server(service.server, scratch, files.values)
        await offline.edit_data(service.data, ["INSERT INTO shop.kept VALUES (1);"])
        async with await service.server.start_service() as connection:
            assert (await connection.query("SELECT id FROM shop.kept")).value == "1"
