"""This module finds the variables in which a stored program keeps its time zone to restore it (pure)."""

import re
from collections.abc import Sequence
from itertools import pairwise

from wolfscale.mysql.lexer import Token

_VARIABLE = r"((?:@ )?[^ @]+)"
_ZONE = r"@@ (?:(?:SESSION|LOCAL) \. )?TIME_ZONE"
_SAVES = re.compile(
    rf" (?:{_VARIABLE} :?= {_ZONE}|SELECT {_ZONE} INTO {_VARIABLE}"
    rf"|(?:DECLARE|AS|IS|;) {_VARIABLE} (?:VARCHAR2?|CHAR|TEXT) (?:[^ ;]+ ){{0,9}}(?:DEFAULT|:=) {_ZONE}"
    r")(?= [,;])"
)
_KEEPS_VALUE = re.compile(r" (?:TIME_ZONE :?= (?:@ )?[^ ]+|DECLARE (?:(?!DEFAULT |HANDLER )[^ ;]+ )+)")


def spelling(tokens: Sequence[Token]) -> str:
    """Return the names and symbols of some tokens in upper case, with a question mark for each value."""
    return " ".join(token.name or "?" for token in tokens)


def zone_variables(tokens: Sequence[Token]) -> set[str]:
    """Return the `spelling` of each variable that gets the session's zone, and is used only to restore it."""
    text = f" {spelling(tokens)} ;"
    names = {"".join(forms) for forms in _SAVES.findall(text)}
    others = _KEEPS_VALUE.sub(" ", _SAVES.sub(" ", text)).split(" ")
    return names - {*others, *(f"@ {name}" for sign, name in pairwise(others) if sign == "@")}
