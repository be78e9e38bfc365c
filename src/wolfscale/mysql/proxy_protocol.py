"""A PROXY protocol header gives the server the real client address of a relayed connection.

The header is sent before anything else, to a server whose `proxy_protocol_networks` includes our address.
MariaDB honours both versions on loopback TCP and, with "localhost" in the list, on its unix socket. Source:
HAProxy's doc/proxy-protocol.txt, MariaDB sql/proxy_protocol.cc.
"""

import functools
import ipaddress
import struct

from wolfscale.mysql.errors import LocalProtocolError

SIGNATURE_V2 = b"\r\n\r\n\0\r\nQUIT\n"


def build_v1(source: tuple[str, int], destination: tuple[str, int] | None = None) -> bytes:
    """Build a version 1 (text) PROXY header, e.g. b"PROXY TCP4 10.0.0.5 10.0.0.1 40000 3306\\r\\n".

    Args:
        source: the client's address and port.
        destination: the address and port that the client connected to; MariaDB parses and ignores them.

    Raises:
        LocalProtocolError: an address is not an IP address, or a port is out of range.
    """
    server, server_port = destination or (None, 0)
    return f"PROXY {_route(source[0], server)} {_port(source[1])} {_port(server_port)}\r\n".encode()


def build_v2(source: tuple[str, int], destination: tuple[str, int] | None = None) -> bytes:
    """Build a version 2 (binary) PROXY header; the arguments and errors are those of `build_v1`."""
    client, server, family = _addresses(source[0], destination[0] if destination else None)
    ports = struct.pack(">HH", _port(source[1]), _port(destination[1]) if destination else 0)
    body = client.packed + server.packed + ports
    transport = 0x11 if family == 4 else 0x21
    return SIGNATURE_V2 + struct.pack(">BBH", 0x21, transport, len(body)) + body


def build_local() -> bytes:
    """Build a PROXY header without addresses, so that the server uses the connection's own address."""
    return b"PROXY UNKNOWN\r\n"


def client_address(header: bytes) -> str:
    """Return the client's address and port in a version 1 PROXY header, as the process list shows them."""
    words = header.split()
    if len(words) != 6:
        return "localhost"
    return f"{words[2].decode('ascii')}:{words[4].decode('ascii')}"


_Address = ipaddress.IPv4Address | ipaddress.IPv6Address


@functools.lru_cache(maxsize=1024)
def _route(source: str, destination: str | None) -> str:
    """Format the address family and both addresses, which all connections between two machines share."""
    client, server, family = _addresses(source, destination)
    return f"TCP{family} {client} {server}"


def _addresses(source: str, destination: str | None) -> tuple[_Address, _Address, int]:
    client = _address(source)
    server = _address(destination) if destination else type(client)(0)
    if client.version != server.version:  # a header holds one address family, and only the client counts
        server = type(client)(0)
    return client, server, client.version


def _port(number: int) -> int:
    if not 0 <= number <= 0xFFFF:
        raise LocalProtocolError(f"{number} is no port number")
    return number


def _address(host: str) -> _Address:
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError as error:
        raise LocalProtocolError(f"a PROXY header needs IP addresses, not {host!r}") from error
    # A dual-stack listener sees IPv4 clients as ::ffff:a.b.c.d, but grants use the IPv4 form.
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
        return address.ipv4_mapped
    return address
