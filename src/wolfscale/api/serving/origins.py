"""These functions determine where a request comes from, by its socket and by proxy and browser headers.

Three things can make a request from elsewhere look local:

* A reverse proxy on this machine connects from loopback. It adds a forwarding header, which removes the
  privilege of loopback and never grants any.
* A page of another site runs in a browser on this machine. The browser sends the page's origin, or marks the
  request as cross-site.
* Such a page has its name pointed to 127.0.0.1 after it was loaded (DNS rebinding). The browser takes both
  for one origin, but sends that name as Host. An attacker's name is never a literal address.
"""

import ipaddress
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

Headers = Mapping[str, Sequence[str]]
"""A request's headers are mapped from their lower-case names to all their values."""

FORWARDING_HEADERS: Final = frozenset(
    {
        "forwarded",
        "via",
        "x-forwarded",
        "x-forwarded-by",
        "x-forwarded-for",
        "x-forwarded-host",
        "x-forwarded-port",
        "x-forwarded-proto",
        "x-forwarded-server",
        "x-real-ip",
        "x-client-ip",
        "true-client-ip",
        "cf-connecting-ip",
    }
)
"""Proxies add these headers, standard (RFC 7239) or not; any of them marks a forwarded request."""

_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_HOST = re.compile(r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)(?::(\d{1,5}))?")
_ORIGIN = re.compile(r"(https?)://(.+)", re.IGNORECASE)


def plain_address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Parse a socket's address; an IPv4 client of an IPv6 listener gets its IPv4 address.

    Raises:
        ValueError: the text is no address.
    """
    address = ipaddress.ip_address(host.partition("%")[0])
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return mapped or address


def is_loopback(peer: str | None) -> bool:
    """Return whether a socket's peer address is a loopback address."""
    try:
        return peer is not None and plain_address(peer).is_loopback
    except ValueError:
        return False


def is_forwarded(headers: Headers) -> bool:
    """Return whether a proxy has forwarded the request for another client."""
    return not FORWARDING_HEADERS.isdisjoint(headers)


def forwarded_for(headers: Headers) -> str:
    """Return what a request's proxies say about its client's address; empty if they say nothing."""
    named = headers.get("x-forwarded-for") or _forwarded(headers, "for") or headers.get("x-real-ip", ())
    return ", ".join(named)


def forwarded_schemes(headers: Headers) -> set[str]:
    """Return the schemes by which a request's proxies say that they have received it."""
    listed = (scheme for value in headers.get("x-forwarded-proto", ()) for scheme in value.split(","))
    return {scheme.strip().lower() for scheme in (*listed, *_forwarded(headers, "proto"))}


def _forwarded(headers: Headers, name: str) -> list[str]:
    """Return the values of one parameter of the header `Forwarded` (RFC 7239, 4)."""
    pairs = (
        pair.partition("=") for value in headers.get("forwarded", ()) for pair in re.split("[,;]", value)
    )
    return [value.strip(' \t"') for key, _, value in pairs if key.strip().lower() == name]


def parse_host(text: str, scheme: str = "http") -> tuple[str, int] | None:
    """Parse a Host header into name (lower case, without brackets) and port; return None if invalid."""
    match = _HOST.fullmatch(text)
    if match is None:
        return None
    port = int(match[2]) if match[2] else _DEFAULT_PORTS[scheme]
    return match[1].strip("[]").rstrip(".").lower(), port


def parse_origin(text: str) -> tuple[str, str, int] | None:
    """Parse an origin into scheme, host and port; return None for `null` and other non-HTTP origins."""
    match = _ORIGIN.fullmatch(text)
    if match is None:
        return None
    scheme = match[1].lower()
    host = parse_host(match[2], scheme)
    return None if host is None else (scheme, *host)


def is_known_host(text: str, names: Iterable[str]) -> bool:
    """Return whether a Host header is safe from DNS rebinding: an address, localhost, or this node's name."""
    host = parse_host(text)
    if host is None:
        return False
    name = host[0]
    if name == "localhost" or name.endswith(".localhost"):  # RFC 6761: never looked up in the DNS
        return True
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return name in {known.lower() for known in names}
    return True


def foreign_origin(headers: Headers, scheme: str, allowed: Iterable[str]) -> str | None:
    """Return the request's Origin if it is neither the node's own nor an allowed one, else None."""
    [host, *_] = headers.get("host", ("",))
    own = parse_host(host, scheme)
    welcome = {parse_origin(origin) for origin in allowed}
    if own is not None:
        welcome.add((scheme, *own))
    for origin in headers.get("origin", ()):
        parsed = parse_origin(origin)
        if parsed is None or parsed not in welcome:
            return origin
    return None


def is_foreign_fetch(headers: Headers, *, safe: bool) -> bool:
    """Return whether a browser marks the request as made by another site's page and not by the user.

    A link that the user follows does not count, as long as the request can change nothing (`safe`). If the
    request has an Origin header, that header decides instead.
    """
    if "origin" in headers:
        return False
    site = headers.get("sec-fetch-site", ("none",))[0].lower()
    if site in {"none", "same-origin"}:
        return False
    return not (safe and headers.get("sec-fetch-mode", ("",))[0].lower() == "navigate")
