"""`wolfscale proxy` as a process beside a cluster under test, and what its clients ask."""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pymysql
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.forked_nodes import ForkedCommand
from tests.support.waiting import TIMEOUT, until
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.plan import LOOPBACK, free_ports
from wolfscale.demo.processes import wait_ended


class StandaloneProxy:
    """A running one.

    Attributes:
        port: where it takes clients.
        terminate: sends it SIGTERM.
        pid: its process id.
    """

    def __init__(
        self, port: int, log: Path, terminate: Callable[[], None] = lambda: None, pid: int = 0
    ) -> None:
        self.terminate = terminate
        self.pid = pid
        self.port = port
        self._log = log
        self.config_path = log.with_suffix(".toml")

    def connect(self, *, user: str = ACCOUNT, password: str = PASSWORD, **options: Any) -> Client:
        """A client, autocommit on; blocks."""
        return pymysql.connect(
            host=LOOPBACK,
            port=self.port,
            user=user,
            password=password,
            database=DATABASE,
            autocommit=True,
            charset="utf8mb4",
            connect_timeout=30,
            read_timeout=int(TIMEOUT),
            write_timeout=int(TIMEOUT),
            **options,
        )

    async def clients(self, count: int) -> list[Client]:
        """Several clients, one after the other."""
        return [await trio.to_thread.run_sync(self.connect) for _ in range(count)]

    @property
    def log(self) -> str:
        """What it has logged."""
        return self._log.read_text(encoding="utf-8")


@asynccontextmanager
async def standalone_proxy(
    cluster: ClusterUnderTest,
    peers: Sequence[int] = (1,),
    *,
    servers: int | None = None,
    patch: Callable[[], None] | None = None,
    **settings: object,
) -> AsyncIterator[StandaloneProxy]:
    """Run a proxy that is given some of the cluster's nodes; as soon as it knows all that have a MariaDB.

    Args:
        cluster: running.
        peers: the nodes' numbers.
        servers: how many nodes have a MariaDB; None: all.
        patch: see `ForkedCommand`.
        settings: keys under [proxy].
    """
    [port] = free_ports(1)
    directory = cluster.plan.directory
    config, log = directory / f"proxy-{port}.toml", directory / f"proxy-{port}.log"
    settings.setdefault("read_wait_ms", 1000)  # as in `ClusterUnderTest`
    keys = "".join(f"{name} = {value}\n" for name, value in settings.items())
    addresses = [cluster.node(number).peer_address for number in peers]
    config.write_text(
        f'[node]\nid = "proxy"\ndata_dir = "{directory / "proxy"}"\n'
        f'[cluster]\npeers = {addresses}\nsecret_file = "{cluster.plan.secret_path}"\n'
        f'[proxy]\nbind_address = "{LOOPBACK}:{port}"\n{keys}',
        encoding="utf-8",
    )
    log.write_bytes(b"")  # an earlier one may have had the same port
    process = ForkedCommand(["proxy", "--config", str(config)], log, patch=patch)
    proxy = StandaloneProxy(port, log, process.terminate, process.pid)
    try:
        await wait_following(process, log, servers or len(cluster.numbers))
        yield proxy
    except BaseException:
        print(proxy.log)
        raise
    finally:
        process.terminate()
        with trio.fail_after(TIMEOUT, shield=True):
            await wait_ended(process.pid)


async def wait_following(process: ForkedCommand, log: Path, nodes: int) -> None:
    """Wait until a standalone proxy has reached so many nodes."""

    def follows_all() -> bool:
        text = log.read_text(encoding="utf-8")
        assert process.poll() is None, text
        return text.count("this proxy has opened a control connection to a node") >= nodes

    await until(follows_all, "the proxy to follow the nodes")


def rows(client: Client, sql: str) -> list[tuple[Any, ...]]:
    """A statement's response; blocks."""
    with client.cursor() as cursor:
        cursor.execute(sql)
        return list(cursor.fetchall())


def reads_at(client: Client) -> str:
    """Where the session would read now, by name: "leader" or a node's."""
    name = rows(client, "WOLFSCALE EXPLAIN SELECT * FROM users")[0][0]
    assert isinstance(name, str)
    return name


def status(client: Client, name: str) -> str:
    """One line of SHOW WOLFSCALE STATUS."""
    [(_, value)] = rows(client, f"SHOW WOLFSCALE STATUS LIKE 'Wolfscale_{name}'")
    assert isinstance(value, str)
    return value
