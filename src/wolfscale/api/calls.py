"""This module builds a request to a node's HTTP API, and reads its response; the clients carry the bytes."""

import json
import os
import ssl
import urllib.parse
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import h11
from pydantic import BaseModel, ValidationError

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
from wolfscale.api.models import NodeStatus, Shown
from wolfscale.api.serving.origins import is_loopback
from wolfscale.errors import first_leaf

_MAXIMUM_BODY_BYTES = 4 * 1024 * 1024
CHUNK_BYTES = 64 * 1024
DEFAULT_TIMEOUT_SECONDS = 5.0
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


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """A call is a GET, or a POST if it has content; `client.ask` says when it uses https."""

    endpoint: str
    target: _Target
    path: str
    access: Access
    content: bytes

    @classmethod
    def of(cls, endpoint: str, path: str, access: Access, body: Any = None) -> Call:
        """Return the first call for a request, which is encrypted if it would expose a token."""
        target, content = _target(endpoint), b"" if body is None else json.dumps(body).encode()
        call = cls(endpoint=endpoint, target=target, path=path, access=access, content=content)
        is_exposed = access.token is not None and not access.only_monitors and not target.is_local
        return call._encrypted() if is_exposed and not target.encrypted else call

    def again_after(self, response: HttpResponse) -> Call | None:
        """Return the call over https if the node has demanded that, and None if its response stands."""
        stands = self.target.encrypted or _problem(response, "error") != HTTPS_WANTED
        return None if stands else self._encrypted()

    def _encrypted(self) -> Call:
        target = replace(self.target, encrypted=True)
        return replace(self, endpoint=f"https://{target.header}", target=target)

    def tls_context(self) -> ssl.SSLContext | None:
        """Load the CA files before connecting: an unusable one is the caller's mistake, not the node's."""
        with self.explaining():
            return _context(self.access) if self.target.encrypted else None

    @contextmanager
    def explaining(self, *broken: type[Exception]) -> Iterator[None]:
        """Turn the errors of a connection, which are OSError and these, into those of `api.errors`."""
        caught: tuple[type[Exception], ...] = (OSError, *broken)
        try:
            yield
        except caught as error:
            raise _refusal(error)(self.endpoint, _reason(error)) from error
        except h11.RemoteProtocolError as error:
            reason = f"the response is not HTTP ({error}); try https://{self.target.header}"
            raise NodeAnswerError(self.endpoint, reason) from error

    def timed_out(self, seconds: float) -> NodeUnreachableError:
        """Return the error for a call that has had no response within its timeout."""
        return NodeUnreachableError(self.endpoint, f"timed out after {seconds:g} s")


class Exchange:
    """An exchange follows one call on its connection.

    Attributes:
        request: the bytes to send.
    """

    def __init__(self, call: Call) -> None:
        headers = [("Host", call.target.header), ("Connection", "close"), ("Accept", "application/json")]
        if call.access.token is not None:
            headers.append(("Authorization", f"Bearer {call.access.token}"))
        if call.content:
            headers += [("Content-Type", "application/json"), ("Content-Length", str(len(call.content)))]
        head = h11.Request(method="POST" if call.content else "GET", target=call.path, headers=headers)
        parts: list[h11.Event] = [head, h11.Data(data=call.content), h11.EndOfMessage()]
        self._connection = h11.Connection(h11.CLIENT)
        self.request = b"".join(self._connection.send(part) or b"" for part in parts)
        self._endpoint = call.endpoint
        self._status, self._body, self._has_received = 0, bytearray(), False

    def feed(self, data: bytes) -> HttpResponse | None:
        """Take the next bytes, which are empty at the stream's end; return the response once it is whole."""
        if not (data or self._has_received):
            raise NodeUnreachableError(self._endpoint, "the connection was closed before the response came")
        self._has_received = True
        self._connection.receive_data(data)
        while not isinstance(event := self._connection.next_event(), h11.EndOfMessage):
            if event is h11.NEED_DATA:
                return None
            if isinstance(event, h11.Response):
                self._status = event.status_code
            elif isinstance(event, h11.Data):
                self._body += event.data
                if len(self._body) > _MAXIMUM_BODY_BYTES:
                    raise NodeAnswerError(self._endpoint, "the response is too long")
        try:
            return HttpResponse(status=self._status, body=json.loads(self._body))
        except ValueError as error:
            raise NodeAnswerError(self._endpoint, f"HTTP status {self._status}, and no JSON") from error


def _problem(response: HttpResponse, name: str) -> str:
    """Return a field of an error response without control characters; empty if there is none."""
    found = response.body.get(name, "") if isinstance(response.body, dict) else ""
    return printable(str(found))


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
    return str(error) or "the connection was closed"


def validated[Model: BaseModel](
    model: type[Model], endpoint: str, response: HttpResponse, access: Access
) -> Model:
    """Return the model in a successful response; raise `TokenRefusedError` or `NodeAnswerError`."""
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
