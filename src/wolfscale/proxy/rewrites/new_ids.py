"""The proxy replaces each `wolfscale_id()` in a client's SQL with a new id before anything else reads it.

MariaDB has no such function, and a stored function could not ask the node. So each call has one value, and is
refused where that would serve several rows, or be stored and reused (a stored program, a view, a column
default). Several calls in one statement get different ids. A prepared statement gets new ids at each
execution.
"""

import functools
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import LexerMode, Token, decode_sql, tokenize
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.id_requests import MAX_IDS
from wolfscale.proxy.errors import ControlLost, ProxyError
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.sql.function_calls import FunctionCall, find_calls, split_at
from wolfscale.proxy.sql.repeated_places import is_any_repeated

_NAME = b"wolfscale_id"
_EXAMPLE = 1 << 62
"""This number replaces an id while a statement is prepared; it has the type and width of a real id."""

_SHORT_BYTES = 256
"""Templates are cached for SQL up to this length, since `SELECT wolfscale_id()` is sent repeatedly."""

MAX_TEXT_BYTES = 1 << 20
"""Longer SQL may call `wolfscale_id()` only if it is a simple INSERT or REPLACE."""
_PIECE_BYTES = 1 << 16

_ROWS = re.compile(rb"[\x00-\x20]*+(?i:insert|replace)[\x00-\x20]")


@dataclass(frozen=True, slots=True)
class IdTemplate:
    """A template is SQL with a gap for each call of `wolfscale_id()`.

    Attributes:
        parts: the SQL before, between and after the gaps.
    """

    parts: tuple[bytes, ...]

    @property
    def count(self) -> int:
        """Return the number of ids that the template needs."""
        return len(self.parts) - 1

    def fill(self, ids: Sequence[int]) -> bytes:
        """Return the SQL with these ids in its gaps."""
        pieces = [self.parts[0]]
        for id, part in zip(ids, self.parts[1:], strict=True):
            pieces += (b"%d" % id, part)
        return b"".join(pieces)

    def example(self) -> bytes:
        """Return the SQL with dummy ids, which give the same types, column names and routing as real ids."""
        return self.fill((_EXAMPLE,) * self.count)


def mentions_ids(sql: bytes) -> bool:
    """Return whether the SQL may call `wolfscale_id()`; if not, it needs no further scanning."""
    if len(sql) <= _PIECE_BYTES:
        return _NAME in sql.lower()
    # Long SQL is lower-cased chunk by chunk, to avoid copying all of it at once.
    starts = range(0, len(sql), _PIECE_BYTES)
    return any(_NAME in sql[start : start + _PIECE_BYTES + len(_NAME)].lower() for start in starts)


async def take_ids(backends: Backends, count: int) -> list[int]:
    """Fetch `count` new ids from the node.

    Raises:
        ProxyError: the node cannot supply ids now.
    """
    ids: list[int] = []
    try:
        while len(ids) < count:
            ids += await backends.node.take_ids(min(MAX_IDS, count - len(ids)))
    except ControlLost as error:
        raise ProxyError(
            Errno.UNKNOWN_ERROR,
            "HY000",
            f"wolfscale_id() has no value, so the statement was not executed: {error}",
        ) from error
    return ids


async def with_ids(sql: bytes, mode: LexerMode, character_set: str, backends: Backends) -> bytes:
    """Return the SQL with a new id in place of each call of `wolfscale_id()`.

    Raises:
        ProxyError: a call is in a place where it is not allowed, or the node cannot supply ids now.
    """
    template = await apart(sql, lambda: id_template(sql, mode, character_set))
    if template is None:
        return sql
    return template.fill(await take_ids(backends, template.count))


def id_template(sql: bytes, mode: LexerMode, character_set: str = "") -> IdTemplate | None:
    """Split the SQL at its calls of `wolfscale_id()`, or return None if it has none.

    Raises:
        ProxyError: a call is in a place where it is not allowed.
    """
    if not mentions_ids(sql):
        return None
    if not character_set and _ROWS.match(sql):
        calls = _calls_in_rows(sql, mode)
        if calls is not None:
            return _template(sql, calls)
    if len(sql) <= _SHORT_BYTES:
        return _short_template(sql, mode, character_set)
    return _lexed_template(sql, mode, character_set)


def _lexed_template(sql: bytes, mode: LexerMode, character_set: str) -> IdTemplate | None:
    if len(sql) > MAX_TEXT_BYTES:
        if _has_call(sql, mode):
            raise _refusal(
                f"wolfscale_id() cannot be used in a statement of more than {MAX_TEXT_BYTES >> 20} MiB, "
                "except in a simple INSERT or REPLACE: get the ids first (GET /ids, or SET @id = "
                "wolfscale_id())"
            )
        return None
    lexed = tokenize(decode_sql(sql, character_set), mode)
    calls = list(_calls(lexed.tokens)) if lexed.complete else []
    if calls and is_any_repeated(lexed.tokens, {call.start for call in calls}):
        raise _refusal(
            "wolfscale_id() gets its value before the statement is sent, so all rows would get the same id: "
            "call it for each row of INSERT ... VALUES, add LIMIT 1 to a statement for one row, or use a "
            "sequence. To give all rows one id, first SET @id = wolfscale_id()"
        )
    if calls and character_set and not sql.isascii():
        raise _refusal(
            f"wolfscale_id() cannot be used in a statement with {character_set} text: get the id first, as "
            "in SET @id = wolfscale_id()"
        )
    return _template(sql, calls)


_short_template = functools.lru_cache(maxsize=512)(_lexed_template)


def _template(sql: bytes, calls: Sequence[FunctionCall]) -> IdTemplate | None:
    return IdTemplate(split_at(sql, calls)) if calls else None


def _calls(tokens: Sequence[Token]) -> Iterator[FunctionCall]:
    for call in find_calls(tokens, _NAME.decode().upper()):
        if call.kept:
            raise _refusal(
                "wolfscale_id() gets its value before the statement is sent, so in a stored program, a view "
                "or a default it would always return the same id: call it in the statement that writes the "
                "row"
            )
        yield call


def _has_call(sql: bytes, mode: LexerMode) -> bool:
    """Return whether SQL of any length has an id call before any quote or comment that is not closed."""
    for found in _pattern(mode).finditer(sql):
        if found.lastgroup == "call":
            return True
        # Each further one would be followed to the end of the SQL.
        if found["other"] in (b"'", b'"', b"`", b"/*") and not sql.startswith(
            (b"/*!", b"/*M!"), found.start()
        ):
            break
    return False


def _calls_in_rows(sql: bytes, mode: LexerMode) -> list[FunctionCall] | None:
    """Find the id calls in one INSERT or REPLACE of any length; return None if that needs the lexer."""
    calls, is_past_rows = [], False
    for found in _pattern(mode).finditer(sql):
        match found.lastgroup:
            case "call" if not is_past_rows:
                calls.append(FunctionCall(*found.span(), is_item=False))
            case "update":
                is_past_rows = True
            case "call" | "other":
                return None
    return calls


@functools.lru_cache(maxsize=16)
def _pattern(mode: LexerMode) -> re.Pattern[bytes]:
    """Return a pattern that skips quotes and comments and finds id calls as the group `call`.

    The group `other` matches SQL that needs the lexer, as a call does after the group `update`.
    """
    parts = []
    for quote in (b"'", b'"'):
        plain, escape = (rb"\\", rb"\\.|") if mode.escapes_between(quote.decode()) else (b"", b"")
        parts.append(quote + rb"(?:[^" + quote + plain + rb"]++|" + escape + quote * 2 + rb")*+" + quote)
    quoted = b"|".join(parts)
    comments = rb"\#[^\n]*+|--(?=[\x00-\x20\x7f]|\Z)[^\n]*+|/\*(?!M?!).*?\*/"
    name = rb"(?i:wolfscale_id)"
    names = rb"`(?:[^`]++|``)*+`|[.@][\x00-\x20]*+" + name
    alone = rb"(?<![\w$\x80-\xff])"
    call = alone + rb"(?P<call>" + name + rb"[\x00-\x20]*+\([\x00-\x20]*+\))"
    word = alone + rb"(?:" + name + rb"|(?i:select|returning))(?![\w$\x80-\xff])"
    other = rb"(?P<other>[;'\"`]|/\*|" + word + rb")"
    update = alone + rb"(?P<update>(?i:update))(?![\w$\x80-\xff])"
    return re.compile(b"|".join((quoted, comments, names, call, update, other)), re.DOTALL)


def _refusal(message: str) -> ProxyError:
    return ProxyError(Errno.NOT_SUPPORTED_YET, "42000", message)
