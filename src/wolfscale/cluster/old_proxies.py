"""A node announces the standalone proxies that follow it without naming their release.

No release before 0.8.0 names it, and nothing else that such a proxy sends tells 0.7.0 from an older one. So a
node can only warn of them, where it refuses a member that is too old.
"""

from collections import Counter

from wolfscale.cluster.announcement import Announcement
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.node.peers.acceptor import StreamHandler

_NAMED = 10
"""A notice names at most this many hosts."""


def announcing_old_proxies(handler: StreamHandler, announcement: Announcement) -> StreamHandler:
    """Wrap the handler of control streams, whose header is the proxy's release."""
    streams = Counter[str]()

    def count(host: str, change: int) -> None:
        nonlocal streams
        streams += Counter({host: change})
        announcement.show_of_host(old_proxies=tuple(sorted(streams)[:_NAMED]))

    async def serve(kind: str, release: bytes, stream: NonblockingStream) -> None:
        if release:
            await handler(kind, release, stream)
            return
        host = stream.plain_socket.getpeername()[0]
        count(host, 1)
        try:
            await handler(kind, release, stream)
        finally:
            count(host, -1)

    return serve
