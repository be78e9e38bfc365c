"""The sockets that clients connect to, while the system lets no connection be accepted."""

import errno
import io
import socket

import pytest
import trio

from wolfscale.common import logs
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.proxy import entrance
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.entrance import accept_clients
from wolfscale.proxy.relay.relay import Relay


class Full(socket.socket):
    """Accepts nobody for some attempts."""

    attempts = 0

    def accept(self) -> tuple[socket.socket, object]:
        self.attempts += 1
        if self.attempts <= 3:
            raise OSError(errno.EMFILE, "Too many open files")
        return super().accept()


async def test_client_waits_for_open_files_and_the_way_out_is_logged_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(entrance, "RETRY_SECONDS", 0.01)
    lines = io.StringIO()
    logs.configure(stream=lines)
    listening = Full()
    listening.bind(("127.0.0.1", 0))
    listening.listen()
    engine = Relay(Views(View()))
    came = trio.Event()

    def welcome(stream: NonblockingStream) -> None:
        stream.close()
        came.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(engine.run)
        nursery.start_soon(accept_clients, [listening], engine, welcome)
        async with await trio.open_tcp_stream(*listening.getsockname()):
            with trio.fail_after(60):
                await came.wait()
        nursery.cancel_scope.cancel()
    assert listening.attempts == 4
    assert listening.fileno() == -1
    (line,) = lines.getvalue().splitlines()
    assert "LimitNOFILE" in line


async def test_worker_that_gives_way_takes_the_clients_that_no_other_worker_takes() -> None:
    engine = Relay(Views(View()))
    welcomed, came = trio.open_memory_channel[NonblockingStream](3)
    listening = socket.create_server(("127.0.0.1", 0))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(engine.run)
        nursery.start_soon(accept_clients, [listening], engine, welcomed.send_nowait, lambda: True)
        for _ in range(3):
            async with await trio.open_tcp_stream(*listening.getsockname()):
                with trio.fail_after(60):
                    (await came.receive()).close()
        nursery.cancel_scope.cancel()
    assert listening.fileno() == -1
