"""mariadb-dump turns a table's rows into INSERT statements, in a session that the copy lends to it.

It connects to a socket in a private directory, which leads to the session that holds the snapshot. So it
needs no password, TLS or plugin. Its own SELECT would round a FLOAT, and is replaced on the way.
"""

import os
import re
import subprocess
import tempfile
from collections.abc import Awaitable, Callable
from contextlib import suppress

import msgspec
import trio

from wolfscale.importing.copy.catalog import Name
from wolfscale.importing.copy.inserts import Splitter
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.login import CAPABILITIES
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import NATIVE_PASSWORD, Command
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.handshake import build_greeting
from wolfscale.mysql.results import Ok, build_ok
from wolfscale.mysql.transport import RECEIVE_BYTES, PacketStream

PROGRAM = "mariadb-dump"
STATEMENT_BYTES = 1 << 20

_OPTIONS = (
    "--no-defaults",
    "--protocol=socket",
    "--skip-ssl",
    "--skip-opt",
    "--compact",
    "--quick",
    "--extended-insert",
    "--no-create-info",
    "--no-tablespaces",
    "--skip-triggers",
    "--default-character-set=binary",
    "--max-allowed-packet=1G",
)
_QUERY = bytes((Command.QUERY,))
_READS_ROWS = _QUERY + b"SELECT /*!40001 SQL_NO_CACHE */ "
_READS = re.compile(rb"%c|%c(?i:SELECT|SHOW) " % (Command.INIT_DB, Command.QUERY))
_MAX_COMPLAINT_BYTES = 1000


async def dump(
    snapshot: Connection, table: Name, select: str, take: Callable[[bytes], Awaitable[None]]
) -> None:
    """Pass the rows of a table to `take`, as lists for the VALUES of an INSERT in the character set binary.

    Args:
        snapshot: the session that reads; its settings and its transaction stay as they are.
        table: the table.
        select: the query for the rows, with one value for each of the table's columns.
        take: receives about `STATEMENT_BYTES` at a time, or one longer row.

    Raises:
        ImportFailed: mariadb-dump is missing or has failed.
        ConnectionLost: the session has ended.
    """
    with (
        tempfile.TemporaryDirectory(prefix="wolfscale-") as directory,
        trio.socket.socket(trio.socket.AF_UNIX) as listener,
    ):
        await listener.bind(path := f"{directory}/socket")
        listener.listen()
        loan = _Loan(snapshot, select)
        async with snapshot.exchange() as exchange:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(loan.serve, listener)
                await _run(table, path, take)
                nursery.cancel_scope.cancel()
            exchange.over = True
    if not loan.has_selected:
        raise ImportFailed(f"{PROGRAM} has not read {table} as expected: use the one that comes with MariaDB")


async def _run(table: Name, socket_path: str, take: Callable[[bytes], Awaitable[None]]) -> None:
    options = (*_OPTIONS, f"--net-buffer-length={STATEMENT_BYTES}", f"--socket={socket_path}")
    try:
        process = await trio.lowlevel.open_process(
            [PROGRAM, *options, "--", table.database.encode(), table.name.encode()],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={"PATH": os.environ.get("PATH", os.defpath)},
        )
    except OSError as error:
        raise ImportFailed(f"cannot run {PROGRAM}: {error.strerror}; install MariaDB's clients") from error
    assert process.stdout is not None
    assert process.stderr is not None
    complaint = bytearray()

    async def read_complaint(stream: trio.abc.ReceiveStream) -> None:
        async for data in stream:
            complaint.extend(data[: _MAX_COMPLAINT_BYTES - len(complaint)])

    splitter = Splitter()
    try:
        async with process.stdout, process.stderr, trio.open_nursery() as nursery:
            nursery.start_soon(read_complaint, process.stderr)
            while data := await process.stdout.receive_some(RECEIVE_BYTES):
                for rows in splitter.feed(data):
                    await take(rows)
            await process.wait()
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.wait()
    if process.returncode:
        reason = complaint.decode(errors="replace").strip() or f"status {process.returncode}"
        raise ImportFailed(f"{table} cannot be read from the source ({reason}): run the import again")
    splitter.end()


class _Loan:
    """A loan relays one client's commands to a session that is already logged in."""

    def __init__(self, session: Connection, select: str) -> None:
        self._session = session
        self._select = select
        self.has_selected = False

    async def serve(self, listener: trio.socket.SocketType) -> None:
        accepted, _ = await listener.accept()
        with accepted:
            client = PacketStream(trio.SocketStream(accepted))
            greeting = msgspec.structs.replace(
                self._session.greeting, capabilities=CAPABILITIES, plugin=NATIVE_PASSWORD
            )
            try:
                await client.write(build_greeting(greeting))
                await client.read()
                await client.write(build_ok(Ok(), CAPABILITIES))
            except ConnectionLost:
                return
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._relay_responses, client)
                while command := await _next_command(client):
                    await self._session.packets.command(self._replaced(command))
                nursery.cancel_scope.cancel()

    async def _relay_responses(self, client: PacketStream) -> None:
        while True:
            data = await self._session.packets.receive_raw()
            # The exit status tells of a client that has gone.
            with suppress(ConnectionLost):
                await client.send_raw(data)

    def _replaced(self, command: bytes) -> bytes:
        if command.startswith(_READS_ROWS):
            self.has_selected = True
            return _QUERY + self._select.encode()
        # The client's SET statements would bring back the source's timeouts.
        return command if _READS.match(command) else _QUERY + b"DO 0"


async def _next_command(client: PacketStream) -> bytes:
    """Return the client's next command, or nothing once it has left."""
    try:
        command = await client.read()
    except ConnectionLost:
        return b""
    return b"" if command == bytes((Command.QUIT,)) else command
