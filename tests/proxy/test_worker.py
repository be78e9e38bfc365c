"""A worker as a process would run it: a control stream, listening sockets, real servers."""

import functools
import socket
from typing import Any

import pytest
import trio

from tests.support.proxy.pair import Cluster, Pair, cluster, rows
from tests.support.proxy.raw_client import raw_client
from tests.support.waiting import until
from wolfscale.app.proxies import worker
from wolfscale.app.proxies.worker_options import WorkerOptions
from wolfscale.common import logs
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.control_stream import serve_control
from wolfscale.proxy.cluster.node_backends import open_local_socket
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers, shared_memory
from wolfscale.proxy.cluster.view import View, Views

pytestmark = pytest.mark.mariadb


async def test_worker_serves_what_its_control_stream_tells_and_ends_with_it(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = Cluster(servers, leads=False)
    node.change(database_socket=servers.replica.socket_path)
    seen: list[str] = []
    counters: dict[str, int] = {}

    async def handle(name: str, arguments: dict[str, Any]) -> Any:
        if name == "report":
            counters.update(arguments["counters"])
            return None
        if name != "report_unchecked_reads":  # as often as its reads last
            seen.append(name)
        if name == "plain_names":
            return {"rebound": 0, "plain": [True]}
        return await node.account_rows(arguments["user"]) if name == "accounts" else None

    async def open_leader(_links: object, view: View, proxy_header: bytes) -> trio.abc.Stream:
        assert view.writable
        return await node.open_leader(proxy_header)

    async def request_login(_links: object, _view: View, request: bytes, pipelined: bool) -> trio.abc.Stream:
        return await node.request_login(request, pipelined=pipelined)

    monkeypatch.setattr(worker.LeaderLinks, "open", open_leader)
    monkeypatch.setattr(worker.LeaderLinks, "request_login", request_login)
    listening = socket.create_server(("127.0.0.1", 0))
    node.address = listening.getsockname()
    proxy_end, node_end = socket.socketpair()
    stream = trio.SocketStream(trio.socket.from_stdlib_socket(node_end))
    passing, passed_on = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    memory = shared_memory(2)
    views = Views(node.views.current, progress=Progress(SharedNumbers(memory)))

    async def publish() -> None:
        while True:
            view = node.views.current
            views.progress.note(
                term=view.term, committed=view.committed_sequence, applied=view.applied_sequence
            )
            views.update(view)
            await node.views.changes.wait()

    async with trio.open_nursery() as nursery, trio.open_nursery() as node_tasks:
        node_tasks.start_soon(node.watch)
        node.link_to_leader(node_tasks)
        node_tasks.start_soon(publish)
        node_tasks.start_soon(functools.partial(serve_control, is_local=True), stream, views, handle)
        nursery.start_soon(worker._run, _options(listening, proxy_end, passed_on, memory))

        def client() -> None:
            with node.connect() as connection:
                rows(connection, "CREATE TABLE worked (a INT)")
                assert rows(connection, "SELECT COUNT(*) FROM worked") == [(0,)]
                rows(connection, "DROP TABLE worked")

        await node.run(client)
        # The end of a DDL marker and the counters are told after the client has its response.
        await until(
            lambda: (
                seen.count("intent_begin") == seen.count("intent_end") and counters.get("local_statements")
            )
        )
        node_tasks.cancel_scope.cancel()
        passing.close()
    seen.remove("plain_names")
    seen.remove("leader_link")
    # The mark of the first statement may have served the second too, or end while that one's begins.
    assert seen[:2] == ["accounts", "intent_begin"]
    assert sorted(seen[2:]) in (["intent_end"], ["intent_begin", "intent_end", "intent_end"])


def _options(
    listening: socket.socket, control: socket.socket, peers: socket.socket, memory: int
) -> WorkerOptions:
    reads, node_end = socket.socketpair()
    node_end.close()  # At the level `node` the worker asks nothing.
    return WorkerOptions(
        name="n1",
        secret=b"secret",
        certificates=None,
        listen_descriptor=listening.detach(),
        control_descriptor=control.detach(),
        bell_descriptor=reads.dup().detach(),
        reads_descriptor=reads.detach(),
        peers_descriptor=peers.detach(),
        numbers_descriptor=memory,
        place=1,
        settings=ProxySettings(max_connections=10, consistency=Level.NODE),
        tls=None,
        log_format=logs.current_format(),
        log_level=logs.current_level(),
    )


@pytest.mark.parametrize("path", [None, "/nowhere/mariadb.sock"])
async def test_local_socket_that_is_not_there_is_an_os_error(path: str | None) -> None:
    with pytest.raises(OSError):  # noqa: PT011
        await open_local_socket(View(database_socket=path), b"")


async def test_local_read_never_goes_back_behind_what_the_leader_showed(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        other = await servers.primary.connect()
        async with other:
            for _ in range(50):
                await other.query("INSERT INTO demo.t (v) VALUES ('other')")
                seen = await client.query("SELECT COUNT(*) FROM t WHERE v = 'other' FOR UPDATE")
                assert await client.query("SELECT COUNT(*) FROM t WHERE v = 'other'") == seen
            await other.query("DELETE FROM demo.t WHERE id > 3")
        assert proxy.listener.statistics.local_statements == 50
