"""`wolfscale status` asks a node with this client, since importing trio would take a third of its time."""

import socket
import threading
from concurrent.futures import Future
from contextlib import ExitStack

from pydantic import BaseModel

from wolfscale.api.calls import (
    CHUNK_BYTES,
    DEFAULT_TIMEOUT_SECONDS,
    Access,
    Call,
    Diagnosis,
    Exchange,
    HttpResponse,
    validated,
)
from wolfscale.api.models import NodeStatus


def fetch_status(
    endpoint: str, *, access: Access, timeout_seconds: float = DEFAULT_TIMEOUT_SECONDS
) -> NodeStatus:
    """Fetch a node's own status, as `client.fetch_status` does."""
    return _fetch(NodeStatus, endpoint, "/status", access, timeout_seconds)


def fetch_diagnosis(
    endpoint: str, *, access: Access, timeout_seconds: float = DEFAULT_TIMEOUT_SECONDS
) -> Diagnosis:
    """Fetch a node's status and findings together, as `client.fetch_diagnosis` does."""
    return _fetch(Diagnosis, endpoint, "/dashboard/data", access, timeout_seconds)


def _fetch[Model: BaseModel](
    model: type[Model], endpoint: str, path: str, access: Access, seconds: float
) -> Model:
    call = Call.of(endpoint, path, access)
    response = _send_within(call, seconds)
    if (secure := call.again_after(response)) is not None:
        response = _send_within(secure, seconds)
    return validated(model, endpoint, response, access)


def _send_within(call: Call, seconds: float) -> HttpResponse:
    """Send a call in a thread, since a socket's timeout covers only one wait, and no look-up of a name."""
    outcome = Future[HttpResponse]()

    def send() -> None:
        try:
            outcome.set_result(_send(call, 2 * seconds))
        except Exception as error:
            outcome.set_exception(error)

    threading.Thread(target=send, name="request", daemon=True).start()
    try:
        return outcome.result(seconds)
    except TimeoutError:
        raise call.timed_out(seconds) from None


def _send(call: Call, seconds: float) -> HttpResponse:
    target, context, exchange = call.target, call.tls_context(), Exchange(call)
    # A name with an empty label cannot even be encoded.
    with call.explaining(UnicodeError), ExitStack() as stack:
        stream = stack.enter_context(socket.create_connection((target.host, target.port), seconds))
        if context is not None:
            stream = stack.enter_context(context.wrap_socket(stream, server_hostname=target.host))
        stream.sendall(exchange.request)
        while (response := exchange.feed(stream.recv(CHUNK_BYTES))) is None:
            pass
        return response
