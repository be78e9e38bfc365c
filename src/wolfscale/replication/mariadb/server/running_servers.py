"""This module finds the MariaDB servers on this machine.

Servers are found through /proc, without a login. Details that only the same user may read (proc(5)) are
missing if the node is neither root nor the server's user.
"""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

_NAMES = frozenset({"mariadbd", "mysqld"})
_LISTENS_UNIX, _LISTENS_TCP = "00010000", "0A"
"""/proc/net marks listening unix and TCP sockets with these values (`__SO_ACCEPTCON`, `TCP_LISTEN`)."""
_UNIT = re.compile(r"^(?:0:|\d+:name=systemd):.*/([^/\n]+)\.service(?:/[^\n]*)?$", re.MULTILINE)
_WHICH_FILES = ("--defaults-", "--no-defaults")


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningServer:
    """A running MariaDB server is described by what /proc shows about its process.

    Attributes:
        process_id: the server's process id.
        data_directory: the server's working directory.
        sockets: the unix sockets at which the server listens.
        ports: the TCP ports at which the server listens.
        options: the arguments that select which option files the server reads.
        unit: the server's systemd unit, without `.service`; empty if it has none.
    """

    process_id: int
    data_directory: Path
    sockets: tuple[str, ...] = ()
    ports: tuple[int, ...] = ()
    options: tuple[str, ...] = ()
    unit: str = ""

    def is_on(self, directory: Path) -> bool:
        """Return whether a directory, by whatever path, is this server's data directory."""
        try:
            return self.data_directory.samefile(directory)
        except OSError:
            return False


def running_servers() -> list[RunningServer]:
    """Return the running MariaDB servers that see the same files as this process. Blocks briefly."""
    return [server for entry in Path("/proc").iterdir() if entry.name.isdigit() for server in _server(entry)]


def socket_elsewhere(directory: Path, expected: str) -> str | None:
    """Return the socket of the server on a data directory if it is not the expected one, or else None."""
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
        # In a container, paths name other files. A service with its own mounts still has the same root.
        if not os.path.samestat((process / "root").stat(), Path("/").stat()):
            return
        directory = (process / "cwd").readlink()
        arguments = (process / "cmdline").read_bytes().decode(errors="replace").split("\0")[1:]
        group = (process / "cgroup").read_text()
        inodes = _socket_inodes(process / "fd")
        sockets = tuple(str(directory / path) for path in _unix_listeners(process, inodes))
        ports = tuple(sorted(set(_tcp_listeners(process, inodes))))
    except OSError:
        return  # the process has just ended, or is another user's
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
