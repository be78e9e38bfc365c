"""`wolfscale reload` reaches the processes that run with a configuration file, and learns what they did.

Each listens on an abstract Unix socket that is named after the file's path. That needs no directory, which a
standalone proxy lacks, and no key of the file, which may be wrong by now. A connection is the request, and
the response is one JSON object.
"""

import errno
import hashlib
import os
import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import trio

from wolfscale.errors import WolfScaleError
from wolfscale.host.system_calls import SO_PEERCRED
from wolfscale.host.users import login_user, user_name

SLOTS = 64
"""This many processes may run with one file, as standalone proxies on several ports do."""
MAX_RESPONSE_BYTES = 1 << 20
_CREDENTIALS = struct.Struct("iII")


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """A process responds to a reload with this outcome.

    Attributes:
        process: the process in words, such as "node db1".
        applied: the keys that have changed, each as `section.key`.
        need_restart: the keys that differ in the file, and keep their running values.
        problems: what is wrong with the file, which has then changed nothing.
        failure: why the process may not have taken the file, if the file is not at fault.
    """

    process: str
    applied: tuple[str, ...] = ()
    need_restart: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()
    failure: str = ""


class NoSlot(WolfScaleError):
    """All socket names for a configuration file are in use."""


def listen(path: Path) -> socket.socket:
    """Return a socket on which this process takes the requests to reload a file.

    Raises:
        NoSlot: other processes have all of the file's sockets.
        OSError: the process may not make the socket.
    """
    for name in _names(path):
        listener = socket.socket(socket.AF_UNIX)
        try:
            listener.bind(name)
            listener.listen()
        except OSError as error:
            listener.close()
            if error.errno != errno.EADDRINUSE:
                raise
        else:
            return listener
    raise NoSlot(f"{SLOTS} other processes run with {path}")


def may_reload(connection: trio.socket.SocketType) -> bool:
    """Return whether a connection comes from root or this process's user, who could also send SIGHUP."""
    return _peer(connection)[1] in (0, os.geteuid())


def requester(connection: trio.socket.SocketType) -> dict[str, Any]:
    """Return who has asked for a reload, as fields of the audit trail; this may block."""
    pid, uid, _ = _peer(connection)
    login = login_user(pid)
    return {"who": user_name(uid), "origin": "localhost", "pid": pid} | (
        {"login_user": login} if login else {}
    )


def request_reloads(path: Path, timeout_seconds: float) -> Iterator[Outcome]:
    """Have each process that runs with a file reload it, and yield the outcomes."""
    for name in (name for step in _link_steps(path) for name in _names(step)):
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(timeout_seconds)
            process = "a process"
            try:
                connection.connect(name)
                process = f"process {_peer(connection)[0]}"
                with connection.makefile("rb") as stream:
                    outcome = msgspec.json.decode(stream.read(MAX_RESPONSE_BYTES), type=Outcome)
            except ConnectionRefusedError:
                continue
            except TimeoutError:
                outcome = Outcome(process=process, failure=f"it has not responded in {timeout_seconds:g} s")
            except OSError, msgspec.DecodeError:
                outcome = Outcome(process=process, failure="it has closed the connection without a response")
        yield outcome


def _peer(connection: socket.socket | trio.socket.SocketType) -> tuple[int, ...]:
    """Return the ids of the process at the other end, of its user and of its group."""
    return _CREDENTIALS.unpack(connection.getsockopt(socket.SOL_SOCKET, SO_PEERCRED, _CREDENTIALS.size))


def _link_steps(path: Path) -> list[Path]:
    """Return a path and each one that it leads to, since the process may have been started with any."""
    steps: list[Path] = []
    while (path := _canonical(path)) not in steps:
        steps.append(path)
        if path.is_symlink():
            path = path.parent / path.readlink()
    return steps


def _canonical(path: Path) -> Path:
    # The file itself may be a link that each change replaces, as in a ConfigMap of Kubernetes.
    return Path(os.path.realpath(path.parent)) / path.name


def _names(path: Path) -> Iterator[bytes]:
    digest = hashlib.sha256(os.fsencode(_canonical(path))).hexdigest()[:32]
    return (f"\0wolfscale/reload/{digest}/{slot}".encode() for slot in range(SLOTS))
