"""The cluster's log keeps less of a statement's text than the primary's binlog has (pure).

Beside a statement's rows, MariaDB logs its whole text. That has the keys and other secrets which no row has,
and the value of each variable of a stored program, again for each statement. A changed event keeps its end
position, so an event's length no longer says where it began.
"""

import re
import struct
from dataclasses import dataclass
from zlib import crc32

from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES
from wolfscale.mysql.binlog.logged_passwords import Hashing
from wolfscale.mysql.binlog.statement_tag import tags_of_annotation

BEFORE_VALUE_BYTES = 256
"""By default, the text before a statement's first value is kept up to this length."""

_before_value = re.compile(rb"""(?:[A-Za-z_$][\w$]*+|[^\w'"]++)*+""").match
"""This finds the text before any quote or number, even in a name or a comment.

An Annotate_rows event has neither the sql_mode nor the character set, so nothing shows where those end.
"""
_LAST_CHARACTER = re.compile(rb"[\xc0-\xff][\x80-\xbf]{0,2}\Z")
"""The limit may have cut this character of UTF-8 in two."""
_LENGTH_AT, _LENGTH_END = 9, 13
_uint32 = struct.Struct("<I").pack


@dataclass(frozen=True, slots=True, kw_only=True)
class LoggedText:
    """These rules say what the log keeps of the events that have a statement's text.

    Attributes:
        text_bytes: how much is kept of the text beside rows, with its values; 0 for the text before them.
        passwords: the statements in which a hash replaces a password.
    """

    text_bytes: int = 0
    passwords: Hashing = Hashing.ALWAYS

    def annotation(self, event: bytes) -> bytes:
        """Return what is kept of an Annotate_rows event; one that exceeds the limit may lack its middle."""
        before, after = tags_of_annotation(event)
        start, end = HEADER_BYTES + len(before), len(event) - CHECKSUM_BYTES - len(after)
        limit = start + (self.text_bytes or BEFORE_VALUE_BYTES)
        cut = min(end, limit)
        if not self.text_bytes and (found := _before_value(event, start, cut)):
            cut = found.end()
        if cut >= end:
            return event
        text = event[HEADER_BYTES:cut]
        if cut == limit:
            text = _LAST_CHARACTER.sub(b"", text)
        # This is `with_body`, which would take several times as long for each commit.
        length = _uint32(HEADER_BYTES + len(text) + len(after) + CHECKSUM_BYTES)
        kept = b"".join((event[:_LENGTH_AT], length, event[_LENGTH_END:HEADER_BYTES], text, after))
        return kept + _uint32(crc32(kept))
