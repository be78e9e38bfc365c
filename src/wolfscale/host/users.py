"""The audit trail names the Unix users behind a process. Each function may wait for a directory service."""

import pwd
from pathlib import Path
from typing import Final

_NO_LOGIN: Final = 0xFFFFFFFF
"""The kernel gives this login uid to a process that no login has started, such as a service."""


def user_name(uid: int) -> str:
    """Return the name of a Unix user, or the number if it has none."""
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


def login_user(pid: int) -> str:
    """Return the user whose login has started a process, which sudo and su do not change; "" if unknown."""
    try:
        uid = int(Path(f"/proc/{pid}/loginuid").read_bytes())
    except OSError, ValueError:
        return ""
    return "" if uid == _NO_LOGIN else user_name(uid)
