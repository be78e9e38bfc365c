"""Text files that people write, as editors save them: with a byte-order mark, with Windows' line ends."""

import codecs
import re
from pathlib import Path

from wolfscale.errors import WolfScaleError

_UTF16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
_SAVE = "save the file as UTF-8"


class OtherEncoding(WolfScaleError):
    """A text is in another encoding than UTF-8, the only one that no two programs read differently.

    Attributes:
        line: where that shows, from 1.
        reason: what it is and what to do, to follow the name of the file.
    """

    def __init__(self, line: int, reason: str) -> None:
        self.line = line
        self.reason = reason
        super().__init__(f"{reason} (line {line})")


def read_typed(path: Path) -> str:
    """The text of a file, its lines ended by a line feed.

    Raises:
        OSError: it cannot be read.
        OtherEncoding: it is not UTF-8.
    """
    return decode_typed(path.read_bytes())


def decode_typed(data: bytes) -> str:
    """The same for what has been read already.

    Raises:
        OtherEncoding: it is not UTF-8.
    """
    # Without a mark, every other byte of a text in Latin letters is zero.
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
