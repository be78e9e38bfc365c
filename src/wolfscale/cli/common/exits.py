"""A command ends with one of these exit codes, and its errors tell the user what to do next."""

import errno
import os
import sys
from enum import IntEnum
from typing import Final, NoReturn

from wolfscale.errors import InvariantError, WolfScaleError


class Exit(IntEnum):
    """Every command exits with one of these codes, which are integers because the system requires that."""

    OK = 0
    """The command succeeded; for `status`, the node can serve clients."""
    FAILED = 1
    """The command failed, or found a problem in what it checked."""
    USAGE = 2
    """The command line or the configuration cannot be used."""
    UNREACHABLE = 3
    """No node responds to the command's request."""
    REFUSED = 4
    """A node responds, but requires a token or rejects the given one."""
    INEXACT = 5
    """A restore has put data in place, but that ends early or may differ from the old cluster's."""
    INTERRUPTED = 130
    """The user interrupted the command with Ctrl-C."""


class CommandError(WolfScaleError):
    """A command fails in an expected way, with a message, a next step for the user and an exit code.

    Attributes:
        exit_code: the exit code of the process.
        next_step: one line of advice for the user; may be empty.
    """

    def __init__(self, message: str, *, exit_code: Exit = Exit.FAILED, next_step: str = "") -> None:
        self.exit_code = exit_code
        self.next_step = next_step
        super().__init__(message)


_ANOTHER_USER: Final = "run it as a user who has access, or give this user access to the file or directory"
_FULL: Final = "make room on that file system; nothing that was acknowledged is lost"
_SYSTEM_ERRORS: Final = {
    errno.EACCES: _ANOTHER_USER,
    errno.EPERM: _ANOTHER_USER,
    errno.EROFS: "mount it for writing, or choose another directory",
    errno.ENOSPC: _FULL,
    errno.EDQUOT: _FULL,
    errno.EIO: "the disk reports a fault: see the kernel's log (`dmesg`)",
    errno.EADDRINUSE: "stop what listens there (`ss -ltnp` shows it), or choose another port",
    errno.EADDRNOTAVAIL: "choose an address of this machine (`ip address` lists them)",
    errno.EAFNOSUPPORT: "choose an address of this machine (`ip address` lists them)",
    errno.ENOENT: "check the path",
    errno.ENOTDIR: "check the path: a part of it is not a directory",
    errno.EISDIR: "check the path: it is a directory",
    errno.EEXIST: "check the path: something else is there",
    errno.ELOOP: "check the path: its symbolic links form a loop",
    errno.ENAMETOOLONG: "choose a shorter path",
    errno.EMFILE: "allow the process more open files (LimitNOFILE= in a unit, `ulimit -n` in a shell)",
    errno.ENFILE: "allow the system more open files (`sysctl fs.file-max`)",
    errno.ENOMEM: "free some memory",
}
"""A user can cause these OS errors, so each has a remedy; any other OS error is a bug in WolfScale."""


def expected_errors(error: BaseException) -> list[WolfScaleError]:
    """Return the errors in an exception or group that need no traceback, or none if any is a bug."""
    if isinstance(error, BaseExceptionGroup):
        found: list[WolfScaleError] = []
        for inner in error.exceptions:
            expected = expected_errors(inner)
            if not expected:
                return []
            found += expected
        return found
    if isinstance(error, WolfScaleError) and not isinstance(error, InvariantError):
        return [error]
    if isinstance(error, OSError) and error.errno in _SYSTEM_ERRORS:
        return [_as_command_error(error)]
    return []


def is_interrupt(error: BaseException) -> bool:
    """Return whether an exception is a Ctrl-C, or a nursery's exception group that contains one."""
    if isinstance(error, BaseExceptionGroup):
        return error.subgroup(KeyboardInterrupt) is not None
    return isinstance(error, KeyboardInterrupt)


def _as_command_error(error: OSError) -> CommandError:
    number = error.errno or 0
    message = error.strerror or os.strerror(number)
    if error.filename is not None:
        message = f"{os.fsdecode(error.filename)}: {message}"
    return CommandError(message, next_step=_SYSTEM_ERRORS[number])


def leave(*errors: WolfScaleError) -> NoReturn:
    """Print expected errors without a traceback and end the process with the first one's exit code."""
    code = Exit.FAILED
    sys.stdout.flush()
    for error in reversed(errors):
        code, next_step = Exit.FAILED, ""
        if isinstance(error, CommandError):
            code, next_step = error.exit_code, error.next_step
        print(f"wolfscale: {error}", file=sys.stderr)
        if next_step:
            print(f"  next: {next_step}", file=sys.stderr)
    raise SystemExit(int(code))
