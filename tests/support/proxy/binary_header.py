"""A load balancer may send a PROXY header of version 2, which WolfScale reads but never sends."""

import ipaddress
import struct

from wolfscale.mysql.proxy_protocol import SIGNATURE_V2


def build_v2(source: tuple[str, int]) -> bytes:
    """Build the header for a client's address and port, by section 2.2 of HAProxy's proxy-protocol.txt."""
    client = ipaddress.ip_address(source[0])
    body = client.packed + bytes(len(client.packed)) + struct.pack(">HH", source[1], 0)
    transport = 0x11 if client.version == 4 else 0x21
    return SIGNATURE_V2 + struct.pack(">BBH", 0x21, transport, len(body)) + body
