"""The gate runs before the routes: it authorizes requests, limits their size, and adds response headers.

It is plain ASGI, since the usual middleware needs asyncio and does not run on trio. The routes see the
caller's scope as `request.state.scope`, and the request's line of the audit trail through `entry_of`. They
get a body that has already arrived, so no route waits for a client.
"""

import json
from collections.abc import Awaitable, Callable, Iterable, MutableMapping, Sequence
from typing import Any, Final

import trio

from wolfscale.api.access import AccessPolicy, Asked, Granted, Preflight, Refused, decide
from wolfscale.api.problems import ProblemBody, internal_error
from wolfscale.api.serving.audit_trail import Entry
from wolfscale.api.serving.origins import Headers, is_forwarded, plain_address
from wolfscale.api.serving.scopes import is_safe, rule_of
from wolfscale.api.serving.unix_users import UserNames
from wolfscale.common import logs

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]

log = logs.logger("wolfscale.api.gate")

DEFAULT_BODY_BYTES: Final = 4 << 20
HEADER_BYTES: Final = 32 << 10
"""The request line and the headers together may have at most this many bytes."""
BODY_SECONDS: Final = 60.0
"""A request's body must arrive within this timeout."""
_REFUSED_BODY_BYTES: Final = 64 << 10
_REFUSED_BODY_SECONDS: Final = 2.0
"""A refused request's body is read up to these limits, so that the client gets the response, not a reset."""

SECURITY_HEADERS: Final = (
    # No page of another site may load a response as a script, style or frame.
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "no-referrer"),
)
# Responses show the current state, so a cached one would be wrong.
_CACHE = ("cache-control", "no-store")


class Gate:
    """The gate is an ASGI middleware that authorizes and limits requests before the application sees them.

    Args:
        app: the application that handles authorized requests.
        policy: the access policy.
        body_bytes: the maximum size of a request body.
    """

    def __init__(self, app: App, policy: AccessPolicy, *, body_bytes: int = DEFAULT_BODY_BYTES) -> None:
        self._app = app
        self._policy = policy
        self._body_bytes = body_bytes
        self._users = UserNames()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one ASGI call: check an HTTP request, pass lifespan events on, or close a WebSocket."""
        if scope["type"] == "http":
            await self._respond(scope, receive, send)
        elif scope["type"] == "lifespan":
            await self._app(scope, receive, send)
        else:
            await send({"type": "websocket.close"})

    async def _respond(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = _headers(scope)
        client = scope.get("client")
        asked = Asked(
            method=scope["method"],
            path=scope["path"],
            scheme=scope["scheme"],
            peer=client[0] if client else None,
            headers=headers,
            # The owner of a proxy's socket is not the caller.
            user=None if is_forwarded(headers) else scope.get("state", {}).get("unix_user"),
        )
        if "authorization" in headers:
            await self._policy.tokens.refresh()
        decision = decide(asked, self._policy)
        if asked.token is not None and asked.peer is not None:
            self._policy.previous_tokens.note(asked.token, str(plain_address(asked.peer)))
        # A health check leaves no line, and must not wait for a user's name.
        is_silent = isinstance(decision, Granted) and is_safe(asked.method)
        entry = Entry(
            asked,
            None if is_silent or asked.token is None else self._policy.tokens.name_of(asked.token),
            None if is_silent or asked.user is None else await self._users.name_of(asked.user),
        )

        async def send_noted(message: Message) -> None:
            entry.note_response(message)
            if message["type"] == "http.response.body" and not message.get("more_body", False):
                entry.write()  # before the client can have its response
            await send(message)

        if isinstance(decision, Refused):
            entry.write_refusal(decision.status, decision.error)
        try:
            if isinstance(decision, Granted):
                state = {**scope.get("state", {}), "scope": decision.scope, "audit": entry}
                await self._pass_to_app({**scope, "state": state}, headers, decision, receive, send_noted)
            else:
                await _turn_away(decision, receive, send_noted)
        finally:
            entry.write()

    async def _pass_to_app(
        self, scope: Scope, headers: Headers, granted: Granted, receive: Receive, send: Send
    ) -> None:
        length = headers.get("content-length", ("0",))[0]
        body: bytes | Refused
        if _size(scope) > HEADER_BYTES:
            body = _LONG_HEADERS
        elif length.isascii() and length.isdigit() and int(length) > self._body_bytes:
            body = self._too_large()
        elif (unusable := _unusable_type(scope["method"], scope["path"], headers)) is not None:
            body = unusable
        else:
            body = await self._body(receive)
        if isinstance(body, Refused):
            whole = await _discard(receive)
            ending = () if whole else (("connection", "close"),)
            await _send_problem(send, body, (*granted.headers, *ending))
            return
        started = finished = False

        async def send_on(message: Message) -> None:
            nonlocal started, finished
            if message["type"] == "http.response.start":
                started = True
                message["headers"] = _completed(message.get("headers", []), granted.headers)
            elif message["type"] == "http.response.body":
                finished = not message.get("more_body", False)
            await send(message)

        # The routes know only GET; the server omits the body of a response to HEAD.
        asked = {**scope, "method": "GET" if scope["method"] == "HEAD" else scope["method"]}
        try:
            await self._app(asked, _repeating(body, receive), send_on)
        except Exception as error:
            log.error("a request failed", error=error, method=scope["method"], path=scope["path"])
            if not started:
                await _send_problem(send, _INTERNAL, granted.headers)
            elif not finished:
                raise  # the server aborts the connection, so that half a response does not look complete

    async def _body(self, receive: Receive) -> bytes | Refused:
        body = bytearray()
        with trio.move_on_after(BODY_SECONDS):
            while True:
                message = await receive()
                if message["type"] != "http.request":
                    return _DISCONNECTED
                body += message.get("body", b"")
                if len(body) > self._body_bytes:
                    return self._too_large()
                if not message.get("more_body", False):
                    return bytes(body)
        return _SLOW

    def _too_large(self) -> Refused:
        return Refused(
            status=413,
            error="body_too_large",
            message=f"the body has more than {self._body_bytes} bytes: send it in parts, or raise "
            "max_body_kb in [api]",
            field="body",
        )


_LONG_HEADERS: Final = Refused(
    status=431,
    error="headers_too_large",
    message=f"the request's line and headers have more than {HEADER_BYTES} bytes",
)
_INTERNAL: Final = Refused(status=500, error="internal_error", message=str(internal_error()))
_DISCONNECTED: Final = Refused(
    status=400, error="incomplete_body", message="the body ended early", field="body"
)
_SLOW: Final = Refused(
    status=408,
    error="body_too_slow",
    message=f"the body did not arrive within {BODY_SECONDS:g} seconds",
    field="body",
)


def _size(scope: Scope) -> int:
    line = len(scope["raw_path"]) + len(scope["query_string"])
    return line + sum(len(name) + len(value) for name, value in scope["headers"])


def _headers(scope: Scope) -> dict[str, list[str]]:
    headers: dict[str, list[str]] = {}
    for name, value in scope["headers"]:
        headers.setdefault(name.decode("latin-1").lower(), []).append(value.decode("latin-1"))
    return headers


def _unusable_type(method: str, path: str, headers: Headers) -> Refused | None:
    """Return a refusal if a request's body is not declared as JSON, which a web page's form cannot do."""
    if is_safe(method) or rule_of(method, path) is None:
        return None
    given = headers.get("content-type", ("",))[0]
    kind = given.partition(";")[0].strip().lower()
    if kind == "application/json":
        return None
    found = f"not {given[:100]!r}" if given else "which is missing"
    return Refused(
        status=415,
        error="unsupported_media_type",
        message=f"the body must be JSON: send the header 'Content-Type: application/json', {found}",
        field="Content-Type",
    )


async def _turn_away(decision: Refused | Preflight, receive: Receive, send: Send) -> None:
    ending = () if await _discard(receive) else (("connection", "close"),)
    if isinstance(decision, Preflight):
        await _send_empty(send, 204, (*decision.headers, *ending))
    else:
        await _send_problem(send, decision, ending)


async def _discard(receive: Receive) -> bool:
    """Read and drop the rest of an unwanted body; return whether it ended within the limits."""
    read = 0
    with trio.move_on_after(_REFUSED_BODY_SECONDS):
        while read <= _REFUSED_BODY_BYTES:
            message = await receive()
            if message["type"] != "http.request":
                return False
            read += len(message.get("body", b""))
            if not message.get("more_body", False):
                return True
    return False


def _repeating(body: bytes, receive: Receive) -> Receive:
    """Return an ASGI `receive` that yields the body already read, and then the later messages."""
    given = False

    async def replay() -> Message:
        nonlocal given
        if given:
            return await receive()
        given = True
        return {"type": "http.request", "body": body, "more_body": False}

    return replay


def _completed(
    headers: Iterable[tuple[bytes, bytes]], further: Sequence[tuple[str, str]]
) -> list[tuple[bytes, bytes]]:
    """Return a response's headers plus the standard ones; a header that the route has set is kept."""
    completed = list(headers)
    present = {name.lower() for name, _ in completed}
    for name, value in (*SECURITY_HEADERS, _CACHE):
        if name.encode() not in present:
            completed.append((name.encode(), value.encode()))
    completed += [(name.encode(), value.encode()) for name, value in further]
    return completed


async def _send_problem(send: Send, refused: Refused, further: Sequence[tuple[str, str]] = ()) -> None:
    problem = ProblemBody(error=refused.error, message=refused.message, field=refused.field)
    body = json.dumps(problem.model_dump(), ensure_ascii=False).encode()
    headers = [
        (b"content-type", b"application/json"),
        (b"content-length", str(len(body)).encode()),
    ]
    completed = _completed(headers, (*refused.headers, *further))
    await send({"type": "http.response.start", "status": refused.status, "headers": completed})
    await send({"type": "http.response.body", "body": body})


async def _send_empty(send: Send, status: int, headers: Sequence[tuple[str, str]]) -> None:
    await send({"type": "http.response.start", "status": status, "headers": _completed([], headers)})
    await send({"type": "http.response.body", "body": b""})
