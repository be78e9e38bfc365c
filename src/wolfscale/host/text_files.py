"""This module reads text files as editors save them, even with a byte-order mark or Windows line endings."""

import codecs
import re
from pathlib import Path

from wolfscale.errors import WolfScaleError

_UTF16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
_SAVE = "save the file as UTF-8"


class OtherEncoding(WolfScaleError):
    """A text file is not in UTF-8, the only encoding that all programs read alike.

    Attributes:
        line: the number of the line where the other encoding shows, from 1.
        reason: the problem and its remedy, worded to follow the name of the file.
    """

    def __init__(self, line: int, reason: str) -> None:
        self.line = line
        self.reason = reason
        super().__init__(f"{reason} (line {line})")


def read_typed(path: Path) -> str:
    """Read a UTF-8 file that a person has edited, and convert its line endings to line feeds.

    Raises:
        OSError: the file cannot be read.
        OtherEncoding: the file is not UTF-8.
    """
    return decode_typed(path.read_bytes())


def decode_typed(data: bytes) -> str:
    """Decode the bytes of a UTF-8 file that a person has edited, and convert its line endings to line feeds.

    Raises:
        OtherEncoding: the bytes are not UTF-8.
    """
    # UTF-16 without a byte-order mark shows in Latin letters, where every other byte is zero.
    if data.startswith(_UTF16_MARKS) or data[:2].count(0) == 1:
        raise OtherEncoding(1, f'is not UTF-8 text but UTF-16, which editors also call "Unicode": {_SAVE}')
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = len(re.findall(rb"\r\n?|\n", data[: error.start])) + 1
        raise OtherEncoding(
            line, f'is not UTF-8 text but perhaps in a code page, which editors also call "ANSI": {_SAVE}'
        ) from error
    return text.replace("\r\n", "\n").replace("\r", "\n")
