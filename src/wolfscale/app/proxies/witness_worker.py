"""Only a witness starts this process, as `python -m wolfscale.app.proxies.witness_worker`.

A witness has no MariaDB, so its data API is the client of a standalone proxy that has no port. The process
reads its options as a line of JSON, and again after each reload. It ends with its input.
"""

import os
from contextlib import aclosing
from functools import partial

import trio

from wolfscale.app.proxies.witness import WitnessOptions
from wolfscale.cluster.child_process import lines_of, set_up_child
from wolfscale.cluster.http_sql.serving import serve_data
from wolfscale.cluster.links.followed_cluster import FollowedCluster
from wolfscale.cluster.links.session_backends import SessionBackends, session_backends
from wolfscale.host.child_messages import decoded
from wolfscale.host.security.expiry import keep_renewed
from wolfscale.host.watchdog.beating import as_child, ignore_interrupts
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.reader_choice import Limits
from wolfscale.proxy.listener import Listener


def main() -> None:
    """Serve the data API until the node closes the standard input."""
    ignore_interrupts()
    trio.run(as_child, _run)


async def _run() -> None:
    async with (
        trio.lowlevel.FdStream(os.dup(0)) as from_node,
        aclosing(lines_of(from_node)) as lines,
        trio.open_nursery() as nursery,
    ):
        listener = None
        async for line in lines:
            options = decoded(line, WitnessOptions)
            if listener is None:
                cluster = FollowedCluster(set_up_child(options), options.peers, quiet=True)
                listener = await _start(cluster, options, nursery)
            listener.configure(options.settings)
            cluster.set_limits(Limits(), write_wait_seconds=options.settings.write_wait_ms / 1000)
        nursery.cancel_scope.cancel()


async def _start(cluster: FollowedCluster, options: WitnessOptions, nursery: trio.Nursery) -> Listener:
    backends = SessionBackends(cluster)
    listener = Listener(
        backends,
        options.settings,
        acknowledged=Acknowledged(cluster.numbers),
        of_session=partial(session_backends, cluster),
    )
    cluster.handler = listener.respond
    nursery.start_soon(cluster.watch)
    nursery.start_soon(keep_renewed, [cluster.dialer.credentials])
    await nursery.start(listener.serve, [])
    nursery.start_soon(serve_data, listener, backends, options.data)
    return listener


if __name__ == "__main__":
    main()
