"""A client's address is that of its socket's peer, unless a trusted load balancer sends a PROXY header.

As in MariaDB, the header is optional, and may come before or after the greeting. Unlike there, only one is
read: a second one would be the client's own, which the load balancer has passed on.
"""

import ipaddress
from collections.abc import Iterable

import trio

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import RemoteProtocolError
from wolfscale.mysql.proxy_protocol import HEADER_AS_LENGTHS, build_v1, parse_header
from wolfscale.mysql.transport import PacketStream

HEADER_SECONDS = 0.02
"""The greeting waits this long for a header, so that the login counts for the client's own address."""
_AFTER_RESPONSE = 2
"""A client that has responded to the greeting expects this sequence number."""
_MAPPED = ipaddress.IPv6Network("::ffff:0:0/96")


class TrustedNetworks:
    """The peers in these networks may send a PROXY header."""

    def __init__(self, networks: Iterable[str] = ()) -> None:
        """Take the entries of `[proxy] proxy_protocol_networks`."""
        self._networks: list[ipaddress.IPv4Network | ipaddress.IPv6Network] = []
        for entry in networks:
            for text in ("0.0.0.0/0", "::/0") if entry == "*" else (entry,):
                network = ipaddress.ip_network(text, strict=False)
                if isinstance(network, ipaddress.IPv6Network) and network.subnet_of(_MAPPED):
                    bits = network.prefixlen - _MAPPED.prefixlen
                    network = ipaddress.IPv4Network((network.network_address.ipv4_mapped, bits))
                self._networks.append(network)

    def __contains__(self, host: str) -> bool:
        if not self._networks or not host:
            return False
        address = ipaddress.ip_address(host)
        # A dual-stack listener sees IPv4 peers as ::ffff:a.b.c.d.
        if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
            address = address.ipv4_mapped
        return any(address in network for network in self._networks)


class Origin:
    """An origin holds the address that a client has for its login and its session.

    Attributes:
        address: the client's IP address; "" for all clients that have none.
        proxy_header: the PROXY header that gives a server the client's address.
        user: the name with which the client tries to log in; "" until it has sent one.
    """

    __slots__ = ("_is_trusted", "_may_change", "_peer", "address", "proxy_header", "user")

    def __init__(self, peer: str, proxy_header: bytes, trusted: TrustedNetworks) -> None:
        """Begin with the address of the socket's peer, and the header that names it."""
        self.address = self._peer = peer
        self.proxy_header = proxy_header
        self.user = ""
        self._may_change = self._is_trusted = peer in trusted

    @property
    def certain_part(self) -> bytes:
        """Return as much of `proxy_header` as a server may be sent now.

        While a header may still come, that is the first byte, which all of ours share. A server greets
        without the rest. It cannot be nothing, which asks the leader's node for a remote login.
        """
        return self.proxy_header[:1] if self._may_change else self.proxy_header

    async def read_before_greeting(self, client: PacketStream) -> None:
        """Read a trusted peer's header, if that begins to arrive at once.

        Raises:
            RemoteProtocolError: the header is malformed.
            ConnectionLost: the peer is gone.
        """
        if self._may_change:
            with trio.move_on_after(HEADER_SECONDS) as waiting:
                await client.next_length()
            if not waiting.cancelled_caught:
                await self._read(client)

    async def read_after_greeting(self, client: PacketStream) -> None:
        """Wait until the client's response begins, and read a header that precedes it.

        Raises:
            RemoteProtocolError: the header is malformed, or is not accepted.
            ConnectionLost: the peer is gone.
        """
        client.next_sequence = _AFTER_RESPONSE
        if self._may_change:
            await self._read(client)
        if await client.next_length() in HEADER_AS_LENGTHS:
            reason = (
                "only one header may precede a login: let only the load balancer send one"
                if self._is_trusted
                else "add its address to [proxy] proxy_protocol_networks if it is your load balancer"
            )
            message = f"Proxy header is not accepted from {self._peer}: {reason}"
            raise RemoteProtocolError(message, errno=Errno.HOST_NOT_PRIVILEGED)

    async def _read(self, client: PacketStream) -> None:
        if await client.next_length() in HEADER_AS_LENGTHS:
            received = bytearray()
            while (header := parse_header(received)) is None:
                received += await client.receive_raw()
            client.unread(bytes(received[header.length :]))
            if header.source is not None:
                # Servers get a header of our own, so that none has to parse what a peer has sent.
                self.address, self.proxy_header = header.source[0], build_v1(header.source)
        self._may_change = False
