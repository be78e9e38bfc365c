"""What a statement's expressions leave in its session: user variables and user locks."""

from collections.abc import Sequence
from dataclasses import replace

from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.sql.lexer import Token, TokenKind, words_of
from wolfscale.proxy.sql.scanner import QUERY_WORDS
from wolfscale.proxy.sql.variable_names import variable_names

_USER_LOCKS = frozenset({"GET_LOCK", "RELEASE_LOCK", "RELEASE_ALL_LOCKS"})


def expression_effects(tokens: Sequence[Token]) -> Effect:
    """Whether user variables are named, and user locks taken or released."""
    effects = Effect.NONE
    for token in tokens:
        if token.kind is TokenKind.SYMBOL and token.word == "@":
            effects |= Effect.USER_VARIABLES
        elif token.kind is TokenKind.WORD and token.word in _USER_LOCKS:
            effects |= Effect.USER_LOCKS
    return effects


def with_user_variables(statement: Statement, tokens: Sequence[Token]) -> Statement:
    """The same, with the user variables that it may give other values."""
    symbols = {token.word for token in tokens if token.kind is TokenKind.SYMBOL}
    effects = statement.effects
    if "@" not in symbols:
        if tokens[0].word in QUERY_WORDS and effects & Effect.USER_VARIABLES:
            # INTO a file.
            return replace(statement, effects=effects & ~Effect.USER_VARIABLES)
        return statement
    if ":=" in symbols:
        effects |= Effect.USER_VARIABLES
    if not effects & Effect.USER_VARIABLES:
        return statement
    # What a text inside this one names is not seen here.
    names = None if "EXECUTE" in words_of(tokens) else variable_names(tokens)
    return replace(statement, effects=effects, user_variables=names)
