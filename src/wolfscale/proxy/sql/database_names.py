"""This module finds the names of databases in a statement (pure)."""

import re
from collections.abc import Iterator, Sequence

from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize

_HEX = re.compile(r"(?:[0-9a-fA-F]{2})*")


def named_databases(tokens: Sequence[Token], mode: LexerMode) -> Iterator[str]:
    """Yield whatever may name a database in a statement, or in the dynamic SQL that it holds."""
    words = [token.word for token in tokens]
    is_dynamic = "PREPARE" in words or "IMMEDIATE" in words
    for place, token in enumerate(tokens):
        before = words[max(0, place - 4) : place]
        if token.kind is not TokenKind.STRING:
            qualifies = place + 1 < len(tokens) and tokens[place + 1].value.startswith(".")
            if qualifies or "DATABASE" in before or "SCHEMA" in before:
                yield token.value
        elif is_dynamic:
            # The proxy replaces an expression with its value in hexadecimal.
            digits = _HEX.match(token.value) if before[-1:] == ["X"] else None
            text = bytes.fromhex(digits[0]).decode("latin-1") if digits else token.value
            yield from named_databases(tokenize(text, mode).tokens, mode)
