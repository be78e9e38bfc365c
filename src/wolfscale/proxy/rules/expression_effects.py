"""The expressions of a statement may leave user variables and named locks in the session."""

from collections.abc import Sequence
from dataclasses import replace

from wolfscale.mysql.lexer import Token, TokenKind, words_of
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.sql.scanner import QUERY_WORDS
from wolfscale.proxy.sql.variable_names import variable_names

_USER_LOCKS = frozenset({"GET_LOCK", "RELEASE_LOCK", "RELEASE_ALL_LOCKS"})


def expression_effects(tokens: Sequence[Token]) -> Effect:
    """Return flags that say whether the tokens name user variables, and take or release named locks."""
    effects = Effect.NONE
    for token in tokens:
        if token.kind is TokenKind.SYMBOL and token.word == "@":
            effects |= Effect.USER_VARIABLES
        elif token.kind is TokenKind.WORD and token.word in _USER_LOCKS:
            effects |= Effect.USER_LOCKS
    return effects


def with_user_variables(statement: Statement, tokens: Sequence[Token]) -> Statement:
    """Return the classification extended by the user variables that the statement may assign."""
    symbols = {token.word for token in tokens if token.kind is TokenKind.SYMBOL}
    effects = statement.effects
    if "@" not in symbols:
        if tokens[0].word in QUERY_WORDS and effects & Effect.USER_VARIABLES:
            # Without an `@`, the INTO writes to a file.
            return replace(statement, effects=effects & ~Effect.USER_VARIABLES)
        return statement
    if ":=" in symbols:
        effects |= Effect.USER_VARIABLES
    if not effects & Effect.USER_VARIABLES:
        return statement
    # The variables that an executed statement names are not visible here.
    names = None if "EXECUTE" in words_of(tokens) else variable_names(tokens)
    return replace(statement, effects=effects, user_variables=names)
