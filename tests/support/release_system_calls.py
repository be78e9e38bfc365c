"""This module gives an old release the system calls that some builds of Python lack."""

import ctypes
import os
import signal
import socket

_libc = ctypes.CDLL(None, use_errno=True)


def _checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def _call(*words):
    return _checked(_libc.syscall(*map(ctypes.c_long, words)))


vars(os).setdefault("memfd_create", lambda name: _checked(_libc.memfd_create(name.encode(), 1)))
vars(os).setdefault("pidfd_open", lambda pid: _call(434, pid, 0))
vars(signal).setdefault("pidfd_send_signal", lambda descriptor, number: _call(424, descriptor, number, 0, 0))
vars(socket).setdefault("TCP_NOTSENT_LOWAT", 25)
