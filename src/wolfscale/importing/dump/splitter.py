"""A dump's text is split into statements by the rules of the client `mariadb` (pure).

The client itself cannot do the job. It keeps the comments of stored programs only with --comments, and then
misses a DELIMITER after a comment. It also runs the first half of a statement that was cut.
Of its commands only those that shape SQL exist here, so a dump can reach no shell, file or other server.
"""

import functools
import re
from dataclasses import dataclass

from wolfscale.mysql.constants import Status

_LOOKAHEAD_BYTES = 512
"""This many bytes decide what begins at a position; only quotes and comments need more."""
_GAP = re.compile(rb"(?:[\s\x1a]++|\xef\xbb\xbf)*+")
# No server runs the version 999999, in which mariadb-dump hides a command for the client.
_COMMENT_START = re.compile(rb"(?P<line>--|#)|/\*(?!M?!)|/\*M?!999999")
_DELIMITER = re.compile(
    rb"""delimiter[ \t]{1,99}(["'`]?)(?P<text>[^\s\\]{1,15}?)\1(?:[^\S\n][^\n]{0,300})?\n""", re.IGNORECASE
)
_COMMAND_LINE = re.compile(rb"(?:(?i:use|charset)|\\C)[ \t][^\n]{1,400}\n")
_COMMANDS = {
    re.compile(rb"""(?is)use\s+(["']?)([^\s`"']+)\1(?:\s[^;]*)?"""): rb"USE `\2`",
    re.compile(rb"(?:(?i:charset)|(?:/\*!)?\\C)\s+(\w+)\s*(?:\*/)?"): rb"SET NAMES \1",
}
_DOUBLE_BYTES = {
    "big5": (rb"\xa1-\xf9", rb"\x40-\x7e\xa1-\xfe"),
    "gbk": (rb"\x81-\xfe", rb"\x40-\x7e\x80-\xfe"),
    **dict.fromkeys(("sjis", "cp932"), (rb"\x81-\x9f\xe0-\xfc", rb"\x40-\x7e\x80-\xfc")),
}
"""These are the first and second bytes of the character sets in which a second byte may look like syntax."""
_NO_ESCAPES, _ANSI_QUOTES = int(Status.NO_BACKSLASH_ESCAPES), int(Status.ANSI_QUOTES)


@dataclass(frozen=True, slots=True, kw_only=True)
class Part:
    """A part is a statement without its delimiter, or a comment between statements."""

    text: bytes
    line: int
    is_comment: bool = False


class Splitter:
    """A splitter holds no more of a dump than about twice its longest statement."""

    def __init__(self) -> None:
        self._held = bytearray()
        self._delimiter = b";"
        self._line = 1
        self._scanned = self._wanted = 0
        self._last_byte = b""
        self._is_of_windows: bool | None = None

    @property
    def held_bytes(self) -> int:
        """Return the length of the text that is not yet a part."""
        return len(self._held)

    def feed(self, piece: bytes) -> None:
        """Take the dump's next piece, or b"" at its end."""
        if not piece:
            piece, self._wanted = b"\n" * _LOOKAHEAD_BYTES, 0
        if self._is_of_windows is None and (at := piece.find(b"\n")) >= 0:
            # In any other file, a carriage return before a line feed belongs to a value.
            self._is_of_windows = (self._last_byte + piece[:at]).endswith(b"\r")
        self._last_byte = piece[-1:]
        self._held += piece

    def take(self, status: int, character_set: str) -> Part | None:
        """Return the next whole part, if any, for a session with these status flags and character set."""
        held = self._held
        while len(held) >= self._wanted:
            self._remove(_end_of(_GAP, held, 0))
            if len(held) < _LOOKAHEAD_BYTES:
                break
            line = self._line
            if start := _COMMENT_START.match(held):
                closer = b"\n" if start["line"] else b"*/"
                if (at := held.find(closer, start.end())) >= 0:
                    return Part(text=self._remove(at + len(closer)).rstrip(), line=line, is_comment=True)
            elif command := _DELIMITER.match(held):
                self._delimiter = bytes(command["text"])
                self._remove(command.end())
                continue
            elif (command := _COMMAND_LINE.match(held)) and self._delimiter not in command[0]:
                return Part(text=_as_sql(self._remove(command.end())), line=line)
            else:
                body, end = _syntax(self._delimiter, status & (_NO_ESCAPES | _ANSI_QUOTES), character_set)
                length = self._scanned = _end_of(body, held, self._scanned)
                if delimiter := end.match(held, length):
                    text = self._remove(length)
                    self._remove(delimiter.end() - length)
                    if text:
                        return Part(text=_as_sql(text), line=line)
                    continue
            # An open quote or comment is read again from its start, so wait until its length has doubled.
            self._wanted = 2 * len(held) - self._scanned
            break
        return None

    def rest(self) -> Part | None:
        """Return what remains unfinished after the dump's end and its last part."""
        return Part(text=bytes(self._held).rstrip(), line=self._line) if self._held else None

    def _remove(self, length: int) -> bytes:
        if not length:
            return b""
        text = bytes(memoryview(self._held)[:length])
        del self._held[:length]
        self._line += text.count(b"\n")
        self._scanned = self._wanted = 0
        return text.replace(b"\r\n", b"\n") if self._is_of_windows else text


def _end_of(pattern: re.Pattern[bytes], text: bytearray, start: int) -> int:
    return found.end() if (found := pattern.match(text, start)) else start


def _as_sql(text: bytes) -> bytes:
    text = text.rstrip()
    for command, statement in _COMMANDS.items():
        if found := command.fullmatch(text):
            return found.expand(statement)
    return text


@functools.lru_cache(maxsize=32)
def _syntax(delimiter: bytes, status: int, character_set: str) -> tuple[re.Pattern[bytes], re.Pattern[bytes]]:
    """Return a pattern for all whole tokens before a statement's end, and one for that end."""
    first, second = _DOUBLE_BYTES.get(character_set, (b"", b""))
    double = [rb"[%b][%b]?+" % (first, second)] if first else []

    def quoted(quote: bytes, *, has_escapes: bool) -> bytes:
        backslash, escape = (rb"\\", [rb"\\."]) if has_escapes else (b"", [])
        inner = b"|".join([rb"[^%b]++" % (quote + backslash + first), *escape, *double])
        return rb"%b(?:%b)*+%b" % (quote, inner, quote)

    end = re.escape(delimiter) + rb"|\\[gG]"
    tokens = (
        quoted(b"'", has_escapes=not status & _NO_ESCAPES),
        quoted(b'"', has_escapes=not status),
        quoted(b"`", has_escapes=False),
        *double,
        rb"(?:#|--(?=\s))[^\n]*+\n|/\*(?!M?!).*?\*/",
        rb"""(?!['"`#]|--\s|/\*(?!M?!)).""",
    )
    plain = rb"""[^-'"`#/\\%b\x%02x]++""" % (first, delimiter[0])
    body = rb"(?:%b|(?=.{16})(?!%b)(?:%b))*+" % (plain, end, b"|".join(tokens))
    return re.compile(body, re.DOTALL), re.compile(end)
