"""Digests of texts: without their literals, with what is known of them; the hot half of classification."""

import functools
import hashlib
import re

from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.sql.lexer import ELSE_NOTHING, LexerMode

MAX_KEY_BYTES = 1024
"""A longer digest is kept as its hash."""
MAX_DIGESTED_BYTES = 64 * 1024
"""The digest of a longer text would cost a turn of some length itself."""
MAX_WHOLE_BYTES = 4 * 1024
"""A text up to this length is read as it is, a longer one as `long_text.condensed` makes it short."""

_HASH, _SLASH, _DASH, _QUOTE, _DOUBLE_QUOTE, _BACKTICK, _BACKSLASH = b"#/-'\"`\\"

# Each pattern begins with a character or a set of them, or the engine would try it at each byte: the
# lookbehinds tell which of them it was.
_NUMBER_REST = (
    rb"(?<![\w$@\x80-\xff][0-9])[0-9]*+(?:\.[0-9]*+)?+"
    rb"(?:[eE][+-]?[0-9]++|x(?<=0x)(?<![0-9.]0x)[0-9A-Fa-f]++)?(?![\w$\x80-\xff])"
)
_substitute = re.compile(rb"[0-9]" + _NUMBER_REST).sub
_LISTS = re.compile(rb"\?\s*+,\s*+\?\s*+,\s*+(?:\?\s*+,\s*+)*")

_has_plain_names = re.compile(rb"[^`]*+(?:`[A-Za-z_$\x80-\xff][\w$\x80-\xff]*+`[^`]*+)*+").fullmatch
"""Whether what stands between backquotes holds nothing that would be taken for a literal, nor can be a piece
of two strings: then names need no attention."""
_is_query = re.compile(rb"\s*+SELECT\b", re.IGNORECASE).match
_COMMENTS = (
    rb"(?<=#)[^\n]*+",
    rb"(?<=-)-(?=[\x00-\x20\x7f]|\Z)[^\n]*+",
    rb"(?<=/)\*(?:(M?!)|(?:[^*]++|\*(?!/)" + ELSE_NOTHING.encode() + rb")*+(?:\*/|(\Z)))",
)
_UNREADABLE = b"\0"
_savepoint = re.compile(
    rb"((?:RELEASE\s++|ROLLBACK\s++TO\s++)?+SAVEPOINT\s++)`[^`]++`\s*+;?\s*+", re.IGNORECASE
).fullmatch
"""A savepoint in quotes: Django gives each a name of its own."""


def _string(quote: bytes, *, escapes: bool) -> bytes:
    """The rest of what stands between these quotes, without the one that ends it."""
    if escapes:
        return rb"(?<=%b)(?:[^%b\\]++|\\.|%b%b)*+" % (quote, quote, quote, quote)
    return rb"(?<=%b)(?:[^%b]++|%b%b)*+" % (quote, quote, quote, quote)


@functools.cache
def _literals(*, backslash_escapes: bool, long: bool = False) -> re.Pattern[bytes]:
    """Finds strings and numbers in a text without comments, where nothing else has quotes.

    In a long text an open string goes to the end, or the rest would be read again at each quote in it.
    """
    ends = {quote: b"(?:" + quote + rb"|\\?\Z)" if long else quote for quote in (b"'", b'"')}
    strings = [_string(quote, escapes=backslash_escapes) + end for quote, end in ends.items()]
    return re.compile(b"['\"0-9](?:" + b"|".join([*strings, rb"(?<=[0-9])" + _NUMBER_REST]) + b")", re.DOTALL)


@functools.cache
def _everything(*, backslash_escapes: bool, ansi_quotes: bool, quoted_names: bool) -> re.Pattern[bytes]:
    """Finds strings, numbers and comments in any text, and quoted names, or it would find those in them.

    A group has matched where a string, name or comment is open, or a comment is executable. What is open is
    read to its end at once, so that no text takes longer than its length tells.
    """
    end = rb"|(\\?\Z))"
    single = _string(b"'", escapes=backslash_escapes) + b"(?:'" + end
    double = _string(b'"', escapes=backslash_escapes and not ansi_quotes) + b'(?:"' + end
    name = _string(b"`", escapes=False) + b"(?:`" + end
    first, rest = b"0-9'\"#/-", [rb"(?<=[0-9])" + _NUMBER_REST, single, double, *_COMMENTS]
    if quoted_names:
        first, rest = b"`" + first, [name, *rest]
    return re.compile(b"[" + first + b"](?:" + b"|".join(rest) + b")", re.DOTALL)


def has_comment(sql: bytes) -> bool:
    """Whether a comment may be in it; comments may hold anything, only the lexer removes them properly."""
    # A single byte is looked for by its number: `b"#" in sql` first tries the bytes as a number, and fails.
    return _HASH in sql or (_SLASH in sql and b"/*" in sql) or (_DASH in sql and b"--" in sql)


def _around_strings(sql: bytes) -> bytes | None:
    """What stands around the strings of a text, if all of them are in single quotes and end at the next one.

    Most texts are like that, and a byte is searched for ten times as fast as a pattern reads a string.
    """
    if _BACKSLASH in sql or b"''" in sql:
        return None
    pieces = sql.split(b"'")
    rest = b"?".join(pieces[::2])
    if not len(pieces) & 1 or _DOUBLE_QUOTE in rest or has_comment(rest):
        return None
    return rest if _BACKTICK not in rest or _has_plain_names(rest) else None


_ANSWERED_BY_TASK = re.compile(
    rb"connection_id|processlist|\A\s*show\s+(?:(?:session|local)\s+)?status\b", re.IGNORECASE
)
"""What may get its answer, or a part of it, in the session's task, so that nobody else may recognise it:
CONNECTION_ID(), the list of all sessions, and SHOW STATUS, which may be about the client's TLS
(`stream_status`)."""


class Digests:
    """Classifications of texts that are read in one mode, by their digest.

    Attributes:
        statements: by what `_key` makes of their digest, the oldest first.
    """

    __slots__ = ("_literals", "_mode", "statements")

    def __init__(self, mode: LexerMode) -> None:
        self._mode = mode
        self._literals = _literals(backslash_escapes=mode.backslash_escapes)
        self.statements: dict[bytes, Statement] = {}

    def digest(self, sql: bytes) -> bytes:
        """A text, literals replaced and comments empty: texts with the same digest are classified alike.

        Returns:
            Nothing if only the lexer can read it, since it has an executable comment or an open quote.
        """
        if _QUOTE in sql and len(sql) <= MAX_WHOLE_BYTES and (rest := _around_strings(sql)) is not None:
            digest = _substitute(b"?", rest)
        elif has_comment(sql):
            digest = self._read_with_care(sql)
        else:
            digest = self._without_comment(sql)
        return digest if len(digest) <= 200 else _LISTS.sub(b"?+", digest)

    def _without_comment(self, sql: bytes) -> bytes:
        """A text that has no comment, its literals replaced."""
        if not (_QUOTE in sql or _DOUBLE_QUOTE in sql or _BACKTICK in sql):
            return _substitute(b"?", sql)
        if (self._mode.ansi_quotes and _DOUBLE_QUOTE in sql) or (
            _BACKTICK in sql and not _has_plain_names(sql)
        ):
            return self._read_with_care(sql)
        if len(sql) <= MAX_WHOLE_BYTES:
            return self._literals.sub(b"?", sql)
        literals = _literals(backslash_escapes=self._mode.backslash_escapes, long=True)
        digest = literals.sub(b"?", sql + b" ")
        # An open string has taken the blank with it.
        return digest[:-1] if digest.endswith(b" ") else b""

    def _read_with_care(self, sql: bytes) -> bytes:
        mode = self._mode
        pattern = _everything(
            backslash_escapes=mode.backslash_escapes,
            ansi_quotes=mode.ansi_quotes,
            quoted_names=_BACKTICK in sql and not _has_plain_names(sql),
        )
        digest = pattern.sub(self._replacement, sql)
        return b"" if _UNREADABLE in digest else digest

    def _replacement(self, match: re.Match[bytes]) -> bytes:
        if match.lastindex:
            return _UNREADABLE
        found = match[0]
        opening = found[0]
        if opening == _BACKTICK or (opening == _DOUBLE_QUOTE and self._mode.ansi_quotes):
            return found
        return b"/**/" if opening in b"#-/" else b"?"

    def find(self, sql: bytes) -> Statement | None:
        """What is known of a text; nothing if it may be addressed to the proxy, or is long and no query."""
        # The same as `has_comment` does, without the call: this runs for each statement.
        commented = _HASH in sql or (_SLASH in sql and b"/*" in sql) or (_DASH in sql and b"--" in sql)
        if commented and b"wolfscale" in sql.lower():
            return None
        if commented or _QUOTE in sql or _DOUBLE_QUOTE in sql or _BACKTICK in sql:
            # Of a long text that is no query parts are left out before it is classified.
            is_long = len(sql) > MAX_WHOLE_BYTES
            if is_long and (len(sql) > MAX_DIGESTED_BYTES or not _is_query(sql)):
                return None
            return self.get(self.digest(sql))
        digest = _substitute(b"?", sql)
        if len(digest) > 200:
            return self.get(_LISTS.sub(b"?+", digest))
        return self.statements.get(digest)

    def get(self, digest: bytes) -> Statement | None:
        """What is known of the texts of a digest."""
        return self.statements.get(digest) or self.statements.get(_key(digest))

    def remember(self, digest: bytes, statement: Statement, *, entries: int) -> None:
        """Keep a classification, if it holds for all texts of this digest; at most so many entries."""
        if digest and statement.cacheable and not _ANSWERED_BY_TASK.search(digest):
            if len(self.statements) >= entries:
                del self.statements[next(iter(self.statements))]
            self.statements[_key(digest)] = statement


def _key(digest: bytes) -> bytes:
    """What a digest is kept by."""
    if len(digest) > MAX_KEY_BYTES:
        return hashlib.blake2b(digest, digest_size=16).digest()
    savepoint = _savepoint(digest)
    return digest if savepoint is None else savepoint[1]
