"""A witness starts a process for its data API at the first request, since most witnesses never get one."""

import socket
from collections.abc import Callable
from contextlib import suppress

import trio

from wolfscale.cluster.child_process import ChildOptions, child_process, send_line
from wolfscale.cluster.http_sql.calls import DataOptions
from wolfscale.cluster.http_sql.dispatch import Dispatcher
from wolfscale.common.tasks.changes import Changes
from wolfscale.proxy.cluster.settings import ProxySettings

RESTART_SECONDS = 0.5


class WitnessOptions(ChildOptions, frozen=True, kw_only=True):
    """The process reads these options, with the addresses of the members, from its standard input."""

    peers: tuple[str, ...]
    settings: ProxySettings
    data: DataOptions


async def keep_witness_worker(
    dispatcher: Dispatcher, options: Callable[[int], WitnessOptions], reloads: Changes
) -> None:
    """Keep the process running once it is wanted, until cancelled.

    Args:
        dispatcher: the sender of the requests.
        options: returns the present options, given the descriptor of the process's stream.
        reloads: fires when they may have changed.
    """

    async def keep_current(to_child: trio.abc.SendStream, descriptor: int) -> None:
        with suppress(trio.BrokenResourceError):
            while True:
                await send_line(to_child, sent := options(descriptor))
                await reloads.wait_until(lambda seen=sent: options(descriptor) != seen)  # type: ignore[misc]

    await dispatcher.wanted.wait()
    while True:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            descriptor = theirs.fileno()
            async with (
                child_process("wolfscale.app.proxies.witness_worker", [descriptor]) as (_, to_child, _),
                trio.open_nursery() as nursery,
            ):
                theirs.close()
                nursery.start_soon(keep_current, to_child, descriptor)
                await dispatcher.serve(ours)
                nursery.cancel_scope.cancel()
        await trio.sleep(RESTART_SECONDS)
