"""This module reads the node that a client chooses with `wolfscale_node`, in a hint or in its user name."""

import re

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.errors import ProxyError

LOCAL_NODE = "local"
"""This value of `wolfscale_node` stands for the node that the client is connected to."""
_HINT_BYTES = 1 << 16
"""A hint must be within this many bytes from the start of its statement."""
_HINT = re.compile(rb"/\*\s*wolfscale_node\b([^*]*)\*/", re.IGNORECASE)
_NAME = re.compile(r"[A-Za-z0-9._-]{1,63}")
_AFTER_USER = b"+wolfscale_node="


def checked_node(name: str, *, fatal: bool = False) -> str:
    """Return a value of `wolfscale_node` unchanged.

    Raises:
        ProxyError: no node can have this name. The error ends the session if `fatal` is true.
    """
    if not _NAME.fullmatch(name):
        raise ProxyError(
            Errno.WRONG_VALUE_FOR_VAR,
            "42000",
            f"Variable 'wolfscale_node' can't be set to the value of '{name[:64]}': use '{LOCAL_NODE}', or a "
            "name from SHOW WOLFSCALE MEMBERS",
            fatal=fatal,
        )
    return name


def hinted_node(sql: bytes, mode: LexerMode) -> str:
    """Return the node that a comment `/* wolfscale_node = name */` chooses, or "" if there is none.

    Raises:
        ProxyError: the hint is malformed. To ignore it would let another node respond.
    """
    head = sql[:_HINT_BYTES]
    if _HINT.search(head) is None:
        return ""
    # Only the text between tokens counts, since a string literal may look like a hint.
    tokens = tokenize(head.decode("latin-1"), mode).tokens
    starts, ends = (0, *(token.end for token in tokens)), (*(token.start for token in tokens), len(head))
    for start, end in zip(starts, ends, strict=True):
        found = _HINT.search(head, start, end)
        # A literal that the head cuts short is no token.
        if found and (
            end < len(head) or tokenize(head[start : found.end()].decode("latin-1"), mode).complete
        ):
            return checked_node(found[1].decode("latin-1").strip().removeprefix("=").strip().strip("'\""))
    return ""


def user_and_node(user: bytes) -> tuple[bytes, str]:
    """Split the user name `app+wolfscale_node=name` of a login; the node is "" for any other user name.

    Some agents, such as mysqld_exporter from 0.15 on, let nothing but the account and the address be set.

    Raises:
        ProxyError: no node can have that name.
    """
    account, found, node = user.partition(_AFTER_USER)
    return account, checked_node(node.decode("latin-1"), fatal=True) if found else ""
