"""A tag is a comment after a statement that makes the statement's event group name its connection.

Before 11.5, MariaDB logs no connection id with the rows of an autocommit statement. It logs the statement's
text, with its comments, in an Annotate_rows event. The text alone would prove nothing, since two clients may
send the same. A tag is random, so that no client can put another's after its own statement.

A tag is a comment to the end of the line. One between `/*` and `*/` would close a comment that the client has
left open, and so make a syntax error run. Release 0.7.0 put such a tag before the statement.
"""

import re
import secrets

from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES

_LEADING, _TRAILING = r"/\* wolfscale [0-9a-f]{16} \*/ ", r" # wolfscale [0-9a-f]{16}"
_IN_TEXT = re.compile(rf"\A{_LEADING}|{_TRAILING}\Z")
_leading, _trailing = re.compile(_LEADING.encode()).match, re.compile(_TRAILING.encode()).match
_ENDS_EARLY = re.compile(rb";[\s\xa0]*+(?:/\*|\*/|--|#|\0|\Z)")
"""MariaDB logs nothing of what follows a statement's semicolon. In latin1, 0xA0 is a space."""
_IGNORED_AT_END = b"; \t\n\r\v\f"


def new_tag() -> bytes:
    """Return a tag that no other connection has."""
    return b" # wolfscale %b" % secrets.token_hex(8).encode()


TAIL_BYTES = len(new_tag()) + CHECKSUM_BYTES
"""The tag after a statement begins this many bytes before the end of its Annotate_rows event."""


def can_be_tagged(sql: bytes) -> bool:
    """Return whether a tag after one statement is certain to be logged, and to change nothing else."""
    # MariaDB accepts a NUL only as the last byte.
    sql = sql.rstrip(_IGNORED_AT_END)
    return sql[-1:] not in b"\0" and not _ENDS_EARLY.search(sql)


def tagged(sql: bytes, tag: bytes) -> bytes:
    """Return a statement with a tag, or as it is if the tag is empty."""
    return sql.rstrip(_IGNORED_AT_END) + tag if tag else sql


def tags_of_annotation(event: bytes) -> tuple[bytes, bytes]:
    """Return the tags before and after the text of an Annotate_rows event; either may be empty.

    Only the event's beginning and its last `TAIL_BYTES` are read, so its middle may be missing.
    """
    before, after = _leading(event, HEADER_BYTES), _trailing(event, len(event) - TAIL_BYTES)
    return before[0] if before else b"", after[0] if after else b""


def without_tag(sql: str) -> str:
    """Return a statement's text as its client has sent it."""
    return _IN_TEXT.sub("", sql)
