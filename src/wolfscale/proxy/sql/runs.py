"""These compiled patterns let the long-statement scanner consume a long run of SQL in one step (pure).

Each pattern matches at any position, possibly the empty string, and never backtracks. Its time is therefore
linear in the length of the match, plus at most one pass over the rest of the chunk.
"""

import functools
import re

from wolfscale.mysql.lexer import WORD_CHARACTER, LexerMode

COUNTS = ("found_rows", "row_count")
"""These functions refer to earlier statements; without a parenthesis the names are columns."""
SYSTEM_SCHEMAS = ("mysql", "sys", "information_schema", "performance_schema", "wolfscale")
"""These schemas hold system tables, not an application's tables."""
LOCK_FUNCTIONS = ("get_lock", "release_lock", "release_all_locks", "is_free_lock", "is_used_lock")
_FUNCTIONS = (*LOCK_FUNCTIONS, "last_insert_id", "load_file")
"""MariaDB finds these functions under a quoted name too."""
PHRASES = (*_FUNCTIONS, "lastval", "previous", "duplicate", "for", "ignore")
"""These words matter together with the token that follows."""
MEANING = (
    *("wolfscale_id", "select", "returning", "execute", "infile", "outfile", "dumpfile", "currval"),
    *PHRASES,
    *COUNTS,
    *SYSTEM_SCHEMAS,
)
"""The rules and `rewrites` look for these words in DML, in addition to `@` and `:=`."""
_MINUS = r"-(?!-[\x00-\x20\x7f])(?=..)"
"""This pattern matches a dash that does not start a comment."""
_HIDE_QUOTES = ("\\", '"', "`", "#", "--", "/*")
"""After one of these characters, a single quote may not be the start of a string."""


@functools.lru_cache(maxsize=32)
def kept_whole(mode: LexerMode, longest: int) -> re.Pattern[str]:
    """Return a pattern for a run of SQL that is kept verbatim; it includes short strings, to save steps."""
    strings = "|".join(_short(quote, mode, longest) for quote in ("'", '"', "`"))
    return re.compile(f"(?:[^'\"`;#/-]++|{strings}|{_MINUS}|/(?=[^*]))*+", re.DOTALL)


def _short(quote: str, mode: LexerMode, longest: int) -> str:
    excluded = quote + (r"\\" if mode.escapes_between(quote) else "")
    return f"{quote}[^{excluded}]{{0,{longest}}}+{quote}(?=[^{quote}])"


@functools.lru_cache(maxsize=32)
def meaningless(
    mode: LexerMode, verbs: frozenset[str] = frozenset(), seen: frozenset[str] = frozenset()
) -> re.Pattern[str]:
    """Return a pattern for a run of DML that does not affect classification.

    The run covers whole strings, whole comments, and all words except those in `MEANING`. DML consists mostly
    of strings and numbers, so the pattern takes few steps between them.

    Args:
        mode: the session's lexer mode.
        verbs: the first words of further statements that the run may cover too.
        seen: the words of `MEANING` that the run may cover too.
    """
    endings: dict[str, list[str]] = {}
    for name in sorted(set(MEANING) - seen):
        endings.setdefault(name[0] + name[0].upper(), []).append(name[1:])
    initials = "".join(endings)
    # The regex engine skips an alternative quickly only if it starts with a case-sensitive character class.
    words = "|".join(f"[{initial}](?i:{'|'.join(rests)})" for initial, rests in endings.items())
    signs = r"[\x00-!%&(-,.0-9<-?\[-^{-\x7f]*+"
    others = [_string(quote, mode) for quote in ("'", '"', "`")]
    others += [
        # The fastest case comes first: a word whose first letter starts none of the words in MEANING.
        rf"{WORD_CHARACTER[:-1]}{initials}]{WORD_CHARACTER}*+(?=.)",
        _MINUS,
        r"/(?=[^*])",
        r"/\*(?!M?!).*?\*/",
        r"(?:\#|--(?=[\x00-\x20\x7f]))[^\n]*+\n",
        rf"(?!(?<![0-9])(?:{words})(?!{WORD_CHARACTER})){WORD_CHARACTER}++(?=.)",
    ]
    if verbs:
        others.append(rf"[\x00-\x20;]++(?i:{'|'.join(verbs)})(?!{WORD_CHARACTER})(?=.)")
    return re.compile(f"{signs}(?:(?:{'|'.join(others)}){signs})*+", re.DOTALL)


def past_values(text: str, position: int, mode: LexerMode) -> int:
    """Skip to the end of the last complete string if all SQL up to there matches `meaningless`.

    Return the new position, or the given one if nothing can be skipped. For the rows of a dump this takes
    half the time of the pattern, which needs a step for each string.
    """
    rest = text[position:]
    if mode.backslash_escapes:
        # A backslash remains, so that the check below still sees one that is outside a string.
        rest = rest.replace("\\\\", "\\_").replace("\\'", "\\_")
    parts = rest.split("'")
    end = len(text) if len(parts) % 2 else len(text) - len(parts.pop()) - 1
    end -= len(parts.pop())
    between = ",".join(parts[::2]) + ",,"
    if any(sign in between for sign in _HIDE_QUOTES):
        return position
    return end if meaningless(mode).fullmatch(between) else position


@functools.lru_cache(maxsize=32)
def more_terms(mode: LexerMode, number: int) -> re.Pattern[str]:
    """Return a pattern that matches SQL to the end of its separator `number + 1`, ignoring quoted ones.

    A separator is a token between the terms of a list, a sum, a condition, a CASE or a UNION.
    """
    strings = "|".join(_string(quote, mode) for quote in ("'", '"', "`"))
    word = r"\s(?i:OR|AND|WHEN|UNION)(?=\s)"
    term = rf"(?:[^,+'\"`\s]++|{strings}|(?!{word})\s)*+"
    return re.compile(rf"(?:{term}(?:[,+]|{word})){{{number + 1}}}+", re.DOTALL | re.ASCII)


def name_quotes(mode: LexerMode) -> str:
    """Return the quote characters that enclose identifiers in this mode."""
    return '`"' if mode.ansi_quotes else "`"


def _string(quote: str, mode: LexerMode) -> str:
    if mode.escapes_between(quote):
        # The first alternative is the fast path: the next quote ends the string if no backslash precedes it.
        return rf"{quote}[^{quote}]*+(?<!\\){quote}|{quote}[^{quote}\\]*+(?:\\.[^{quote}\\]*+)*+{quote}"
    unless = f"(?!(?i:{'|'.join(SYSTEM_SCHEMAS + _FUNCTIONS)}){quote})" if quote in name_quotes(mode) else ""
    return f"{quote}{unless}[^{quote}]*+{quote}"


@functools.lru_cache(maxsize=64)
def literal_content(quote: str, mode: LexerMode) -> re.Pattern[str]:
    """Return a pattern for the content of a quoted literal.

    The match stops at the closing quote, or at a final quote or backslash whose meaning depends on the next
    chunk.
    """
    if mode.escapes_between(quote):
        return re.compile(rf"(?:[^{quote}\\]++|\\.|{quote}{quote})*+", re.DOTALL)
    return re.compile(f"(?:[^{quote}]++|{quote}{quote})*+", re.DOTALL)
