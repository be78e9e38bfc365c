"""Only the leader's node starts this process, as `python -m wolfscale.app.importing.process`.

The process follows the source of an import, and ends with its input. As a process of its own, it takes no
time from the node's Raft loop.
"""

import os
import tempfile
from collections.abc import AsyncIterator
from contextlib import aclosing

import trio

from wolfscale.cluster.child_process import lines_of, set_up_child
from wolfscale.common import logs
from wolfscale.host.child_messages import decoded
from wolfscale.host.watchdog.beating import as_child, ignore_interrupts
from wolfscale.importing.follow.follower import follow
from wolfscale.importing.keys import import_account, import_secret
from wolfscale.importing.node.options import ImportOptions
from wolfscale.importing.node.target import open_target


def main() -> None:
    """Follow the source until the import leaves that phase, or the node closes the standard input."""
    ignore_interrupts()
    trio.run(as_child, _run)


async def _run() -> None:
    async with trio.lowlevel.FdStream(os.dup(0)) as from_node, aclosing(lines_of(from_node)) as lines:
        if (line := await anext(lines, None)) is None:
            return
        options = decoded(line, ImportOptions)
        secret = import_secret(options.secret, options.previous_secret)
        dialer, account = set_up_child(options), import_account(secret)
        tempfile.tempdir = options.temporary_directory
        logs.hide(account.password)
        async with open_target(dialer, options.addresses, account) as target, trio.open_nursery() as nursery:
            nursery.start_soon(_cancel_at_end, lines, nursery.cancel_scope)
            await follow(target, secret)
            nursery.cancel_scope.cancel()


async def _cancel_at_end(lines: AsyncIterator[bytes], scope: trio.CancelScope) -> None:
    await anext(lines, None)
    scope.cancel()


if __name__ == "__main__":
    main()
