"""This module authorizes an HTTP request from its peer address and its headers. It does no I/O.

Without a token, root and the node's own user may do everything over loopback, since they can read the tokens
anyway, and the machine's other users may monitor. That does not apply if the configuration requires a token
there, if a proxy forwards the request, or if a browser sends it for another site. A request from anywhere
else needs a token. A token that is sent always decides, wherever the request comes from.
"""

import os
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Protocol

from wolfscale.api.previous_tokens import PreviousTokens
from wolfscale.api.serving.origins import (
    Headers,
    foreign_origin,
    forwarded_schemes,
    is_foreign_fetch,
    is_forwarded,
    is_known_host,
    is_loopback,
)
from wolfscale.api.serving.scopes import DATA_PATHS, Scope, is_safe, needed_scope

CHALLENGE: Final = 'Bearer realm="WolfScale"'
HTTPS_WANTED: Final = "https_wanted"
_ALLOWED_METHODS: Final = "GET, POST"
_ALLOWED_HEADERS: Final = "Authorization, Content-Type, Idempotency-Key"
_PREFLIGHT_SECONDS: Final = 600


class TokenBook(Protocol):
    """A token book maps bearer tokens to their scopes."""

    async def refresh(self) -> None:
        """Take up any change of the tokens; this is called before a request is checked."""

    def scope_of(self, token: str) -> Scope | None:
        """Return a token's scope, or None if it is unknown; the timing must not reveal known tokens."""

    def name_of(self, token: str) -> str | None:
        """Return the name that a token has in the audit trail, or None if it is unknown."""


class NoTokens:
    """This token book knows no tokens."""

    async def refresh(self) -> None:
        """Do nothing, because there are no tokens."""

    def scope_of(self, _token: str) -> Scope | None:
        """Return None, because every token is unknown."""
        return None

    def name_of(self, _token: str) -> str | None:
        """Return None, because every token is unknown."""
        return None


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessPolicy:
    """The access policy holds the operator's settings. The default admits only requests from this machine.

    Attributes:
        tokens: the known bearer tokens.
        previous_tokens: those of them that end with the previous secret.
        token_on_loopback: true if a request from loopback needs a token too.
        allowed_origins: other origins whose web pages may send requests, such as `https://intranet.example`.
        own_names: the names of this machine that a request from loopback may use as its Host.
        admin_users: the ids of the Unix users who need no token, besides root and the node's own user.
        https_only: true if plain http serves nothing but `/health`.
        unencrypted_tokens: true if every token may come from another machine without TLS.
        serves_data: false if the data API is switched off.
    """

    tokens: TokenBook = field(default_factory=NoTokens)
    previous_tokens: PreviousTokens = field(default_factory=PreviousTokens)
    token_on_loopback: bool = False
    allowed_origins: Sequence[str] = ()
    own_names: Sequence[str] = ()
    admin_users: Sequence[int] = ()
    https_only: bool = False
    unencrypted_tokens: bool = False
    serves_data: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Asked:
    """These are the parts of an HTTP request on which authorization depends.

    Attributes:
        peer: the address at the other end of the socket; None if unknown.
        user: the id of the Unix user who owns that end; None if unknown, as on another machine.
    """

    method: str
    path: str
    scheme: str
    peer: str | None
    headers: Headers
    user: int | None = None

    @property
    def token(self) -> str | None:
        """Return the request's bearer token, or None unless it has exactly one."""
        given = self.headers.get("authorization", ())
        kind, _, token = given[0].partition(" ") if len(given) == 1 else ("", "", "")
        return token.strip() if kind.lower() == "bearer" else None


@dataclass(frozen=True, slots=True, kw_only=True)
class Granted:
    """The request is authorized and goes on to its route.

    Attributes:
        scope: the caller's scope, which may be greater than this request needs.
        headers: the CORS response headers for a page of an allowed origin.
    """

    scope: Scope
    headers: Sequence[tuple[str, str]] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Refused:
    """The request is refused with an error response.

    Attributes:
        status: the response's HTTP status.
        error: a machine-readable error code.
        message: a description of what was missing and what to do.
        field: the part of the request that is wrong; None if no single part is.
        headers: additional response headers.
    """

    status: int
    error: str
    message: str
    field: str | None = None
    headers: Sequence[tuple[str, str]] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Preflight:
    """The request is a CORS preflight from an allowed origin, and is approved with these headers."""

    headers: Sequence[tuple[str, str]]


def decide(asked: Asked, policy: AccessPolicy) -> Granted | Refused | Preflight:
    """Decide whether a request is authorized, and with which scope."""
    if policy.https_only and asked.scheme != "https" and asked.path != "/health":
        return _HTTPS_ONLY
    headers = asked.headers
    # A page can send this header to another origin only after a preflight, which never has it.
    scheme = "https" if forwarded_schemes(headers) == {"https"} else asked.scheme
    foreign = foreign_origin(headers, scheme, policy.allowed_origins)
    if foreign is not None:
        return Refused(
            status=403,
            error="foreign_origin",
            message=(
                f"a web page from {foreign[:200]} may not send requests to this node: to allow it, add its "
                "origin to allowed_origins in [api]"
            ),
        )
    if is_foreign_fetch(headers, safe=is_safe(asked.method)):
        return Refused(
            status=403,
            error="foreign_origin",
            message=(
                "a web page from another site may not send requests to this node: to allow it, add its "
                "origin to allowed_origins in [api], and have it use CORS"
            ),
        )
    sharing = _sharing_headers(headers, policy)
    if sharing and asked.method == "OPTIONS" and "access-control-request-method" in headers:
        return Preflight(headers=(*sharing, *_PREFLIGHT_HEADERS))
    return _decide_on_caller(asked, policy, sharing)


_PREFLIGHT_HEADERS: Final = (
    ("access-control-allow-methods", _ALLOWED_METHODS),
    ("access-control-allow-headers", _ALLOWED_HEADERS),
    ("access-control-max-age", str(_PREFLIGHT_SECONDS)),
)
_HTTPS_ONLY: Final = Refused(
    status=403,
    error=HTTPS_WANTED,
    message="this node serves only /health without TLS: write https:// instead of http://",
)
_NO_DATA: Final = Refused(
    status=403,
    error="data_api_off",
    message="this node serves no data over HTTP, since serve_data in [api] is false: use the MySQL port",
)


def _sharing_headers(headers: Headers, policy: AccessPolicy) -> tuple[tuple[str, str], ...]:
    """Return the CORS headers that let a page read the response; its origin has already been checked."""
    if not policy.allowed_origins or "origin" not in headers:
        return ()
    return (("access-control-allow-origin", headers["origin"][0]), ("vary", "Origin"))


def _decide_on_caller(
    asked: Asked, policy: AccessPolicy, sharing: tuple[tuple[str, str], ...]
) -> Granted | Refused:
    needed = needed_scope(asked.method, asked.path)
    has, refusal = _scope_of(asked, policy)
    # Some routes are public, and an invalid token gives no less access than no token.
    if has >= needed:
        if policy.serves_data or not asked.path.startswith(DATA_PATHS):
            return Granted(scope=has, headers=sharing)
        refusal = _NO_DATA
    if refusal is None:
        refusal = Refused(
            status=403,
            error="scope_too_small",
            message=f"this token allows {has.word}, and {asked.method} {asked.path[:200]} needs "
            f"{needed.word}: use the {needed.word} token",
            headers=(("www-authenticate", f'{CHALLENGE}, error="insufficient_scope"'),),
        )
    return replace(refusal, headers=(*refusal.headers, *sharing))


def _scope_of(asked: Asked, policy: AccessPolicy) -> tuple[Scope, Refused | None]:
    """Return the caller's scope, and the refusal to send if the request needs more."""
    if policy.https_only and asked.scheme != "https":
        return Scope.NOTHING, _HTTPS_ONLY
    return (_scope_by_token if "authorization" in asked.headers else _scope_by_place)(asked, policy)


def _scope_by_token(asked: Asked, policy: AccessPolicy) -> tuple[Scope, Refused | None]:
    """Return the scope of the request's token, and a refusal if it is malformed, unknown or unencrypted."""
    if (token := asked.token) is None:
        refusal = _unauthorized(
            "the Authorization header must be 'Bearer TOKEN'", ', error="invalid_request"'
        )
        return Scope.NOTHING, refusal
    scope = policy.tokens.scope_of(token)
    if scope is None:
        return Scope.NOTHING, _unauthorized("this node does not know the token", ', error="invalid_token"')
    if scope > Scope.MONITOR and not policy.unencrypted_tokens and (exposure := _exposure(asked)):
        refusal = Refused(
            status=403,
            error=HTTPS_WANTED,
            message=f"this token allows {scope.word}, and {exposure}. Only a monitor token needs no TLS, "
            "unless allow_unencrypted_tokens in [api] is true",
        )
        return Scope.NOTHING, refusal
    return scope, None


def _exposure(asked: Asked) -> str | None:
    """Say how a request may have crossed a network unencrypted and what to do, or return None."""
    schemes = forwarded_schemes(asked.headers)
    if schemes - {"https"}:
        return "a reverse proxy has received it unencrypted: use https to that proxy"
    if asked.scheme == "https":
        return None
    if not is_loopback(asked.peer):
        return "it came unencrypted from another machine: write https:// instead of http://"
    if is_forwarded(asked.headers) and not schemes:
        return (
            "a reverse proxy has passed it on without saying that it came by https: let the proxy set "
            "the header X-Forwarded-Proto"
        )
    return None


def _scope_by_place(asked: Asked, policy: AccessPolicy) -> tuple[Scope, Refused | None]:
    """Return the scope of a request without a token, and the refusal to send if it needs more."""
    if not is_loopback(asked.peer):
        return Scope.NOTHING, _unauthorized("a request from another machine needs a token")
    if policy.token_on_loopback:
        return Scope.NOTHING, _unauthorized("this node requires a token from its own machine too")
    if is_forwarded(asked.headers):
        return Scope.NOTHING, _unauthorized("a request that comes through a reverse proxy needs a token")
    [host, *_] = asked.headers.get("host", ("",))
    if not is_known_host(host, policy.own_names):
        refusal = Refused(
            status=403,
            error="unknown_host",
            message=(
                "without a token this node accepts only requests for localhost, its addresses and its own "
                f"name, not for {host[:200]!r}: use one of them, or send a token"
            ),
        )
        return Scope.NOTHING, refusal
    if asked.user in (0, os.geteuid(), *policy.admin_users):
        return Scope.ADMIN, None
    if asked.user is None:
        return Scope.MONITOR, _unauthorized("this node cannot tell which Unix user has sent the request")
    return Scope.MONITOR, _unauthorized(
        "without a token, only root and the node's own Unix user get more than status, metrics and the "
        f"dashboard, and this is the user with the id {asked.user}. Use sudo, or a token"
    )


def _unauthorized(what: str, challenge: str = "") -> Refused:
    return Refused(
        status=401,
        error="unauthorized",
        message=f"{what}: send 'Authorization: Bearer TOKEN' with one of the tokens in the file api-tokens "
        "in the data directory of any node, or in the file that tokens_file in [api] names",
        headers=(("www-authenticate", CHALLENGE + challenge),),
    )
