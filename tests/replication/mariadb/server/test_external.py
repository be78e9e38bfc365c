"""A server under its own service: checked, adopted, started, stopped and killed by commands."""

import os
import signal
from pathlib import Path

import pytest
import trio

from tests.support.external_service import external_service
from tests.support.single_server import ACCOUNT, TIMEOUT_SECONDS, MemoryLog
from wolfscale.host.children import servers_on
from wolfscale.replication.mariadb.server import external as external_module
from wolfscale.replication.mariadb.server.external import BOOT_FILE, ExternalServer
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.mariadb.server.service import shell_commands, systemd_commands, unit_lines
from wolfscale.replication.mariadb.settings import Boot
from wolfscale.replication.recovery.boot import checkpoint_recovery, create_data, recover
from wolfscale.replication.recovery.decision import Position, decide
from wolfscale.replication.recovery.log_evidence import CommittedLog
from wolfscale.replication.recovery.node_record import RecordStore
from wolfscale.replication.server_errors import (
    ServerElsewhere,
    ServerFilesRefused,
    ServerStartFailed,
    SettingsRefused,
)


def test_unit_that_starts_its_server_again_is_refused() -> None:
    lines = unit_lines("Restart=on-abort\nUnitFileState=disabled\nExecStartPost=\n")
    assert [line for line, _ in lines] == ["Restart=no"]


def test_fact_24_unit_with_debians_start_script_is_refused() -> None:
    shown = "Restart=no\nUnitFileState=disabled\nExecStartPost={ path=/etc/mysql/debian-start ; argv[]=x }\n"
    assert [line for line, _ in unit_lines(shown)] == ["ExecStartPost="]


def test_unit_that_starts_with_the_machine_is_refused() -> None:
    assert "disable" in unit_lines("Restart=no\nUnitFileState=enabled\n")[0][0]


def test_unit_as_it_should_be_lacks_nothing() -> None:
    assert unit_lines("Restart=no\nUnitFileState=disabled\nExecStartPre=\nExecStartPost=\n") == []


def test_systemd_unit_gives_all_three_commands() -> None:
    commands = systemd_commands("mariadb")
    assert commands.kill == ("systemctl", "kill", "--kill-who=all", "--signal=SIGKILL", "mariadb")
    assert commands.unit == "mariadb"


@pytest.mark.mariadb
async def test_external_server_is_adopted_with_its_data_and_recovered_like_any_other() -> None:
    async with external_service() as service:
        database = service.database
        store = RecordStore.open(service.directory / "record")
        log = MemoryLog()
        await create_data(database, store)
        for _ in range(2):
            recovery = await recover(database, store, number=3)
            outcome = decide(recovery, store.current, CommittedLog(log, complete=True))
            assert outcome == Position()
            await checkpoint_recovery(database, store, outcome)
            assert await database.value("SELECT id FROM shop.item") == "1"
            assert await database.value("SELECT term FROM wolfscale.term") == "0"
            assert await database.value("SELECT @@server_id") == str(0x80000003)
            assert await database.value("SELECT @@read_only") == "1"
            assert await database.value("SELECT @@sync_binlog") == "0"
            assert database.process_id in servers_on(service.data)


@pytest.mark.mariadb
async def test_external_server_whose_configuration_lacks_lines_is_refused_with_them_and_stopped() -> None:
    async with external_service() as service:
        service.configure()
        with pytest.raises(SettingsRefused) as refused:
            await service.server.start(Boot())
        lines = [line for line, _ in refused.value.missing]
        assert lines == [f"!include {service.data / BOOT_FILE}", "relay_log = relay-wolfscale"]
        assert servers_on(service.data) == []
        service.configure(*lines[1:], "log_slave_updates = ON", lines[0])
        with pytest.raises(SettingsRefused) as again:
            await service.server.start(Boot())
        assert [line for line, _ in again.value.missing] == ["log_slave_updates = OFF"]


@pytest.mark.mariadb
async def test_external_server_is_stopped_in_order_and_its_end_is_noticed() -> None:
    async with external_service() as service:
        server = service.server
        await server.start(Boot())
        assert await server.stop()
        assert not await server.stop()
        await server.start(Boot())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(server.wait_exit)
            os.kill(server.process_id, signal.SIGKILL)
            with trio.fail_after(TIMEOUT_SECONDS):
                await server.wait_exit()


@pytest.mark.mariadb
async def test_external_server_gets_the_changed_password_of_the_nodes_account() -> None:
    async with external_service() as service:
        service.server.account = Account(password="another")
        database = service.database
        await database.start(Boot())
        assert await database.value("SELECT COUNT(*) FROM mysql.global_priv WHERE User = 'wolfscale'") == "1"
        assert await database.value("SELECT id FROM shop.item") == "1"
        assert await database.binlog_position() is None


@pytest.mark.mariadb
async def test_external_server_may_end_after_its_stop_command() -> None:
    async with external_service() as service:
        await service.server.start(Boot())
        stop = f"kill -TERM $(cat {service.directory / 'pid'})"
        service.server.commands = shell_commands("true", stop, "false")
        assert await service.server.stop()


@pytest.mark.mariadb
async def test_external_server_that_does_not_hear_its_kill_command_is_killed_all_the_same() -> None:
    async with external_service() as service:
        await service.server.start(Boot())
        service.server.commands = shell_commands("true", "true", "false")
        await service.server.kill()
        assert servers_on(service.data) == []


@pytest.mark.mariadb
async def test_external_server_whose_start_command_fails_says_what_it_printed() -> None:
    commands = shell_commands("echo no such unit >&2; exit 5", "true", "true")
    async with external_service(commands) as service:
        with pytest.raises(ServerStartFailed, match="no such unit"):
            await service.server.start(Boot())


@pytest.mark.mariadb
async def test_external_data_directory_of_another_server_is_noticed(tmp_path: Path) -> None:
    async with external_service() as service:
        await service.server.start(Boot())
        other = ExternalServer(
            data_directory=tmp_path,
            socket_path=service.server.socket_path,
            account=ACCOUNT,
            commands=shell_commands("true", "true", "true"),
        )
        with pytest.raises(ServerElsewhere, match="same server"):
            await other.start(Boot())


@pytest.mark.mariadb
async def test_external_server_that_ends_at_once_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(external_module, "ABSENT_SECONDS", 0.1)
    async with external_service() as service:
        service.configure("no_such_option = 1")
        with pytest.raises(ServerFilesRefused, match="unknown variable 'no_such_option="):
            await service.server.start(Boot())
