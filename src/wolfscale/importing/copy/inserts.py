"""This module takes the rows out of what mariadb-dump writes for one table (pure).

The text comes from another server and is run with all privileges, so only lists of constants pass.
"""

import re

from wolfscale.importing.errors import ImportFailed

_NAME = rb"`(?:[^`]|``)++`"
_HEAD = re.compile(
    rb"(?:/\*M?!999999\\- enable the sandbox mode \*/ ?\n|\n|(?i:SET [^\n`]*+|COMMIT;)\n)*+"
    rb"(?:(INSERT INTO %b (?:\(%b(?:, %b)*+\) )?VALUES[ \n])|\Z)" % (_NAME, _NAME, _NAME)
)
_VALUE = rb"(?:'[^'\\]*+(?:\\.[^'\\]*+)*+'|0x[0-9A-F]++|-?[0-9]++(?:\.[0-9]++)?+(?:e-?[0-9]++)?+|NULL)"
_ROW = rb"\(%b(?:,%b)*+\)" % (_VALUE, _VALUE)
_ROWS = re.compile(rb"%b(?:,\n?%b)*+" % (_ROW, _ROW))
_END = b");\n"
_MAX_HEAD_BYTES = 1 << 20


class Splitter:
    """A splitter is fed the output in pieces of any size. It holds one statement at a time."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._searched = 0
        self._is_in_rows = False

    def feed(self, data: bytes | bytearray) -> list[bytes]:
        """Return what follows VALUES in each INSERT that the data completes.

        Raises:
            ImportFailed: the output has something other than rows.
        """
        self._buffer += data
        found = []
        while self._is_in_rows or self._skip_head():
            # Strings have their line breaks escaped, so the first such line ends the statement.
            end = self._buffer.find(_END, self._searched)
            if end < 0:
                self._searched = max(0, len(self._buffer) - len(_END))
                break
            rows = bytes(self._buffer[: end + 1])
            if not _ROWS.fullmatch(rows):
                raise _unexpected()
            found.append(rows)
            del self._buffer[: end + len(_END)]
            self._searched, self._is_in_rows = 0, False
        return found

    def end(self) -> None:
        """Accept the end of the output.

        Raises:
            ImportFailed: something is left that is no whole statement.
        """
        if self._is_in_rows or not _HEAD.fullmatch(self._buffer):
            raise _unexpected()

    def _skip_head(self) -> bool:
        head = _HEAD.match(self._buffer)
        if head and head[1]:
            del self._buffer[: head.end()]
            self._is_in_rows = True
        elif len(self._buffer) > _MAX_HEAD_BYTES:
            raise _unexpected()
        return self._is_in_rows


def _unexpected() -> ImportFailed:
    return ImportFailed("mariadb-dump wrote something other than rows: use the one that comes with MariaDB")
