"""A host's last good addresses serve until a lookup gives others, so a reconnect needs no name server."""

import codecs
import ipaddress
import math
import socket
from collections.abc import Callable

import trio

from wolfscale.common.tasks.threads import Refresh

Hosts = tuple[tuple[str, tuple[str, ...]], ...]
"""These are host names, each with its IP addresses."""

LOOKUP_SECONDS = 0.2
"""Known addresses are used once a lookup has taken this long. A host may have moved, so not sooner."""
NEXT_ADDRESS_SECONDS = 0.25
"""A host's next address is tried as well if one has not responded for this long (RFC 8305)."""


class _Host:
    """The lookups of one name leave their results here, even if no caller waits any more.

    Attributes:
        addresses: the result of the last lookup that succeeded.
        error: why the last lookup failed, or None.
    """

    def __init__(self, name: str) -> None:
        self.addresses: tuple[str, ...] = ()
        self.error: Exception | None = None
        self.lookup = Refresh(self._look_up)
        self._name = name

    def _look_up(self) -> None:
        try:
            found = socket.getaddrinfo(self._name, None, type=socket.SOCK_STREAM)
            # Unlike the address's first field, this keeps the zone of a link-local address.
            numeric = socket.NI_NUMERICHOST | socket.NI_NUMERICSERV
            self.addresses = tuple(socket.getnameinfo(each[4], numeric)[0] for each in found)
            self.error = None
        except (OSError, ValueError) as error:
            self.error = error


class HostNames:
    """A process connects to hosts through this object, which looks a name up anew for each connection.

    Args:
        of_node: in a worker, returns its node's `known`. The node stays connected to all peers, so these
            addresses are more recent than a worker's own.
    """

    def __init__(self, of_node: Callable[[], Hosts] = tuple) -> None:
        # Python would read this codec from the disk for the first connection, which may be in a failover.
        codecs.lookup("idna")
        self._of_node = of_node
        self._hosts: dict[str, _Host] = {}

    @property
    def known(self) -> Hosts:
        """Return the last good addresses of each name that has been looked up."""
        return tuple((name, host.addresses) for name, host in self._hosts.items() if host.addresses)

    async def addresses(self, name: str) -> tuple[str, ...]:
        """Return a host's IP addresses, which are the last good ones if the lookup is slow or fails.

        Raises:
            OSError: the name has never had an address.
        """
        if _is_numeric(name):
            return (name,)
        host = self._hosts.get(name) or self._hosts.setdefault(name, _Host(name))
        last_good = dict(self._of_node()).get(name, host.addresses)
        await host.lookup.run(LOOKUP_SECONDS if last_good else math.inf)
        is_fresh = host.lookup.ended.is_set() and host.error is None
        if found := (host.addresses or last_good) if is_fresh else (last_good or host.addresses):
            return found
        raise OSError(f"{name} has no address") from host.error

    async def connect(self, name: str, port: int) -> trio.SocketStream:
        """Open a TCP connection; if a slow lookup gives other addresses meanwhile, try those instead.

        Raises:
            OSError: the host has no address, or none takes the connection.
        """
        if _is_numeric(name):
            return await trio.open_tcp_stream(name, port)
        addresses = await self.addresses(name)
        host = self._hosts[name]
        streams: list[trio.SocketStream] = []
        errors: list[OSError] = []

        async def attempt(address: str, failed: trio.Event) -> None:
            try:
                streams.append(await trio.open_tcp_stream(address, port))
                nursery.cancel_scope.cancel()
            except OSError as error:
                errors.append(error)
                failed.set()

        async def attempt_each(candidates: tuple[str, ...], scope: trio.CancelScope) -> None:
            with scope:
                async with trio.open_nursery() as attempts:
                    for address in candidates:
                        attempts.start_soon(attempt, address, failed := trio.Event())
                        with trio.move_on_after(NEXT_ADDRESS_SECONDS):
                            await failed.wait()
                if not scope.cancel_called:
                    nursery.cancel_scope.cancel()

        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(attempt_each, addresses, first := trio.CancelScope())
                await host.lookup.ended.wait()
                if host.error is None and set(host.addresses) - set(addresses):
                    first.cancel()
                    await attempt_each(host.addresses, trio.CancelScope())
            if not streams:
                raise errors[0]
            return streams.pop(0)
        finally:
            for stream in streams:
                stream.socket.close()


def _is_numeric(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
