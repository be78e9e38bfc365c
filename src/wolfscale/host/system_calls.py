"""These system calls and constants of Linux work even if Python was built without them, as conda-forge's is.

Python has only those that the C library and the kernel's headers knew where it was built. Whatever is newer
than Linux 2.6.32 or glibc 2.12 belongs here.
"""

import ctypes
import fcntl
import os
import signal
import socket
import time
from typing import Final

from wolfscale.errors import WolfScaleError

# The numbers are those of Linux's generic headers, which x86, Arm, RISC-V and s390 use.
CLOCK_BOOTTIME: Final[int] = getattr(time, "CLOCK_BOOTTIME", 7)
F_SETPIPE_SZ: Final[int] = getattr(fcntl, "F_SETPIPE_SZ", 1031)
O_PATH: Final[int] = getattr(os, "O_PATH", 0o10000000)
O_TMPFILE: Final[int] = getattr(os, "O_TMPFILE", 0o20000000 | os.O_DIRECTORY)
SO_PEERCRED: Final[int] = getattr(socket, "SO_PEERCRED", 17)
TCP_NOTSENT_LOWAT: Final[int] = getattr(socket, "TCP_NOTSENT_LOWAT", 25)
TCP_USER_TIMEOUT: Final[int] = getattr(socket, "TCP_USER_TIMEOUT", 18)

_libc = ctypes.CDLL(None, use_errno=True)
_MFD_CLOEXEC = 1
# glibc has functions for these only from 2.36 on. The numbers are those of Linux's asm-generic/unistd.h.
_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434


def memfd_create(name: str) -> int:
    """Create a file that exists only in memory, and return its descriptor, which no child inherits.

    Raises:
        OSError: the kernel refuses.
        WolfScaleError: the C library lacks the call too.
    """
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    if not hasattr(_libc, "memfd_create"):
        raise WolfScaleError(
            "neither this Python nor the C library has memfd_create, which keeps keys off the disk: "
            "use a system with glibc 2.27 or later"
        )
    return _checked(_libc.memfd_create(name.encode(), _MFD_CLOEXEC))


def pidfd_open(pid: int) -> int:
    """Return a descriptor of a process, which becomes readable when the process exits.

    Raises:
        ProcessLookupError: there is no such process.
    """
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _call(_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(descriptor: int, number: signal.Signals) -> None:
    """Send a signal to the process of a descriptor.

    Raises:
        ProcessLookupError: the process is gone.
    """
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(descriptor, number)
    else:
        _call(_PIDFD_SEND_SIGNAL, descriptor, number, 0, 0)


def _call(*words: int) -> int:
    return _checked(_libc.syscall(*map(ctypes.c_long, words)))


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
