"""An administrative command tells a node that it runs, and the node writes that to its audit trail.

A command that no node hears leaves a file in the data directory, which the node logs later.
"""

import secrets
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.common.logs import audit
from wolfscale.host.durability import create_file
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.node.errors import LinkError
from wolfscale.node.node import Node
from wolfscale.node.peers.dialer import Dialer

log = logs.logger("wolfscale.app.commands")

BEGUN: Final = "a command has begun"
ENDED: Final = "a command has ended"
FILE_PREFIX: Final = "command-to-log-"
TELL_SECONDS: Final = 2.0
"""A command waits this long for each node."""
_STREAM: Final = "command"
_LOGGED: Final = b"\0"


class CommandNote(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A command says this about itself. Releases exchange and store it, so new fields need defaults.

    Attributes:
        command: its name, such as "import start".
        arguments: its arguments, without those that may hold a password or a value of a row.
        who: the Unix user that runs it.
        sudo_user: the user who has called sudo, if any.
        login_user: the user who has logged in to the machine, if that is known.
        machine: the host name of its machine.
        pid: the id of its process, which joins the line of its beginning to that of its end.
        at: the time of the beginning or the end, by the clock of its machine.
        exit_code: its exit code; None at its beginning.
    """

    command: str
    arguments: str = ""
    who: str
    sudo_user: str = ""
    login_user: str = ""
    machine: str
    pid: int
    at: str
    exit_code: int | None = None


async def tell(dialer: Dialer, addresses: Sequence[str], note: CommandNote) -> bool:
    """Have the first of these nodes that can do so log a note; return whether one has."""
    for address in addresses:
        # A node of 0.7.0 refuses the stream.
        with suppress(LinkError, trio.BrokenResourceError), trio.move_on_after(TELL_SECONDS):
            async with await dialer.open_stream(address, _STREAM, msgspec.json.encode(note)) as stream:
                if await stream.receive_some() == _LOGGED:
                    return True
    return False


def leave_for_node(data_dir: Path, note: CommandNote) -> bool:
    """Store a note for the node of a data directory; return whether that has worked."""
    try:
        # A directory that no node or restore has locked may be the mount point of a missing disk.
        (data_dir / "lock").stat()
        name = f"{FILE_PREFIX}{time.time_ns()}-{secrets.token_hex(4)}.json"
        # The node must be able to read what root has written.
        create_file(data_dir / name, msgspec.json.encode(note), mode=0o644)
    except OSError:
        return False
    return True


class CommandLog:
    """This object logs the notes that commands send to a node, or have left in its data directory."""

    def __init__(self, node: Node, data_dir: Path) -> None:
        self._data_dir = data_dir
        self._told = trio.Event()
        node.handle_stream(_STREAM, self._on_stream)

    async def run(self) -> None:
        """Log the stored notes now and after each note that is sent, until cancelled."""
        while True:
            self._told = trio.Event()
            await trio.to_thread.run_sync(log_stored, self._data_dir, abandon_on_cancel=True)
            # A command may have found this node unresponsive at its beginning, and reach it at its end.
            await self._told.wait()

    async def _on_stream(self, _kind: str, header: bytes, stream: NonblockingStream) -> None:
        _log(msgspec.json.decode(header, type=CommandNote), origin=stream.plain_socket.getpeername()[0])
        self._told.set()
        await stream.send_all(_LOGGED)


def log_stored(data_dir: Path) -> None:
    """Log the notes in a data directory, oldest first, and remove them."""
    for path in sorted(data_dir.glob(f"{FILE_PREFIX}*")):
        try:
            _log(msgspec.json.decode(path.read_bytes(), type=CommandNote), origin="data directory")
            logs.flush()
            path.unlink()
        except (OSError, msgspec.DecodeError) as error:
            log.warning(
                "the record of a command cannot be read or removed: look at the file, and delete it",
                path=path,
                reason=str(error),
            )


def _log(note: CommandNote, *, origin: str) -> None:
    audit.action(BEGUN if note.exit_code is None else ENDED, origin=origin, **msgspec.to_builtins(note))
