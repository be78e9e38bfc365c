"""A PROXY protocol header gives the server the real client address of a relayed connection.

The header is sent before anything else, to a server whose `proxy_protocol_networks` includes our address.
MariaDB honours both versions on loopback TCP and, with "localhost" in the list, on its unix socket. Source:
HAProxy's doc/proxy-protocol.txt, MariaDB sql/proxy_protocol.cc.

The proxy reads such a header from a load balancer in front of it.
"""

import functools
import ipaddress
import re
import struct
from dataclasses import dataclass

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import LocalProtocolError, RemoteProtocolError

SIGNATURE_V2 = b"\r\n\r\n\0\r\nQUIT\n"
HEADER_AS_LENGTHS = frozenset(int.from_bytes(start[:3], "little") for start in (b"PROXY", SIGNATURE_V2))
"""Read as a packet, a header has one of these lengths. No packet of a login is that long."""
MAX_V1_BYTES = 255
"""MariaDB reads a text header of up to this length; the specification allows 107 bytes."""

_V1 = re.compile(rb"PROXY (?:UNKNOWN(?: .*)?|TCP([46]) ([\w.:]+) ([\w.:]+) (\d{1,5}) (\d{1,5}))\r?\n")
_V2 = struct.Struct(">12sBBH")
_V2_LOCAL, _V2_PROXY = 0x20, 0x21
_V2_ADDRESSES = {0x11: struct.Struct(">4s4xH2x"), 0x21: struct.Struct(">16s16xH2x")}
"""For TCP over IPv4 and IPv6, these layouts give the client's address and port."""
_V2_WITHOUT_ADDRESS = frozenset({0x00, 0x31})
"""The client came by an unknown protocol, or by a unix socket of the load balancer, which is not ours."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Header:
    """A load balancer has sent this PROXY header.

    Attributes:
        length: the header's length in bytes.
        source: the client's IP address and port; None if the connection's own address applies.
    """

    length: int
    source: tuple[str, int] | None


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


def build_local() -> bytes:
    """Build a PROXY header without addresses, so that the server uses the connection's own address."""
    return b"PROXY UNKNOWN\r\n"


def client_address(header: bytes) -> str:
    """Return the client's address and port in a version 1 PROXY header, as the process list shows them."""
    words = header.split()
    if len(words) != 6:
        return "localhost"
    return f"{words[2].decode('ascii')}:{words[4].decode('ascii')}"


def parse_header(data: bytes | bytearray) -> Header | None:
    """Parse the PROXY header of either version at the start of the data; return None if it is incomplete.

    Raises:
        RemoteProtocolError: the data does not begin with a valid header.
    """
    try:
        return _parse_v2(data) if data.startswith(SIGNATURE_V2[:1]) else _parse_v1(data)
    except ValueError as error:
        raise RemoteProtocolError(
            f"Failed to parse proxy header: {error}; check the PROXY protocol settings of the load balancer",
            errno=Errno.UNKNOWN_ERROR,
        ) from error


def _parse_v1(data: bytes | bytearray) -> Header | None:
    length = data.find(b"\n", 0, MAX_V1_BYTES) + 1
    if not length and len(data) < MAX_V1_BYTES:
        return None
    found = _V1.fullmatch(bytes(data[:length]))
    if found is None:
        raise ValueError("it is not a valid line of version 1")
    if found[1] is None:
        return Header(length=length, source=None)
    family = ipaddress.IPv4Address if found[1] == b"4" else ipaddress.IPv6Address
    client, _ = family(found[2].decode()), family(found[3].decode())
    if max(int(found[4]), int(found[5])) > 0xFFFF:
        raise ValueError("a port is out of range")
    return Header(length=length, source=(_as_in_grants(client), int(found[4])))


def _parse_v2(data: bytes | bytearray) -> Header | None:
    if len(data) < _V2.size:
        return None
    signature, command, transport, rest = _V2.unpack_from(data)
    if signature != SIGNATURE_V2 or command not in (_V2_LOCAL, _V2_PROXY):
        raise ValueError("it is not a valid command of version 2")
    # The length includes any type-length-value fields after the addresses, which are skipped.
    length = _V2.size + rest
    if len(data) < length:
        return None
    if command == _V2_LOCAL or transport in _V2_WITHOUT_ADDRESS:
        return Header(length=length, source=None)
    layout = _V2_ADDRESSES.get(transport)
    if layout is None or rest < layout.size:
        raise ValueError("it has no TCP addresses")
    packed, port = layout.unpack_from(data, _V2.size)
    return Header(length=length, source=(_as_in_grants(ipaddress.ip_address(packed)), port))


_Address = ipaddress.IPv4Address | ipaddress.IPv6Address


def _as_in_grants(address: _Address) -> str:
    """Format an address as MariaDB does, which takes ::ffff:a.b.c.d and ::a.b.c.d for a.b.c.d."""
    if int(address) > 1 and int(address) >> 32 in (0, 0xFFFF):
        return str(ipaddress.IPv4Address(address.packed[-4:]))
    return str(address)


@functools.lru_cache(maxsize=1024)
def _route(source: str, destination: str | None) -> str:
    """Format the address family and both addresses, which all connections between two machines share."""
    client = _address(source)
    server = _address(destination) if destination else type(client)(0)
    if client.version != server.version:  # a header holds one address family, and only the client counts
        server = type(client)(0)
    return f"TCP{client.version} {client} {server}"


def _port(number: int) -> int:
    if not 0 <= number <= 0xFFFF:
        raise LocalProtocolError(f"{number} is not a port number")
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
