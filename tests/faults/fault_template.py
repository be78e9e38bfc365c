"""Copies of one node's data for scenarios of one statement each, and what is done with them."""

import copy
import shutil
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import trio

from tests.faults.fault_kinds import SETUP
from tests.faults.fault_rig import BINLOG_SERVER_LOGIN, described_differences
from tests.support.replication.servers import contents_of
from tests.support.single_server import CannotApply, MemoryLog, Node, Primary, copy_new_data
from tests.support.waiting import until
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import is_corruption
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.recovery.boot import checkpoint_recovery, stop_in_order
from wolfscale.replication.recovery.decision import Position

STUCK_SECONDS = 0.3
"""How long a statement that stands in a queue is given to get further than it should."""


class Template:
    """Data of a node that was primary, has the set-up and was stopped in good order; scenarios copy it."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.log = MemoryLog()

    async def make(self) -> None:
        path = self.directory / "template"
        await copy_new_data(path)
        node = Node(path, self.log)
        try:
            await node.boot()
            async with node.primary(5) as primary:
                await primary.execute(*SETUP)
                await node.database.set_read_only(True)
                last = Position(gtid=self.log.newest(), index=self.log.commit_index)
                assert await stop_in_order(node.database, node.store, last)
        finally:
            await node.database.kill()

    @asynccontextmanager
    async def node(
        self, name: str, log: MemoryLog | None = None, *, path: Path | None = None
    ) -> AsyncIterator[Node]:
        """A node of its own on a copy of the data."""
        path = path or self.directory / name
        await trio.to_thread.run_sync(
            partial(subprocess.run, ["cp", "-a", str(self.directory / "template"), str(path)], check=True)
        )
        if log is None:
            log = copy.copy(self.log)
            log.entries = list(self.log.entries)
        node = Node(path, log)
        try:
            yield node
        finally:
            await node.database.kill()
            shutil.rmtree(path, ignore_errors=True)


async def send_in_vain(primary: Primary, session: Connection, statement: str) -> None:
    """Send a statement that will get no response, and wait until it has come as far as it can."""
    database = primary.node.database
    end = (await database.binlog_end()).offset
    primary.nursery.start_soon(_run_until_killed, session, statement)

    async def has_grown() -> bool:
        return (await database.binlog_end()).offset > end

    with trio.move_on_after(STUCK_SECONDS):
        await until(has_grown)


async def _run_until_killed(session: Connection, statement: str) -> None:
    try:
        await session.query(statement)
    except WolfScaleError:
        return
    finally:
        await session.packets.aclose_forcefully()
    raise AssertionError(f"{statement} was answered without an acknowledgement")


async def replay(node: Node) -> None:
    """Give a server everything that the log holds behind its position."""
    binlog_server = BinlogServer(
        node.log, user=BINLOG_SERVER_LOGIN.user, password=BINLOG_SERVER_LOGIN.password
    )
    async with node.database.applier.running(), trio.open_nursery() as nursery:
        await nursery.start(binlog_server.run)
        host, port = await binlog_server.wait_listening()
        await node.database.attach(host, port, BINLOG_SERVER_LOGIN)
        await node.catch_up()
        await node.database.applier.detach()
        nursery.cancel_scope.cancel()


async def differences(template: Template, node: Node, position: Position) -> list[str]:
    """What a recovered server holds differently, given the rest of the log, from an untouched replica.

    Empty as well where the log could not be applied: that is no silent difference.
    """
    await checkpoint_recovery(node.database, node.store, position)
    try:
        await replay(node)
    except CannotApply:
        return []
    async with template.node("reference", node.log) as reference:
        await reference.boot()
        await replay(reference)
        wanted = await contents_of(reference.database)
    try:
        found = await contents_of(node.database)
    except ServerError as error:
        if not is_corruption(error.errno, error.message):
            raise
        return [f"a table cannot be read: {error}"]
    return described_differences({"recovered": found, "reference": wanted})
