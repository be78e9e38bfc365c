"""A patch for forked processes notes each blocking call of an event loop, and lets the world outside hang.

It is controlled by files in one directory, which the test and the processes share.
"""

import grp
import os
import pwd
import socket
import ssl
import sys
import threading
import time
import traceback
from pathlib import Path

import trio

from wolfscale.cluster import announcement

CALLS, NAMES_HANG, DISK_HANGS = "calls", "names-hang", "disk-hangs-{}"
_AUDITED = {
    *("open", "subprocess.Popen", "os.system", "os.fork", "os.posix_spawn", "fcntl.flock", "fcntl.lockf"),
    *("os.chmod", "os.chown", "os.link", "os.listdir", "os.mkdir", "os.remove", "os.rename", "os.rmdir"),
    *("os.scandir", "os.symlink", "os.truncate", "os.utime", "mmap.__new__"),
    *("socket.gethostbyname", "socket.gethostbyaddr"),
}
_UNAUDITED = {
    os: "access fdatasync fstatvfs fsync lstat pread pwrite read readlink stat statvfs write",
    pwd: "getpwnam getpwuid",
    grp: "getgrgid getgrnam",
    time: "sleep",
    threading.Thread: "join",
    ssl.SSLContext: "load_cert_chain load_verify_locations",
}
_IN_MEMORY = ("/proc/", "/sys/", "/dev/null", "/memfd:", "anon_inode:")
_access, _readlink, _sleep = os.access, os.readlink, time.sleep


def _target(value: object) -> str | None:
    """Return what a call works on, or None if that cannot block."""
    if isinstance(value, int):
        try:
            path = _readlink(f"/proc/self/fd/{value}")
            if not path.startswith("/") and not os.get_blocking(value):
                return None
        except OSError:
            return None
        value = path
    return None if str(value).startswith(_IN_MEMORY) else str(value)


def _is_serving_loop() -> bool:
    """Return whether this thread runs a loop, and has more to do than to start or end the process."""
    try:
        root = trio.lowlevel.current_root_task()
    except RuntimeError:
        return False
    return root is not None and any(
        task.child_nurseries and ".watchdog.service._" not in task.name
        for nursery in root.child_nurseries
        for task in nursery.child_tasks
    )


def watch(directory: Path) -> None:
    """Patch this process."""
    announcement.POLL_SECONDS = 1.0
    busy = threading.local()

    def wait_while(flag: str) -> None:
        while _access(f"{directory}/{flag}", os.F_OK):
            _sleep(0.05)

    def note(call: str, value: object) -> None:
        if getattr(busy, "now", False) or (target := _target(value)) is None:
            return
        busy.now = True
        try:
            if _is_serving_loop():
                places = [
                    f"{frame.f_globals['__name__']}:{frame.f_code.co_name}"
                    for frame, _ in traceback.walk_stack(sys._getframe())
                    if frame.f_globals.get("__name__", "").startswith(("wolfscale.", "importlib."))
                ]
                with open(directory / CALLS, "a", encoding="utf-8") as calls:
                    calls.write(f"{call} {' '.join(dict.fromkeys(places))} {target}\n")
            elif target.startswith("/"):
                wait_while(DISK_HANGS.format(os.getpid()))
        finally:
            busy.now = False

    def wrap(owner: object, name: str) -> None:
        real = getattr(owner, name)

        def noted(*values, **named):
            note(name, [*values, *named.values()][owner is ssl.SSLContext])
            return real(*values, **named)

        setattr(owner, name, noted)

    def look_up(host, port, family=0, type=0, proto=0, flags=0, real=socket.getaddrinfo):
        if host in ("localhost", b"localhost") and not flags & socket.AI_NUMERICHOST:
            note("getaddrinfo", host)
            wait_while(NAMES_HANG)
        return real(host, port, family, type, proto, flags)

    socket.getaddrinfo = look_up
    for owner, names in _UNAUDITED.items():
        for name in names.split():
            wrap(owner, name)
    sys.addaudithook(lambda event, values: event in _AUDITED and note(event, values[0] if values else ""))
