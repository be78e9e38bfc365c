"""This module folds names as MariaDB does (pure).

Python's own methods differ: they know newer letters, turn ß into SS and İ into two characters, and choose a
sigma by its place in the word. MariaDB maps one character at a time, by the tables of a collation:

    names of                                                   10.11           11.8
    databases and tables, under lower_case_table_names         `lower_case`    `lower_case`
    columns, indexes and aliases                               see `folded`    `upper_case`
    user variables and prepared statements                     see `loose`     `upper_case`
    system variables, and the schemas that MariaDB provides    ASCII           `upper_case`
    savepoints                                                 `collated`      `upper_case`
    routines                                                   `collated`      `collated`

The names of users, roles and locks are never folded.
"""

import re
import string
import unicodedata
from collections.abc import Callable, Iterable

_has_lower_case = re.compile(
    "[A-\u021e\u0222-\u0232\u0386-\u03ab\u03da-\u03ee\u0400-\u0480\u048c-\u04be\u04c1-\u04c3\u04c7\u04cb"
    "\u04d0-\u04f4\u04f8\u0531-\u0556\u1e00-\u1e94\u1ea0-\u1ef8\u1f08-\u212b\u2160-\u216f\u24b6-\u24cf"
    "\uff21-\uff3a]"
).match
_has_upper_case = re.compile(
    "[a-\u017f\u0183-\u0199\u01a1-\u0233\u0253-\u025b\u0260\u0263\u0268\u0269\u026f\u0272-\u0275\u0280\u0283"
    "\u0288\u028a\u028b\u0292\u0345\u03ac-\u03d6\u03db-\u03f2\u0430-\u0481\u048d-\u04c4\u04c8\u04cc"
    "\u04d1-\u04f5\u04f9\u0561-\u0586\u1e01-\u1ef9\u1f00-\u1ff3\u2170-\u217f\u24d0-\u24e9\uff41-\uff5a]"
).match
"""These are the ranges in which utf8mb3_general_ci knows the other case of a letter."""
_NEWER_CAPITALS = "\u1c89\ua7cb\ua7cc\ua7ce\ua7d2\ua7d4\ua7da\ua7dc"
"""Python knows these, but Unicode 14, which utf8mb3_general1400_as_ci follows, does not."""
_loses_accents = re.compile("[\u00c0-\u0233\u0386-\u0418\u041a-\u0438\u043a-\u04f9\u1e00-\u1ffc]").match
_OWN_WEIGHTS = {"ß": "S", "\u03f2": "\u03a3"}
_ASCII_UPPER = str.maketrans(string.ascii_lowercase, string.ascii_uppercase)
_ASCII_LOWER = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)


class _Table(dict[int, str]):
    """This table for `str.translate` computes each entry at its first use."""

    def __init__(self, convert: Callable[[str], str]) -> None:
        self._convert = convert

    def __missing__(self, code: int) -> str:
        if code > 0xFFFF:  # no name has such a character
            return chr(code)
        found = self[code] = self._convert(chr(code))
        return found


def _upper(letter: str) -> str:
    upper = next(each for each in (letter.upper(), letter.title(), letter) if len(each) == 1)
    return letter if upper in _NEWER_CAPITALS else upper


def _lower(letter: str) -> str:
    return letter.lower()[0] if _has_lower_case(letter) else letter


def _weight(letter: str) -> str:
    while _loses_accents(letter) and re.fullmatch(r"\w+ \w+", parts := unicodedata.decomposition(letter)):
        if not (base := chr(int(parts.split()[0], 16))).isalpha():
            break
        letter = base
    return _OWN_WEIGHTS.get(letter) or (_upper(letter) if _has_upper_case(letter) else letter)


_LOWER, _UPPER, _WEIGHTS = _Table(_lower), _Table(_upper), _Table(_weight)
_FOLDED = _Table(lambda letter: _upper(_lower(letter)).lower())


def lower_case(name: str) -> str:
    """Return a name as `lower_case_table_names` stores it, and as LOWER() does in utf8mb3_general_ci."""
    return name.lower() if name.isascii() else name.translate(_LOWER)


def upper_case(name: str) -> str:
    """Return a name's weights in utf8mb3_general1400_as_ci, by which MariaDB 11.8 compares most names."""
    return name.upper() if name.isascii() else name.translate(_UPPER)


def collated(name: str) -> str:
    """Return a name's weights in utf8mb3_general_ci, which ignores most accents."""
    return name.upper() if name.isascii() else name.translate(_WEIGHTS)


def folded(text: str) -> str:
    """Return a key in lower case that is equal for names which any series takes for the same but for case.

    MariaDB 10.11 compares by `lower_case`, or in a table with many columns by a hash that nearly follows
    `upper_case`. So a server may tell two names with one key apart: 10.11 does so with a dotless i.
    """
    return text.lower() if text.isascii() else text.translate(_FOLDED)


def loose(text: str) -> str:
    """Return a key that is equal for names of any kind which any series takes for the same.

    MariaDB 10.11 compares user variables and prepared statements by `collated`, if they have as many bytes.
    """
    return collated(folded(text))


def find_name(name: str, among: Iterable[str]) -> str | None:
    """Return which of a table's columns a name means, on a server that accepts the name."""
    alike = [each for each in among if folded(each) == folded(name)]
    keys: tuple[Callable[[str], str], ...] = (str, ascii_lower, lower_case, folded)
    return next((each for key in keys for each in alike if key(each) == key(name)), None)


def ascii_upper(text: str) -> str:
    """Return a text with only its ASCII letters in upper case, as keywords are compared."""
    return text.upper() if text.isascii() else text.translate(_ASCII_UPPER)


def ascii_lower(text: str) -> str:
    """Return a text with only its ASCII letters in lower case, which changes no name's meaning anywhere."""
    return text.lower() if text.isascii() else text.translate(_ASCII_LOWER)


def as_utf8(text: str) -> str:
    """Return the characters of a text that was decoded byte by byte, or the text if it is not UTF-8."""
    try:
        return text if text.isascii() else text.encode("latin-1").decode()
    except UnicodeError:
        return text


def caseless(text: str) -> str:
    """Return `upper_case` of a name in SQL that may have been decoded byte by byte."""
    return text.upper() if text.isascii() else upper_case(as_utf8(text))
