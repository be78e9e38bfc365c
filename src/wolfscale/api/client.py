"""The command line and the demo call a node's HTTP API with this trio client, one request per connection."""

import json
import math
import os
import ssl
import urllib.parse
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import h11
import trio
from pydantic import BaseModel, RootModel, ValidationError

from wolfscale.api.access import HTTPS_WANTED
from wolfscale.api.dashboard_models import Finding
from wolfscale.api.errors import (
    AuthorityInvalidError,
    CertificateExpiredError,
    CertificateNotTrustedError,
    EndpointInvalidError,
    NodeAnswerError,
    NodeUnreachableError,
    TokenRefusedError,
)
from wolfscale.api.findings.wording import printable
from wolfscale.api.leader_changes import LeaderChanges
from wolfscale.api.models import ClusterStatus, NodeStatus, Shown
from wolfscale.api.removal import MemberRemoved, RemovalFailed
from wolfscale.api.serving.origins import is_loopback
from wolfscale.api.switching import ClusterChangeFailed, SwitchedOver, SwitchOverFailed
from wolfscale.api.verification import VerifyFailed
from wolfscale.common.reports.statements import StatementOrder, StatementReport
from wolfscale.errors import first_leaf

_STATEMENTS_SECONDS = 10.0
_MAXIMUM_BODY_BYTES = 4 * 1024 * 1024
_CHUNK_BYTES = 64 * 1024
DEFAULT_TIMEOUT_SECONDS = 5.0
_VERIFIER_SECONDS = 30.0
_HAS_EXPIRED = 10
"""OpenSSL reports an expired certificate with this verify code (x509_vfy.h)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """The client uses these credentials to call a node.

    Attributes:
        token: the bearer token; root needs none for a node on this machine.
        ca_file: a PEM file with the CA of an https node's certificate, or with that certificate itself; by
            default the system's CAs.
        cluster_ca_file: a PEM file with further CAs, which are trusted like the system's.
        only_monitors: true if the token has no right but `monitor`, so that it needs no encryption.
    """

    token: str | None = field(default=None, repr=False)
    ca_file: Path | None = None
    cluster_ca_file: Path | None = None
    only_monitors: bool = False


class Diagnosis(Shown):
    """A diagnosis is the part of the dashboard's data that holds a node's status and its findings.

    Attributes:
        status: the node's own status.
        findings: the alerts, worst first; empty when all is well.
    """

    status: NodeStatus
    findings: tuple[Finding, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpResponse:
    """A node's response consists of the HTTP status and the JSON value in the body."""

    status: int
    body: Any


@dataclass(frozen=True, slots=True, kw_only=True)
class _Target:
    """A target is an endpoint URL parsed into host, port and scheme."""

    host: str
    port: int
    encrypted: bool

    @property
    def header(self) -> str:
        """Return the value of the Host header for this target."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}"

    @property
    def is_local(self) -> bool:
        """Return whether a request to this target stays on this machine."""
        return self.host == "localhost" or is_loopback(self.host)


async def ask(
    endpoint: str,
    path: str,
    *,
    access: Access = Access(),
    timeout_seconds: float = DEFAULT_TIMEOUT_SECONDS,
    body: Any = None,
) -> HttpResponse:
    """Send one GET, or one POST with a body, and return the JSON response, whatever its status.

    Whatever the endpoint says, https is used if the node demands it, and for a token that goes to another
    machine and does more than monitor. The client never falls back to plain http.

    Args:
        endpoint: `http://host:port` or `https://host:port`; the scheme defaults to http.
        path: the request's path, with a leading slash.
        access: the token and the CA file.
        timeout_seconds: the timeout for connecting and receiving the response together.
        body: a JSON value to be posted.

    Raises:
        AuthorityInvalidError: `access.ca_file` holds no certificate.
        NodeUnreachableError: nothing listens at the endpoint, its certificate is not trusted, or the request
            timed out.
        NodeAnswerError: the response is not HTTP or not JSON.
    """
    target = _target(endpoint)
    is_exposed = access.token is not None and not access.only_monitors and not target.is_local
    if target.encrypted or not is_exposed:
        response = await _ask(target, endpoint, path, access, timeout_seconds, body)
        if target.encrypted or _problem(response, "error") != HTTPS_WANTED:
            return response
    secure = replace(target, encrypted=True)
    return await _ask(secure, f"https://{target.header}", path, access, timeout_seconds, body)


def _problem(response: HttpResponse, name: str) -> str:
    """Return a field of an error response without control characters; empty if there is none."""
    found = response.body.get(name, "") if isinstance(response.body, dict) else ""
    return printable(str(found))


async def _ask(
    target: _Target, endpoint: str, path: str, access: Access, timeout_seconds: float, body: Any
) -> HttpResponse:
    with trio.move_on_after(timeout_seconds) as scope:
        try:
            async with await _connect(target, access) as stream:
                content = b"" if body is None else json.dumps(body).encode()
                return await _exchange(stream, endpoint, _request(target, path, access, content), content)
        except (trio.BrokenResourceError, OSError) as error:
            raise _refusal(error)(endpoint, _reason(error)) from error
        except h11.RemoteProtocolError as error:
            raise NodeAnswerError(
                endpoint, f"the response is not HTTP ({error}); try https://{target.header}"
            ) from error
    if scope.cancelled_caught:
        raise NodeUnreachableError(endpoint, f"timed out after {timeout_seconds:g} s")
    raise AssertionError("unreachable")


async def _connect(target: _Target, access: Access) -> trio.abc.Stream:
    # The CA files are loaded before connecting: an unusable file is the caller's mistake, not the node's.
    context = _context(access) if target.encrypted else None
    stream = await trio.open_tcp_stream(target.host, target.port, happy_eyeballs_delay=math.inf)
    if context is None:
        return stream
    return trio.SSLStream(stream, context, server_hostname=target.host, https_compatible=True)


def _context(access: Access) -> ssl.SSLContext:
    path = access.ca_file or access.cluster_ca_file
    try:
        context = ssl.create_default_context(cafile=access.ca_file)
        if access.ca_file is None and path is not None:
            context.load_verify_locations(path)
    except ssl.SSLError as error:
        if path is None:
            raise
        raise AuthorityInvalidError(path) from error
    return context


def _request(target: _Target, path: str, access: Access, content: bytes) -> h11.Request:
    headers = [("Host", target.header), ("Connection", "close"), ("Accept", "application/json")]
    if access.token is not None:
        headers.append(("Authorization", f"Bearer {access.token}"))
    if content:
        headers += [("Content-Type", "application/json"), ("Content-Length", str(len(content)))]
    return h11.Request(method="POST" if content else "GET", target=path, headers=headers)


def _refusal(error: BaseException) -> type[NodeUnreachableError]:
    cause = error.__cause__ or error
    if not isinstance(cause, ssl.SSLCertVerificationError):
        return NodeUnreachableError
    return CertificateExpiredError if cause.verify_code == _HAS_EXPIRED else CertificateNotTrustedError


def _reason(error: BaseException) -> str:
    """Describe a connection error by its root cause, since trio wraps it in an error without an errno."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted ({error.verify_message})"
    if isinstance(error, ssl.SSLError):
        if error.reason in {"WRONG_VERSION_NUMBER", "HTTP_REQUEST", "RECORD_LAYER_FAILURE"}:
            return "it does not speak TLS: write http://, which takes only a monitor token to another machine"
        return f"TLS failed ({error.reason or error})"
    if isinstance(error, OSError) and error.errno:
        return os.strerror(error.errno) if error.errno > 0 else str(error.strerror)
    if isinstance(error, BaseExceptionGroup):
        return _reason(first_leaf(error))
    if error.__cause__ is not None:
        return _reason(error.__cause__)
    return "the connection was closed" if isinstance(error, trio.BrokenResourceError) else str(error)


async def fetch_status(
    endpoint: str, *, access: Access = Access(), timeout_seconds: float = DEFAULT_TIMEOUT_SECONDS
) -> NodeStatus:
    """Fetch a node's own status; raise the errors of `ask`, or `TokenRefusedError`."""
    response = await ask(endpoint, "/status", access=access, timeout_seconds=timeout_seconds)
    return _validated(NodeStatus, endpoint, response, access)


async def fetch_diagnosis(
    endpoint: str, *, access: Access = Access(), timeout_seconds: float = DEFAULT_TIMEOUT_SECONDS
) -> Diagnosis:
    """Fetch a node's status and findings together; raise the errors of `ask`, or `TokenRefusedError`."""
    response = await ask(endpoint, "/dashboard/data", access=access, timeout_seconds=timeout_seconds)
    return _validated(Diagnosis, endpoint, response, access)


async def fetch_statements(
    endpoint: str, order: StatementOrder, limit: int, *, access: Access = Access()
) -> StatementReport:
    """Fetch the cluster's statistics by digest; raise the errors of `ask`, or `TokenRefusedError`."""
    path = f"/cluster/statements?sort={order}&limit={limit}"
    response = await ask(endpoint, path, access=access, timeout_seconds=_STATEMENTS_SECONDS)
    return _changed(RootModel[StatementReport], ClusterChangeFailed, endpoint, response, access).root


async def fetch_leader_changes(endpoint: str, *, access: Access = Access()) -> LeaderChanges:
    """Fetch the changes of leader; raise the errors of `ask`, or `TokenRefusedError`."""
    response = await ask(endpoint, "/cluster/history", access=access)
    return _changed(LeaderChanges, ClusterChangeFailed, endpoint, response, access)


async def fetch_cluster(
    endpoint: str, *, access: Access = Access(), timeout_seconds: float = DEFAULT_TIMEOUT_SECONDS
) -> ClusterStatus:
    """Fetch a node's view of the cluster; raise the errors of `ask`, or `TokenRefusedError`."""
    response = await ask(endpoint, "/cluster", access=access, timeout_seconds=timeout_seconds)
    return _validated(ClusterStatus, endpoint, response, access)


async def switch_over(
    endpoint: str,
    to: str | None,
    *,
    access: Access = Access(),
    timeout_seconds: float,
    accept_damage: bool = False,
    wait_seconds: float | None = None,
) -> SwitchedOver:
    """Request a switchover; raise the errors of `ask`, `TokenRefusedError`, or `SwitchOverFailed`."""
    body: dict[str, object] = {"to": to}
    # Older releases refuse these fields.
    if accept_damage:
        body["accept_damage"] = True
    if wait_seconds is not None:
        body["wait_seconds"] = wait_seconds
    response = await ask(
        endpoint, "/cluster/leader", access=access, timeout_seconds=timeout_seconds, body=body
    )
    return _changed(SwitchedOver, SwitchOverFailed, endpoint, response, access)


async def remove_member(
    endpoint: str, member: str, *, access: Access = Access(), timeout_seconds: float
) -> MemberRemoved:
    """Remove a member; raise the errors of `ask`, `TokenRefusedError`, or `RemovalFailed`."""
    response = await ask(
        endpoint, "/cluster/remove", access=access, timeout_seconds=timeout_seconds, body={"member": member}
    )
    return _changed(MemberRemoved, RemovalFailed, endpoint, response, access)


async def ask_verifier[Model: BaseModel](
    model: type[Model], endpoint: str, path: str, *, access: Access, body: BaseModel | None = None
) -> Model:
    """Call a route of `verification`; raise the errors of `ask`, `TokenRefusedError`, or `VerifyFailed`."""
    response = await ask(
        endpoint, path, access=access, timeout_seconds=_VERIFIER_SECONDS, body=body and body.model_dump()
    )
    return _changed(model, VerifyFailed, endpoint, response, access)


def _changed[Model: BaseModel](
    model: type[Model],
    failure: type[ClusterChangeFailed],
    endpoint: str,
    response: HttpResponse,
    access: Access,
) -> Model:
    """Return the result of a cluster change, or raise the failure that the node reported."""
    body = response.body
    if (
        response.status not in {200, 401, 403}
        and isinstance(body, dict)
        and {"error", "message"} <= body.keys()
    ):
        message = str(body["message"])
        if body["error"] == "not_found":
            message = (
                f"the node at {endpoint} runs an older WolfScale that cannot do this: ask an upgraded one"
            )
        raise failure(str(body["error"]), response.status, message)
    return _validated(model, endpoint, response, access)


def _validated[Model: BaseModel](
    model: type[Model], endpoint: str, response: HttpResponse, access: Access
) -> Model:
    if response.status in {401, 403}:
        raise TokenRefusedError(
            endpoint,
            status=response.status,
            token_given=access.token is not None,
            # The advice to send a header is of no use to the user of a command.
            reason=_problem(response, "message").partition(": send ")[0],
        )
    if response.status != 200:
        raise NodeAnswerError(endpoint, f"HTTP status {response.status}")
    try:
        return model.model_validate(response.body)
    except ValidationError as error:
        detail = error.errors(include_url=False)[0]
        where = ".".join(map(str, detail["loc"]))
        raise NodeAnswerError(endpoint, f"{where}: {detail['msg']}") from error


def _target(endpoint: str) -> _Target:
    parts = urllib.parse.urlsplit(endpoint if "//" in endpoint else f"//{endpoint}", scheme="http")
    try:
        port = parts.port
    except ValueError:
        port = None
    if parts.scheme not in {"http", "https"} or not parts.hostname or port is None:
        raise EndpointInvalidError(endpoint)
    return _Target(host=parts.hostname, port=port, encrypted=parts.scheme == "https")


async def _exchange(
    stream: trio.abc.Stream, endpoint: str, request: h11.Request, content: bytes
) -> HttpResponse:
    connection = h11.Connection(h11.CLIENT)
    parts: list[h11.Event] = [request, *([h11.Data(data=content)] if content else []), h11.EndOfMessage()]
    await stream.send_all(b"".join(connection.send(part) or b"" for part in parts))
    status, body, received = 0, bytearray(), 0
    while True:
        event = connection.next_event()
        if event is h11.NEED_DATA:
            data = bytes(await stream.receive_some(_CHUNK_BYTES))
            if not data and not received:
                raise NodeUnreachableError(endpoint, "the connection was closed before the response came")
            received += len(data)
            connection.receive_data(data)
        elif isinstance(event, h11.Response):
            status = event.status_code
        elif isinstance(event, h11.Data):
            body += event.data
            if len(body) > _MAXIMUM_BODY_BYTES:
                raise NodeAnswerError(endpoint, "the response is too long")
        elif isinstance(event, h11.EndOfMessage):
            break
    try:
        return HttpResponse(status=status, body=json.loads(body))
    except ValueError as error:
        raise NodeAnswerError(endpoint, f"HTTP status {status}, and no JSON") from error
