"""A digest is SQL without its literals, and keys the cache that is the fast path of classification."""

import functools
import hashlib
import re
from collections import OrderedDict
from dataclasses import replace

from wolfscale.mysql.lexer import LexerMode, decode_sql, is_multibyte_unsafe, tokenize
from wolfscale.proxy.rules.assignments import FIXED_VALUES
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.rules.structures import Structure, Template, structure_of, template_of, unparsed_read_of
from wolfscale.proxy.sql.digest_text import DigestText, digest_text, spaced_digest_text

CACHE_ENTRIES = 10_000
"""The cache of one lexer mode holds this many digests, and as many structures."""
MAX_KEY_BYTES = 1024
"""A longer digest or structure is cached under its hash."""
MAX_DIGESTED_BYTES = 64 * 1024
"""Longer SQL gets no digest, since computing one would noticeably block the event loop."""
MAX_WHOLE_BYTES = 4 * 1024
"""SQL up to this length is classified as it is; `long_statements.shortened` shortens longer SQL first."""
MAX_DESCRIBED_BYTES = 16 * 1024
"""A digest text is made from this much of a digest."""

_HASH, _SLASH, _DASH, _QUOTE, _DOUBLE_QUOTE, _BACKTICK, _BACKSLASH = b"#/-'\"`\\"

# Each pattern starts with a character or a character class, because the regex engine would otherwise try it
# at every byte. The lookbehinds then check which character matched.
# Digits that may be part of a name stay, as in `logs.2024` and `@a..1`. A number that stays merely costs an
# entry, since the lexer then makes the digest text; but it must stay whole, with its exponent.
_NUMBER_REST = (
    rb"(?<![\w$@\x80-\xff][0-9])(?<![\w$@.\x80-\xff]\.[0-9])"
    rb"(?<![0-9][eE][+-][0-9])(?<![0-9]\.[eE][+-][0-9])[0-9]*+(?:\.(?!\.)[0-9]*+)?+"
    rb"(?:[eE][+-]?[0-9]++|x(?<=0x)(?<![0-9.]0x)[0-9A-Fa-f]++|b(?<=0b)(?<![0-9.]0b)[01]++)?"
    rb"(?![\w$\x80-\xff])"
)
_substitute = re.compile(rb"[0-9]" + _NUMBER_REST).sub
_LISTS = re.compile(rb"\?\s*+,\s*+\?\s*+,\s*+(?:\?\s*+,\s*+)*")

_has_plain_names = re.compile(rb"[^`]*+(?:`[A-Za-z_$\x80-\xff][\w$\x80-\xff]*+`[^`]*+)*+").fullmatch
"""This function matches SQL whose backquoted identifiers need no special handling.

None of them contains anything that looks like a literal, and none can span two strings.
"""
_is_query = re.compile(rb"\s*+SELECT\b", re.IGNORECASE).match
_COMMENTS = (
    rb"(?<=#)[^\n]*+",
    rb"(?<=-)-(?=[\x00-\x20\x7f]|\Z)[^\n]*+",
    rb"(?<=/)\*(?:(M?!)|(?:[^*]++|\*(?!/))*+(?:\*/|(\Z)))",
)
_UNREADABLE = b"\0"
_escapes_first_byte = re.compile(r"\\[^\x00-\x7f]").search
"""A backslash escapes one byte, so after this MariaDB may divide a string into other characters."""


def _string(quote: bytes, *, escapes: bool) -> bytes:
    """Return the pattern for the content of a quoted string, between its opening and closing quotes."""
    if escapes:
        return rb"(?<=%b)(?:[^%b\\]++|\\.|%b%b)*+" % (quote, quote, quote, quote)
    return rb"(?<=%b)(?:[^%b]++|%b%b)*+" % (quote, quote, quote, quote)


@functools.cache
def _literals(*, backslash_escapes: bool, long: bool = False) -> re.Pattern[bytes]:
    """Return a pattern that finds strings and numbers in SQL without comments or quotes in identifiers.

    In long SQL an unclosed string matches to the end; otherwise the rest would be rescanned at each quote.
    """
    ends = {quote: b"(?:" + quote + rb"|\\?\Z)" if long else quote for quote in (b"'", b'"')}
    strings = [_string(quote, escapes=backslash_escapes) + end for quote, end in ends.items()]
    return re.compile(b"['\"0-9](?:" + b"|".join([*strings, rb"(?<=[0-9])" + _NUMBER_REST]) + b")", re.DOTALL)


@functools.cache
def _everything(*, backslash_escapes: bool, ansi_quotes: bool, quoted_names: bool) -> re.Pattern[bytes]:
    """Return a pattern that finds the strings, numbers, comments and quoted identifiers of any SQL.

    Identifiers are matched so that their content is not mistaken for a literal or a comment. A capture group
    matches if a string, identifier or comment is unclosed, or if a comment is executable. An unclosed token
    is consumed to the end at once, so matching takes linear time.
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
    """Return whether the SQL may contain a comment, which can hide anything and needs careful scanning."""
    # Single bytes are searched for as integers: `b"#" in sql` first tries, and fails, to convert to one.
    return _HASH in sql or (_SLASH in sql and b"/*" in sql) or (_DASH in sql and b"--" in sql)


def _around_strings(sql: bytes) -> bytes | None:
    """Replace the strings in SQL with `?`, or return None unless all are single-quoted and have no escapes.

    Most SQL qualifies, and searching for a byte is ten times as fast as matching a string with a pattern.
    """
    if _BACKSLASH in sql or b"''" in sql:
        return None
    pieces = sql.split(b"'")
    rest = b"?".join(pieces[::2])
    if not len(pieces) & 1 or _DOUBLE_QUOTE in rest or has_comment(rest):
        return None
    return rest if _BACKTICK not in rest or _has_plain_names(rest) else None


_TASK_WORDS = (
    b"connection_id",
    b"processlist",
    b"@@socket",
    *(name.lower().encode() for name in FIXED_VALUES),
)
_shows_status = re.compile(rb"\s*show\s+(?:(?:session|local)\s+)?status\b").match


def _needs_task(digest: bytes) -> bool:
    """Return whether the relay must not find SQL in the cache, and so leave it to the session's task.

    The task may produce all or part of the response to CONNECTION_ID(), the process list, and SHOW STATUS,
    which may ask about the client's TLS (`session.stream_status`). See also `rewrites.fixed_variables`
    and `rewrites.socket_path`.
    """
    lower = digest.lower()
    return any(map(lower.__contains__, _TASK_WORDS)) or _shows_status(lower) is not None


class Digests:
    """This cache maps digests to classifications for one lexer mode.

    A digest that it does not have is classified by the template of its structure, if it has that.

    Attributes:
        statements: the classifications by the `_key` of their digest, oldest first.
        templates: the templates by the `_key` of their structure, oldest first.
    """

    __slots__ = ("_entries", "_for_task", "_literals", "_mode", "statements", "templates")

    def __init__(self, mode: LexerMode, entries: int = CACHE_ENTRIES) -> None:
        self._mode = mode
        self._entries = entries
        self._literals = _literals(backslash_escapes=mode.backslash_escapes)
        self.statements: OrderedDict[bytes, Statement] = OrderedDict()
        self.templates: OrderedDict[bytes, Template] = OrderedDict()
        self._for_task: OrderedDict[bytes, Statement] = OrderedDict()

    def clear(self) -> None:
        """Forget all classifications."""
        self.statements.clear()
        self.templates.clear()
        self._for_task.clear()

    def digest(self, sql: bytes) -> bytes:
        """Return the SQL with literals replaced and comments emptied; equal digests are classified alike.

        Returns:
            The digest, or b"" if only the lexer can read the SQL (an executable comment or an open quote).
        """
        if _QUOTE in sql and len(sql) <= MAX_WHOLE_BYTES and (rest := _around_strings(sql)) is not None:
            digest = _substitute(b"?", rest)
        elif has_comment(sql):
            digest = self._read_with_care(sql)
        else:
            digest = self._without_comment(sql)
        return digest if len(digest) <= 200 else _LISTS.sub(b"?,?,", digest)

    def _without_comment(self, sql: bytes) -> bytes:
        """Replace the literals in SQL that has no comment."""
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
        # An unclosed string has consumed the appended space.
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
        """Return the cached classification of the SQL, or None on a miss.

        SQL that may carry a hint for the proxy always misses, as does long SQL with quotes or comments unless
        it is a query.
        """
        # `has_comment` is inlined here, since this runs for every statement.
        commented = _HASH in sql or (_SLASH in sql and b"/*" in sql) or (_DASH in sql and b"--" in sql)
        if commented and b"wolfscale" in sql.lower():
            return None
        if commented or _QUOTE in sql or _DOUBLE_QUOTE in sql or _BACKTICK in sql:
            return None if _is_cut(sql) else self.get(sql, self.digest(sql))
        digest = _substitute(b"?", sql)
        if len(digest) > 200:
            return self.get(sql, _LISTS.sub(b"?,?,", digest))
        return self.statements.get(digest) or self._by_structure(sql, digest)

    def get(self, sql: bytes, digest: bytes) -> Statement | None:
        """Return the cached classification of SQL that has this digest, or None."""
        return self.statements.get(_key(digest)) or self._by_structure(sql, digest)

    def get_for_task(self, sql: bytes, digest: bytes) -> Statement | None:
        """Return what `get` does, or the classification of a query that is hidden from the relay."""
        return self.get(sql, digest) or self._for_task.get(_key(digest))

    def unparsed_read(self, sql: bytes, digest: bytes) -> Statement | None:
        """Return the classification of a read that missed, if its structure is a shorter way to that."""
        structure = self._structure(sql, digest)
        return None if structure is None else unparsed_read_of(structure)

    def _by_structure(self, sql: bytes, digest: bytes) -> Statement | None:
        structure = self._structure(sql, digest)
        template = None if structure is None else self.templates.get(_key(structure.key.encode()))
        if structure is None or template is None:
            return None
        statement = template.filled(structure, self._text(digest, structure))
        if statement is not None:
            self._put(self.statements, _key(digest), statement)
        return statement

    def _structure(self, sql: bytes, digest: bytes) -> Structure | None:
        # A name that addresses the proxy is like no other. Such SQL is rewritten before it is classified.
        if _is_cut(sql) or _needs_task(digest) or b"wolfscale" in digest.lower():
            return None
        return structure_of(sql, digest, self._mode)

    def remember(self, sql: bytes, digest: bytes, statement: Statement) -> Statement:
        """Cache the classification of SQL for its digest and its structure, where it holds for all of them.

        Returns:
            The classification as later lookups will find it.
        """
        if not digest or not statement.cacheable:
            return statement
        if _needs_task(digest):
            # Otherwise a query with a column named connection_id would use up the parse budget.
            if statement.evaluates and not statement.assignments:
                self._put(self._for_task, _key(digest), statement)
            return statement
        structure = self._structure(sql, digest)
        statement = replace(statement, digest=self._text(digest, structure))
        self._put(self.statements, _key(digest), statement)
        if structure is not None and (template := template_of(structure, statement)) is not None:
            self._put(self.templates, _key(structure.key.encode()), template)
        return statement

    def _put[Cached: (Statement, Template)](
        self, cache: OrderedDict[bytes, Cached], key: bytes, value: Cached
    ) -> None:
        cache[key] = value
        if len(cache) > self._entries:
            cache.popitem(last=False)

    def describe(self, sql: bytes, character_set: str = "") -> DigestText:
        """Return the digest text of any SQL, in a time that does not grow with its length."""
        is_short, is_decoded = len(sql) <= MAX_WHOLE_BYTES, is_multibyte_unsafe(character_set)
        if not is_decoded:
            if _is_cut(sql):
                return _cached_text(self._before_literals(sql[:MAX_WHOLE_BYTES]), self._mode, False)
            if digest := self.digest(sql):
                known = self.get(sql, digest)
                text = None if known is None else known.digest
                return text or self._text(digest, self._structure(sql, digest))
        head = decode_sql(sql[:MAX_WHOLE_BYTES], character_set)
        if is_decoded and self._mode.backslash_escapes and (split := _escapes_first_byte(head)):
            head, is_short = head[: split.start()], False
        return digest_text(tokenize(head, self._mode), is_whole=is_short, is_decoded=is_decoded)

    def _text(self, digest: bytes, structure: Structure | None = None) -> DigestText:
        if structure is not None and len(digest) <= MAX_DESCRIBED_BYTES:
            return spaced_digest_text(structure.text)
        return _cached_text(digest[:MAX_DESCRIBED_BYTES], self._mode, len(digest) <= MAX_DESCRIBED_BYTES)

    def _before_literals(self, sql: bytes) -> bytes:
        """Return SQL up to its first literal, which is the same for all bulk inserts into a table."""
        mode = self._mode
        pattern = _everything(
            backslash_escapes=mode.backslash_escapes, ansi_quotes=mode.ansi_quotes, quoted_names=True
        )
        for found in pattern.finditer(sql):
            # The opening of an executable comment and its version are left to the lexer.
            is_comment = found[0][0] == _SLASH or sql.endswith(b"!", 0, found.start())
            if not is_comment and self._replacement(found) in (b"?", _UNREADABLE):
                return sql[: found.start()]
        return sql


def _is_cut(sql: bytes) -> bool:
    """Return whether SQL is too long to be looked up as it is; only a query may exceed `MAX_WHOLE_BYTES`."""
    return len(sql) > MAX_WHOLE_BYTES and (len(sql) > MAX_DIGESTED_BYTES or not _is_query(sql))


@functools.lru_cache(maxsize=256)
def _cached_text(sql: bytes, mode: LexerMode, is_whole: bool) -> DigestText:
    return digest_text(tokenize(decode_sql(sql), mode), is_whole=is_whole)


def _key(digest: bytes) -> bytes:
    """Return the cache key for a digest or a structure."""
    return hashlib.blake2b(digest, digest_size=16).digest() if len(digest) > MAX_KEY_BYTES else digest
