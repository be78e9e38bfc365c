"""A tag is a comment before a statement that makes the statement's event group name its connection.

Before 11.5, MariaDB logs no connection id with the rows of an autocommit statement. It logs the statement's
text, with its comments, in an Annotate_rows event. The text alone would prove nothing, since two clients may
send the same. A tag is random, so that no client can put another's before its own statement.
"""

import re
import secrets

from wolfscale.mysql.binlog.header import HEADER_BYTES

_TAG = r"/\* wolfscale [0-9a-f]{16} \*/ "
_IN_EVENT, _IN_TEXT = re.compile(_TAG.encode()), re.compile(rf"\A{_TAG}")


def new_tag() -> bytes:
    """Return a tag that no other connection has."""
    return b"/* wolfscale %b */ " % secrets.token_hex(8).encode()


def tag_of_annotation(event: bytes) -> bytes:
    """Return the tag in an Annotate_rows event or its beginning, or nothing if its statement has none."""
    found = _IN_EVENT.match(event, HEADER_BYTES)
    return found[0] if found else b""


def without_tag(sql: str) -> str:
    """Return a statement's text as its client has sent it."""
    return _IN_TEXT.sub("", sql)
