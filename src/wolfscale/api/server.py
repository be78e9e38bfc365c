"""This module serves the HTTP API with hypercorn, without an access log, until it is stopped or cancelled."""

import logging
import socket
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

import trio
from hypercorn.app_wrappers import ASGIWrapper
from hypercorn.config import Config as HypercornConfig
from hypercorn.trio.worker_context import WorkerContext

from wolfscale.api.access import AccessPolicy
from wolfscale.api.app import build_app
from wolfscale.api.errors import ApiBindError
from wolfscale.api.services import Services
from wolfscale.api.serving.connection import Connections
from wolfscale.api.serving.gate import DEFAULT_BODY_BYTES, HEADER_BYTES, Gate
from wolfscale.api.serving.requests import CountedRequests
from wolfscale.api.serving.unix_users import can_tell_users
from wolfscale.common import logs
from wolfscale.host.security.expiry import Renewable

log = logs.logger("wolfscale.api.server")

# When the node stops, open requests get this long to finish.
_GRACEFUL_SECONDS = 2.0
_BACKLOG = 128
_IDLE_SECONDS = 30.0
"""A connection is closed if it sends no complete request line and headers within this time."""
_HANDSHAKE_SECONDS = 10.0
DEFAULT_CONNECTIONS = 500


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerOptions:
    """These options configure the HTTP server.

    Attributes:
        policy: the access policy; by default only requests from this machine are admitted.
        tls: the TLS context for clients that use https; without one the port takes only plain http.
        body_bytes: the maximum size of a request body.
        connections: the maximum number of open connections.
        given: the operator's certificate in that context, which the caller keeps renewed.
    """

    policy: AccessPolicy = field(default_factory=AccessPolicy)
    tls: ssl.SSLContext | None = None
    body_bytes: int = DEFAULT_BODY_BYTES
    connections: int = DEFAULT_CONNECTIONS
    given: Renewable | None = None


def bind_http(address: str) -> socket.socket:
    """Return a listening socket for the HTTP server.

    Args:
        address: `host:port` or `[v6]:port`; port 0 takes a free port.

    Raises:
        ApiBindError: the address is in use or does not belong to this machine.
    """
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((host, int(port)))
        listener.listen(_BACKLOG)
    except OSError as error:
        listener.close()
        raise ApiBindError(address, error.strerror or str(error)) from error
    listener.setblocking(False)
    return listener


async def serve_http(
    services: Services,
    listener: socket.socket,
    *,
    stop: Callable[[], Awaitable[object]],
    options: ServerOptions = ServerOptions(),
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve HTTP until `stop` returns, then finish the open requests and close the listener.

    Args:
        services: the node's services, which the routes call.
        listener: the socket from `bind_http`, so that an address in use is a clear error at startup.
        stop: returns when the server is to stop, e.g. an event's `wait`. Cancelling stops it at once.
        options: the access policy, TLS and limits.
        task_status: reported as started when requests are accepted.
    """
    gate = Gate(build_app(services), options.policy, body_bytes=options.body_bytes)
    app = CountedRequests(partial(services.data_requests.serve, gate), services.requests)
    context = WorkerContext(None)
    if not (tells_users := await trio.to_thread.run_sync(can_tell_users, listener)):
        log.warning(
            "the kernel does not say who owns a socket, so even root needs a token for rows and "
            "administration over HTTP: load the module tcp_diag, allow AF_NETLINK, and restart the node"
        )
    connections = Connections(
        ASGIWrapper(app),  # type: ignore[arg-type]
        _hypercorn_config(),
        context,
        limit=options.connections,
        tls=options.tls,
        tells_users=tells_users,
    )
    accepting = trio.SocketListener(trio.socket.from_stdlib_socket(listener))
    async with accepting, trio.open_nursery() as serving:
        async with trio.open_nursery() as taking:
            taking.start_soon(
                partial(trio.serve_listeners, connections.serve, [accepting], handler_nursery=serving)
            )
            taking.start_soon(connections.close_idle_after, services.data_requests.draining)
            services.side_tasks.start(
                taking, "health history", lambda: services.health.run(services.status.status)
            )
            task_status.started()
            await stop()
            taking.cancel_scope.cancel()
        await context.terminated.set()
        serving.cancel_scope.deadline = trio.current_time() + _GRACEFUL_SECONDS


def _hypercorn_config() -> HypercornConfig:
    config = HypercornConfig()
    config.accesslog = None
    config.errorlog = logging.getLogger("hypercorn.error")
    config.keep_alive_timeout = _IDLE_SECONDS
    config.ssl_handshake_timeout = _HANDSHAKE_SECONDS
    config.h11_max_incomplete_size = HEADER_BYTES
    config.include_server_header = False
    return config
