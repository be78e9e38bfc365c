"""The MariaDB servers that run on this machine, as the kernel knows them: no login is needed.

What only the same user sees (proc(5)) is missing where the node is neither root nor the server's user.

Removes the empty shells of tables that a power cut can leave behind.

A table that was being made or dropped when the power went may leave a file of zeros that InnoDB's dictionary
does not know. InnoDB does not mind, but mariadb-backup refuses to copy such a server, for ever.
"""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from wolfscale import logs
from wolfscale.replication.mariadb.database import Database

_NAMES = frozenset({"mariadbd", "mysqld"})
_LISTENS_UNIX, _LISTENS_TCP = "00010000", "0A"
"""How /proc/net says it (`__SO_ACCEPTCON`, `TCP_LISTEN`)."""
_UNIT = re.compile(r"^(?:0:|\d+:name=systemd):.*/([^/\n]+)\.service(?:/[^\n]*)?$", re.MULTILINE)
_WHICH_FILES = ("--defaults-", "--no-defaults")
log = logs.logger("wolfscale.replication.orphans")

HEADER_BYTES = 4096
"""InnoDB's smallest page; the first page of a tablespace has its id, size and checksum in here."""

_KNOWN_TABLES = "SELECT name FROM information_schema.innodb_sys_tables"


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningServer:
    """One server.

    Attributes:
        process_id: its process.
        data_directory: where it works.
        sockets: the unix sockets at which it listens.
        ports: the TCP ports at which it listens.
        options: those of its arguments that say which option files it reads.
        unit: the systemd unit that it runs under, without `.service`; empty: none.
    """

    process_id: int
    data_directory: Path
    sockets: tuple[str, ...] = ()
    ports: tuple[int, ...] = ()
    options: tuple[str, ...] = ()
    unit: str = ""

    def is_on(self, directory: Path) -> bool:
        """Whether a directory, by whatever path, is the one that it works in."""
        try:
            return self.data_directory.samefile(directory)
        except OSError:
            return False


def running_servers() -> list[RunningServer]:
    """Return the servers that see the same files as this process. Blocks briefly."""
    return [server for entry in Path("/proc").iterdir() if entry.name.isdigit() for server in _server(entry)]


def socket_elsewhere(directory: Path, expected: str) -> str | None:
    """Return where the server on a data directory listens, if that is not where it is expected to."""
    found = next((server for server in running_servers() if server.is_on(directory) and server.sockets), None)
    if found is None:
        return None
    wanted = Path(expected)
    if any(wanted == Path(path) or (wanted.exists() and wanted.samefile(path)) for path in found.sockets):
        return None
    return found.sockets[0]


def _server(process: Path) -> Iterator[RunningServer]:
    try:
        if (process / "comm").read_text().strip() not in _NAMES:
            return
        # In a container, paths are other files. Services with mounts of their own have the same root.
        if not os.path.samestat((process / "root").stat(), Path("/").stat()):
            return
        directory = (process / "cwd").readlink()
        arguments = (process / "cmdline").read_bytes().decode(errors="replace").split("\0")[1:]
        group = (process / "cgroup").read_text()
        inodes = _socket_inodes(process / "fd")
        sockets = tuple(str(directory / path) for path in _unix_listeners(process, inodes))
        ports = tuple(sorted(set(_tcp_listeners(process, inodes))))
    except OSError:
        return  # it ended meanwhile, or is another user's
    unit = _UNIT.search(group)
    yield RunningServer(
        process_id=int(process.name),
        data_directory=directory,
        sockets=sockets,
        ports=ports,
        options=tuple(argument for argument in arguments if argument.startswith(_WHICH_FILES)),
        unit=unit[1] if unit else "",
    )


def _socket_inodes(descriptors: Path) -> set[str]:
    inodes = set()
    for entry in descriptors.iterdir():
        with suppress(FileNotFoundError):  # a server closes files and connections all the time
            link = entry.readlink().name
            if link.startswith("socket:["):
                inodes.add(link.removeprefix("socket:[").removesuffix("]"))
    return inodes


def _unix_listeners(process: Path, inodes: set[str]) -> Iterator[str]:
    for line in (process / "net" / "unix").read_text(errors="replace").splitlines():
        fields = line.split(maxsplit=7)
        if len(fields) == 8 and fields[3] == _LISTENS_UNIX and fields[6] in inodes:
            yield fields[7]


def _tcp_listeners(process: Path, inodes: set[str]) -> Iterator[int]:
    for name in ("tcp", "tcp6"):
        table = process / "net" / name
        for line in table.read_text().splitlines()[1:] if table.exists() else ():
            fields = line.split()
            if fields[3] == _LISTENS_TCP and fields[9] in inodes:
                yield int(fields[1].rpartition(":")[2], 16)


async def remove_orphans(database: Database) -> None:
    """Delete the tablespace files without content that the running server does not know.

    Raises:
        ServerError, ConnectionLost: the server refused or is gone.
        OSError: a file cannot be read or deleted.
    """
    directory = database.data_directory
    blank = await trio.to_thread.run_sync(blank_tablespaces, directory)
    if not blank:
        return
    known = {row[0] for row in (await database.query(_KNOWN_TABLES)).rows}
    for path in blank:
        # Both are in the encoding of file names.
        if f"{path.parent.name}/{path.stem}" not in known:
            log.warning("removing what a power cut left of a table", path=path)
            path.unlink(missing_ok=True)


def blank_tablespaces(directory: Path) -> list[Path]:
    """Return the files of single tables whose first page was never written. Blocks; reads a page of each.

    Raises:
        OSError: one cannot be read.
    """
    found = []
    for path in directory.glob("*/*.ibd"):
        with path.open("rb") as file:
            if not any(file.read(HEADER_BYTES)):
                found.append(path)
    return found
