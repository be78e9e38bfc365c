"""Only the node starts the uploader's process, as `python -m wolfscale.app.backups.process`.

The process reads lines of JSON and responds to each with a report. It ends with its input. As a process of
its own, it takes no time from the node's Raft loop, and whatever a store does to it stays there.
"""

import os
from collections.abc import AsyncIterator
from contextlib import ExitStack, aclosing, suppress
from functools import partial

import trio

from wolfscale.backup.node.options import UploaderOptions
from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.uploader.orders import Orders
from wolfscale.backup.uploader.spool import emptied
from wolfscale.backup.uploader.uploader import Uploader
from wolfscale.cluster.child_process import lines_of, send_line, set_up_child
from wolfscale.cluster.links.leader_session import open_log
from wolfscale.host.child_messages import decoded
from wolfscale.host.watchdog.beating import as_child, ignore_interrupts
from wolfscale.replication.mariadb.filesystem import describe_fault
from wolfscale.replication.members.backups import BackupOutcome, UploaderReport


def main() -> None:
    """Keep the cluster's backups until the node closes the standard input."""
    ignore_interrupts()
    trio.run(as_child, _run)


async def _run() -> None:
    async with (
        trio.lowlevel.FdStream(os.dup(0)) as from_node,
        trio.lowlevel.FdStream(os.dup(1)) as to_node,
        aclosing(lines_of(from_node)) as lines,
    ):
        with suppress(StopAsyncIteration, trio.BrokenResourceError), ExitStack() as stack:
            options = decoded(await anext(lines), UploaderOptions)
            async for line in lines:
                orders = decoded(line, Orders)
                try:
                    stack.enter_context(emptied(options.spool))
                except OSError as error:
                    problem = describe_fault(error, options.spool)
                    outcomes = {each.id: BackupOutcome(problem=problem) for each in orders.wishes}
                    await send_line(to_node, UploaderReport(problem=problem, outcomes=outcomes))
                else:
                    await _keep(options, orders, lines, to_node)
                    break


async def _keep(
    options: UploaderOptions, first: Orders, lines: AsyncIterator[bytes], to_node: trio.abc.SendStream
) -> None:
    dialer = set_up_child(options)
    uploader = Uploader(
        node=options.name,
        target=Remote(target=options.target, config=options.rclone_config),
        spool=options.spool,
        orders=first,
        open_log=partial(open_log, dialer),
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(uploader.run)
        with suppress(trio.BrokenResourceError):
            async for line in lines:
                uploader.obey(decoded(line, Orders))
                await send_line(to_node, uploader.report())
        nursery.cancel_scope.cancel()


if __name__ == "__main__":
    main()
