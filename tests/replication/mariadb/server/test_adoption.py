"""Somebody's running server: left alone until it can be the node's, then taken over with its data."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest
import trio

from tests.support.external_service import Service, external_service
from tests.support.single_server import ACCOUNT, TIMEOUT_SECONDS, Node
from wolfscale.cli.questions import found_server
from wolfscale.demo.plan import free_ports
from wolfscale.host.children import servers_on
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.replication.mariadb.server.process import Account, open_connection
from wolfscale.replication.mariadb.server.server_files import read_server_files
from wolfscale.replication.mariadb.settings import Boot
from wolfscale.replication.recovery.boot import create_data
from wolfscale.replication.recovery.decision import Position
from wolfscale.replication.recovery.durable_ddl_marker import DurableDdlMarker
from wolfscale.replication.recovery.node_record import RecordStore
from wolfscale.replication.server_errors import ServerElsewhere, ServerFilesRefused

pytestmark = pytest.mark.mariadb


@asynccontextmanager
async def running_service(*lines: str) -> AsyncIterator[tuple[Service, Connection]]:
    """A server as its owner runs it, and a session on it."""
    async with external_service() as service:
        service.configure(*lines)
        await trio.run_process(service.server.commands.start)

        with trio.fail_after(TIMEOUT_SECONDS):
            session = None
            while session is None:
                with suppress(ConnectionLost):
                    session = await open_connection(service.server.socket_path, ACCOUNT, proxy_header=b"")
        async with session:
            yield service, session


def adopted_node(service: Service, store: RecordStore) -> Node:
    """What the helpers for a node's own server do, over this one."""
    node = Node(service.directory)
    node.database, node.store = service.database, store
    node.ddl_marker = DurableDdlMarker(store)
    return node


async def whats(service: Service) -> str:
    return "; ".join(obstacle.what for obstacle in await service.server.obstacles(adopts=True))


async def test_running_server_serves_until_its_files_are_right_and_is_taken_over_as_it_is() -> None:
    its_own = (
        "log_bin = mysql-bin",
        "server_id = 3",
        "gtid_domain_id = 7",
        "character_set_server = latin1",
        "wait_timeout = 77",
        "autocommit = 0",
        "default_time_zone = '+03:00'",
        "group_concat_max_len = 99",
        "max_join_size = 1",
        "transaction_isolation = READ-COMMITTED",
    )
    async with running_service(*its_own) as (service, session):
        for statement in (
            "CREATE TABLE shop.old (id INT) ENGINE=MyISAM",
            "INSERT INTO shop.old VALUES (1), (1), (2)",
            *(f"INSERT INTO shop.item VALUES ({number})" for number in range(10, 20)),
            "COMMIT",
            "SET GLOBAL gtid_slave_pos = '9-1-100'",
            "CHANGE MASTER 'other' TO MASTER_HOST = '127.0.0.1', MASTER_PORT = 1",
        ):
            await session.query(statement)
        store = RecordStore.open(service.directory / "record")
        before = set(servers_on(service.data))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(create_data, service.database, store)
            assert "relay_log = relay-wolfscale" in await whats(service)
            # What a node does that is told to stop meanwhile.
            await service.server.kill()
            assert (await session.query("SELECT COUNT(*) FROM shop.old")).value == "3"
            assert before <= set(servers_on(service.data))
            service.configure_rightly(*its_own)
        node = adopted_node(service, store)
        assert await node.boot() == Position()
        database = service.database
        assert await database.value("CHECKSUM TABLE shop.old") is not None
        assert await database.value("SELECT COUNT(*) FROM shop.old") == "3"
        assert await database.value("SELECT @@gtid_current_pos") == ""
        assert (await database.query("SHOW ALL SLAVES STATUS")).rows == []
        isolation = "name IN ('tx_isolation', 'transaction_isolation')"  # both in later versions
        settings = "SELECT name, value, quoted FROM wolfscale.global_settings"
        isolated = await database.query(f"{settings} WHERE {isolation}")
        assert {row[1:] for row in isolated.rows} == {("READ-COMMITTED", "1")}
        kept = await database.query(f"{settings} WHERE NOT {isolation}")
        assert kept.rows == [
            ("autocommit", "OFF", "0"),
            ("character_set_server", "latin1", "1"),
            ("collation_server", "latin1_swedish_ci", "1"),
            ("event_scheduler", "OFF", "1"),
            ("group_concat_max_len", "99", "0"),
            ("time_zone", "+03:00", "1"),
            ("wait_timeout", "77", "0"),
        ]
        # InnoDB goes on naming the binlogs of before until it has forgotten them.
        async with node.primary(1) as primary:
            await primary.execute("INSERT INTO shop.item VALUES (2)")
            written = await database.binlog_position()
            await database.kill()
        assert (await node.boot()).gtid == written


async def test_server_that_should_not_be_taken_over_is_not_and_says_why() -> None:
    port = free_ports(1)[0]
    async with running_service("skip_networking = OFF", f"port = {port}") as (service, session):
        await session.query("CHANGE MASTER 'other' TO MASTER_HOST = '127.0.0.1', MASTER_PORT = 1")
        await session.query("START ALL SLAVES")
        assert "is a replica of 127.0.0.1:1" in await whats(service)
        await session.query("STOP ALL SLAVES")
        assert "is a replica" not in await whats(service)

        service.server.account = Account(password="another")
        refusal = (await service.server.obstacles(adopts=True))[-1]
        assert "Access denied" in refusal.what
        assert not any("another" in command for command in refusal.commands)
        await session.query(refusal.commands[1])
        assert "lacks privileges" in await whats(service)
        await session.query(refusal.commands[2])
        assert "privileges" not in await whats(service)

        found = found_server(port)
        assert found["database", "data_dir"] == str(service.data)
        assert found["database", "options"] == list(service.server.options)

        service.server.port = port
        assert "uses other paths" not in await whats(service)
        service.server.data_directory = service.directory
        assert f'data_dir = "{service.data}"' in await whats(service)
        service.server.data_directory = service.data


async def test_server_that_leaves_schemas_out_of_its_binlog_is_not_stopped() -> None:
    async with external_service() as service:
        service.configure_rightly("binlog_do_db = shop", "binlog-ignore-db = other")
        assert "have `binlog_do_db=shop`, `binlog-ignore-db=other`" in await whats(service)
        service.configure_rightly()
        assert await whats(service) == ""


async def test_server_that_checks_passwords_is_told_to_take_the_nodes_account() -> None:
    async with running_service("plugin_load_add = simple_password_check") as (service, session):
        service.server.account = Account(password="another")
        [refusal] = [each for each in await service.server.obstacles(adopts=True) if each.of_its_data]
        for statement in "".join(refusal.commands[1:-1]).split(";")[:-1]:
            await session.query(statement)
        assert await session.value("SELECT @@strict_password_validation") == "1"
        service.configure_rightly("plugin_load_add = simple_password_check")
        assert await whats(service) == ""


async def test_server_at_another_socket_is_found_or_told_at_once() -> None:
    async with external_service() as service:
        right = service.server.socket_path
        service.server.socket_path = str(service.directory / "elsewhere")
        with pytest.raises(ServerElsewhere, match=right):
            await service.server.start(Boot())
        service.server = type(service.server)(
            data_directory=service.data,
            socket_path=service.server.socket_path,
            account=ACCOUNT,
            commands=service.server.commands,
            options=service.server.options,
            follow_socket=True,
        )
        await service.server.start(Boot())
        assert service.server.socket_path == right


def test_files_of_a_server_are_read_by_its_program(tmp_path: Path) -> None:
    files, more = tmp_path / "my.cnf", tmp_path / "conf.d" / "a.cnf"
    more.parent.mkdir()
    more.write_text("[mariadbd]\nsocket = its.sock\nlog_error = its.err\n!include /nowhere/boot.cnf\n")
    files.write_text(f"[mariadbd]\ndatadir = {tmp_path}\n!includedir {more.parent}\n")
    program = Path("/usr/sbin/mariadbd")
    found = read_server_files(program, (f"--defaults-file={files}",))
    assert found.data_directory == tmp_path
    assert found.socket_path == f"{tmp_path}/its.sock"
    assert found.error_log == tmp_path / "its.err"
    assert found.paths == (files, more, Path("/nowhere/boot.cnf"))
    assert found.place_for_more == more.parent / "99-wolfscale.cnf"
    files.write_text("[mariadbd]\nno_such_thing = 1\n")
    with pytest.raises(ServerFilesRefused, match="no_such_thing"):
        read_server_files(program, (f"--defaults-file={files}",))
