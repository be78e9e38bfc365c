"""What keeps a server from starting although its data is good must not cost that data."""

import socket
from dataclasses import replace

import pytest

from tests.support.single_server import ACCOUNT, OPTIONS, Node, fresh_node
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.mariadb.settings import Boot, ServerOptions
from wolfscale.replication.server_errors import ServerStartFailed

pytestmark = pytest.mark.mariadb


async def _failure(node: Node, options: ServerOptions) -> ServerStartFailed:
    server = ManagedServer(node.directory, account=ACCOUNT, options=options)
    with pytest.raises(ServerStartFailed) as failed:
        await server.start(Boot())
    return failed.value


@pytest.mark.parametrize(
    ("option", "expected"),
    [
        ("--max-conections=500", "unknown variable 'max-conections="),
        ("--fast", "unknown option '--fast'"),
        ("max-connections=500", "Too many arguments"),
        ("--sql-mode=STRICT", "Error while setting value 'STRICT'"),
        ("--innodb-flush-method=fast", "Error while setting value 'fast'"),
        ("--character-set-server=utf9", "'utf9' is not a compiled character set"),
    ],
)
async def test_wrong_option_is_named_and_no_fault_of_the_data(option: str, expected: str) -> None:
    async with fresh_node() as node:
        failure = await _failure(node, replace(OPTIONS, extra=(*OPTIONS.extra, option)))
    assert not failure.data_may_be_why
    assert expected in str(failure)
    assert "correct `[database] options`" in str(failure)


async def test_port_of_another_program_is_no_fault_of_the_data() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        async with fresh_node() as node:
            failure = await _failure(node, replace(OPTIONS, port=port))
    assert not failure.data_may_be_why
    assert "Address already in use" in str(failure)


async def test_too_little_memory_is_no_fault_of_the_data() -> None:
    async with fresh_node() as node:
        # More than any process can address.
        failure = await _failure(node, replace(OPTIONS, buffer_pool_mb=900_000_000))
    assert not failure.data_may_be_why
    assert "Free some memory" in str(failure)


async def test_damaged_data_may_be_why() -> None:
    async with fresh_node() as node:
        (node.server.data_directory / "ibdata1").write_bytes(b"no tablespace")
        assert (await _failure(node, OPTIONS)).data_may_be_why
