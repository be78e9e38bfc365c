"""A proxy worker runs the requests for data that its node sends."""

import importlib
import socket
from contextlib import suppress
from typing import Any

import trio

from wolfscale.api.data.messages import DataService
from wolfscale.cluster.http_sql.calls import Call, DataOptions, Described, Reply, call_stream
from wolfscale.cluster.http_sql.gateway import Gateway
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.listener import Listener


async def serve_data(listener: Listener, backends: Backends, options: DataOptions) -> None:
    """Respond to the node's requests in sessions of a listener that serves, until the node is gone."""
    calls = call_stream(NonblockingStream(socket.socket(fileno=options.descriptor)))

    async def respond(service: DataService, call: Call) -> None:
        async def describe(what: dict[str, Any]) -> None:
            with suppress(trio.BrokenResourceError):
                await calls.send(Described(call.number, what))

        response = await service.respond(call.request, describe)
        with suppress(trio.BrokenResourceError):
            await calls.send(Reply(call.number, response))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(calls.run)
        service = None
        while isinstance(call := await calls.receive(), Call):
            if service is None:
                # Most workers never get a request, and need not load pydantic.
                module = await trio.to_thread.run_sync(importlib.import_module, "wolfscale.api.data.requests")
                service = module.Requests(Gateway(listener, backends, options, nursery))
            nursery.start_soon(respond, service, call)
        nursery.cancel_scope.cancel()
