"""Compiled patterns for as much of a long text as is read in one step (pure).

Each matches anywhere, be it nothing, and never goes back: so it takes time as long as its match, and at most
once what is left of the piece.
"""

import functools
import re

from wolfscale.proxy.sql.lexer import ELSE_NOTHING, WORD_CHARACTER, LexerMode

COUNTS = ("found_rows", "row_count")
"""Functions that ask about earlier statements; without a parenthesis they are columns."""
SYSTEM_SCHEMAS = ("mysql", "sys", "information_schema", "performance_schema")
"""Schemas whose tables are no application's."""
MEANING = (
    *("get_lock", "wolfscale_id", "select", "returning", "execute"),
    *COUNTS,
    *SYSTEM_SCHEMAS,
)
"""What the rules and `rewrites` look for in a row change, beside the signs of variables."""
_MINUS = r"-(?!-[\x00-\x20\x7f])(?=..)"
"""A dash that begins no comment."""
_HIDE_QUOTES = ("\\", '"', "`", "#", "--", "/*")
"""What a quote may stand behind that begins no string."""


@functools.lru_cache(maxsize=32)
def kept_whole(mode: LexerMode, longest: int) -> re.Pattern[str]:
    """As much as is kept as it is: short strings, too, so that many of them cost little."""
    strings = "|".join(_short(quote, mode, longest) for quote in ("'", '"', "`"))
    return re.compile(f"(?:[^'\"`;#/-]++|{strings}|{_MINUS}|/(?=[^*]){ELSE_NOTHING})*+", re.DOTALL)


def _short(quote: str, mode: LexerMode, longest: int) -> str:
    excluded = quote + (r"\\" if mode.escapes_between(quote) else "")
    return f"{quote}[^{excluded}]{{0,{longest}}}+{quote}(?=[^{quote}])"


@functools.lru_cache(maxsize=32)
def meaningless(mode: LexerMode, *, several: bool) -> re.Pattern[str]:
    """As much as means nothing in a row change: whole strings and comments, and all names but those that do.

    Most of it are strings and numbers, so the steps between them are few.

    Args:
        mode: how the text is read.
        several: it has several statements, to which one more row change adds nothing.
    """
    initials = "".join(name[0] + name[0].upper() for name in MEANING)
    signs = r"[\x00-!%&(-,.0-9<-?\[-^{-\x7f]*+"
    others = [_string(quote, mode) for quote in ("'", '"', "`")]
    others += [
        # A letter that none of the names begins with is told the fastest.
        rf"{WORD_CHARACTER[:-1]}{initials}]{WORD_CHARACTER}*+(?=.)",
        _MINUS,
        r"/(?=[^*])",
        r"/\*(?!M?!).*?\*/",
        r"(?:\#|--(?=[\x00-\x20\x7f]))[^\n]*+\n",
        rf"(?!(?<![0-9])(?i:{'|'.join(MEANING)})(?!{WORD_CHARACTER})){WORD_CHARACTER}++(?=.)",
    ]
    if several:
        others.append(rf"[\x00-\x20;]++(?i:INSERT|REPLACE|UPDATE|DELETE)(?!{WORD_CHARACTER})(?=.)")
    return re.compile(f"{signs}(?:(?:{'|'.join(others)}{ELSE_NOTHING}){signs})*+", re.DOTALL)


def past_values(text: str, position: int, mode: LexerMode) -> int:
    """Where the text's last whole string ends, if all up to there is `meaningless`; else the position.

    For the rows of a dump this takes half the time of the pattern, which has a step for each string.
    """
    rest = text[position:]
    if mode.backslash_escapes:
        # One that stands outside of a string stays to be seen there.
        rest = rest.replace("\\\\", "\\_").replace("\\'", "\\_")
    parts = rest.split("'")
    end = len(text) if len(parts) % 2 else len(text) - len(parts.pop()) - 1
    end -= len(parts.pop())
    between = ",".join(parts[::2]) + ",,"
    if any(sign in between for sign in _HIDE_QUOTES):
        return position
    return end if meaningless(mode, several=False).fullmatch(between) else position


@functools.lru_cache(maxsize=32)
def more_commas(mode: LexerMode, number: int) -> re.Pattern[str]:
    """A text up to the comma that is one more than this number."""
    strings = "|".join(_string(quote, mode) for quote in ("'", '"', "`"))
    return re.compile(rf"(?:(?:[^,'\"`]++|{strings}{ELSE_NOTHING})*+,){{{number + 1}}}", re.DOTALL)


def name_quotes(mode: LexerMode) -> str:
    """The quotes that names stand in."""
    return '`"' if mode.ansi_quotes else "`"


def _string(quote: str, mode: LexerMode) -> str:
    if mode.escapes_between(quote):
        # The first quote ends it if no backslash stands before that, which is found out the fastest.
        return rf"{quote}[^{quote}]*+(?<!\\){quote}|{quote}[^{quote}\\]*+(?:\\.[^{quote}\\]*+)*+{quote}"
    schema = f"(?!(?i:{'|'.join(SYSTEM_SCHEMAS)}){quote})" if quote in name_quotes(mode) else ""
    return f"{quote}{schema}[^{quote}]*+{quote}"


@functools.lru_cache(maxsize=64)
def literal_content(quote: str, mode: LexerMode) -> re.Pattern[str]:
    """What may stand between quotes, up to the closing one, or what may be one or an escape at the end."""
    if mode.escapes_between(quote):
        return re.compile(rf"(?:[^{quote}\\]++|\\.|{quote}{quote})*+", re.DOTALL)
    return re.compile(f"(?:[^{quote}]++|{quote}{quote})*+", re.DOTALL)
