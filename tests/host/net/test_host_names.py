"""A host's last good address serves until a lookup gives another."""

import math
import socket
import threading

import pytest
import trio

from tests.support.waiting import until
from wolfscale.host.net import host_names
from wolfscale.host.net.host_names import HostNames

OLD, NEW, REFUSING = "127.0.0.1", "127.0.0.2", "127.0.0.3"


class NameServer:
    """It knows every name, and hangs for `db` while `responds` is clear."""

    def __init__(self):
        self.addresses, self.lookups = [OLD], 0
        self.responds = threading.Event()
        self.responds.set()
        self._real = socket.getaddrinfo

    def __call__(self, host, port, *values, **named):
        if host not in ("db", "other"):
            return self._real(host, port, *values, **named)
        if host == "db":
            self.lookups += 1
            self.responds.wait()
        if not self.addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [each for address in self.addresses for each in self._real(address, port, *values, **named)]


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr(socket, "getaddrinfo", made := NameServer())
    yield made
    made.responds.set()


@pytest.fixture
def port():
    with socket.create_server((OLD, 0)) as old, socket.socket() as refusing:
        port = old.getsockname()[1]
        refusing.bind((REFUSING, port))
        with socket.create_server((NEW, port)):
            yield port


async def reached(names, port, name="db"):
    async with await names.connect(name, port) as stream:
        return stream.socket.getpeername()[0]


async def test_hung_lookup_costs_one_thread_and_no_connection(server, port):
    names = HostNames()
    await reached(names, port)
    server.responds.clear()
    assert [await reached(names, port) for _ in range(50)] == [OLD] * 50
    assert await reached(names, port, "other") == OLD
    assert server.lookups <= 2
    assert not trio.to_thread.current_default_thread_limiter().borrowed_tokens


async def test_quick_lookup_replaces_the_address_and_a_failed_one_does_not(server, port, monkeypatch):
    monkeypatch.setattr(host_names, "LOOKUP_SECONDS", math.inf)
    names = HostNames()
    for addresses, expected in (([OLD], OLD), ([REFUSING, NEW], NEW), ([], NEW)):
        server.addresses = addresses
        assert await reached(names, port) == expected


async def test_name_that_never_had_an_address_fails_with_the_reason(server, port):
    server.addresses = []
    with pytest.raises(OSError, match="db has no address") as raised:
        await reached(HostNames(), port)
    assert isinstance(raised.value.__cause__, socket.gaierror)


async def test_lookup_that_outlasts_its_caller_serves_the_next(server, port):
    names = HostNames()
    server.responds.clear()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(reached, names, port)
        await until(lambda: server.lookups)
        nursery.cancel_scope.cancel()
    server.responds.set()
    assert await until(lambda: names.known) == (("db", (OLD,)),)


async def test_worker_uses_the_address_of_its_node_and_hears_of_a_refusal(server, port):
    server.responds.clear()
    assert await reached(HostNames(lambda: (("db", (NEW,)),)), port) == NEW
    with pytest.raises(OSError, match="failed"):
        await reached(HostNames(lambda: (("db", (REFUSING,)),)), port)


async def test_slow_lookup_ends_the_wait_for_an_unresponsive_address(server, port, monkeypatch):
    names, connect = HostNames(), trio.open_tcp_stream
    await reached(names, port)

    async def old_is_unresponsive(address, port):
        if address == OLD:
            server.responds.set()
            await trio.sleep_forever()
        return await connect(address, port)

    monkeypatch.setattr(trio, "open_tcp_stream", old_is_unresponsive)
    server.responds.clear()
    server.addresses = [NEW]
    assert await reached(names, port) == NEW
