"""The configuration writes addresses as `host:port`, `[v6]:port` or `:port`."""

import ipaddress
import re
import socket
from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.config.errors import ConfigError

_HOST_NAME = re.compile(r"(?!-)[A-Za-z0-9_-]{1,63}(?<!-)(\.(?!-)[A-Za-z0-9_-]{1,63}(?<!-))*\.?")
_WILDCARDS = frozenset({"0.0.0.0", "::"})
# These documentation addresses (RFC 5737) only serve to query the routing table; nothing is sent.
_ANYWHERE = "192.0.2.1"
_ANYWHERE_V6 = "2001:db8::1"


@dataclass(frozen=True, slots=True, kw_only=True)
class Address:
    """An address consists of a host (a name or an IP address, without brackets) and a TCP port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_wildcard(self) -> bool:
        """Return whether the host is a wildcard, which a listener can bind to but no peer can connect to."""
        return self.host in _WILDCARDS

    def overlaps(self, other: Address) -> bool:
        """Return whether listeners on this address and on `other` would collide."""
        return self.port == other.port and (self.host == other.host or self.is_wildcard or other.is_wildcard)


def parse_address(text: str) -> Address:
    """Parse `host:port` into an address; a missing host means every address of the machine.

    Raises:
        ValueError: the text is not an address; the message shows the expected form.
    """
    if "://" in text:
        raise ValueError("is a URL: write host and port alone, as in 'db1:7400'")
    if re.search(r":.*[\s,;].*:", text):
        raise ValueError("holds several addresses: write each by itself, as in 'db1:7400'")
    host, separator, port_text = text.rpartition(":")
    if not separator or (":" in host and not host.startswith("[")) or port_text.endswith("]"):
        raise ValueError(f"has no port: write {_with_example_port(text)!r}")
    if not port_text.isascii() or not port_text.isdigit() or not 1 <= int(port_text) <= 65535:
        raise ValueError(f"has an unusable port {port_text!r}: ports are 1 to 65535")
    if host.startswith("["):
        try:
            ipaddress.IPv6Address(host[1:-1] if host.endswith("]") else "")
        except ValueError:
            raise ValueError(f"has an unusable IPv6 address {host!r}") from None
        host = host[1:-1]
    elif host and not _HOST_NAME.fullmatch(host):
        raise ValueError(f"has an unusable host name {host!r}: write a name or an address, as in 'db1:7400'")
    elif re.fullmatch(r"[0-9.]+", host):
        try:
            ipaddress.IPv4Address(host)
        except ValueError:
            raise ValueError(f"has an unusable IPv4 address {host!r}") from None
    return Address(host=host or "0.0.0.0", port=int(port_text))


def _with_example_port(text: str) -> str:
    host = text.strip(":[]")
    return f"[{host}]:7400" if ":" in host else f"{host or 'host'}:7400"


def is_this_machine(host: str) -> bool:
    """Return whether an IP address or host name certainly belongs to this machine, without a DNS lookup.

    A datagram socket that is "connected" to a local address gets that same address as its own, and sends
    nothing. Trying to bind would be misled by `net.ipv4.ip_nonlocal_bind`, which is set on machines with
    floating addresses.
    """
    if host in {"localhost", socket.gethostname()}:
        return True
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return _own_address_towards(host) == host


def is_elsewhere(host: str) -> bool:
    """Return whether a host is an IP address that certainly belongs to another machine; names give False."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return not is_this_machine(host)


def _own_address_towards(host: str) -> str | None:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect((host, 9))
        except OSError:
            return None
        return str(probe.getsockname()[0])


def reachable_address(bind_address: str, advertised_address: str) -> str:
    """Return a listener's `host:port` for clients that reach this machine at its advertised address.

    The result is empty if the listener accepts only local clients, because on another machine its loopback
    address would mean that machine.
    """
    bound, advertised = parse_address(bind_address), parse_address(advertised_address)
    if bound.is_wildcard:
        return str(Address(host=advertised.host, port=bound.port))
    if is_loopback(bound.host) and not is_loopback(advertised.host):
        return ""
    return str(bound)


def is_loopback(host: str) -> bool:
    """Return whether a host is a loopback address or `localhost`."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def outward_addresses(bind_address: str) -> tuple[str, ...]:
    """Return the addresses at which other machines probably reach a listener, by the routing table.

    The result is the bound address or, for a wildcard listener, this machine's source addresses for outgoing
    traffic.
    """
    bound = parse_address(bind_address)
    if not bound.is_wildcard:
        return (bound.host,)
    # A listener on [::] accepts both IPv4 and IPv6.
    targets = (_ANYWHERE, _ANYWHERE_V6) if bound.host == "::" else (_ANYWHERE,)
    return tuple(address for target in targets if (address := _own_address_towards(target)) is not None)


def advertised_address(bind_address: str, advertise_address: str | None, peers: Sequence[str]) -> str:
    """Return the address at which the other nodes reach this node.

    The configured address comes first, then the bind address. If that is a wildcard, the result is this
    machine's source address towards its first peer.

    Raises:
        ConfigError: the bind address is a wildcard, and no route shows which address the peers can use.
    """
    if advertise_address is not None:
        return advertise_address
    bound = parse_address(bind_address)
    if not bound.is_wildcard:
        return bind_address
    for target in [*(parse_address(peer).host for peer in peers), _ANYWHERE]:
        try:
            literal = str(socket.getaddrinfo(target, None, type=socket.SOCK_DGRAM)[0][4][0])
        except OSError:
            continue
        own = _own_address_towards(literal)
        if own is not None:
            return str(Address(host=own, port=bound.port))
    raise ConfigError(
        "node.advertise_address",
        None,
        f"this node listens on every address ({bind_address}) and has no route to tell which one its peers "
        f'can use: set advertise_address = "ADDRESS:{bound.port}" in [node]',
    )
