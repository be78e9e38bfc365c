"""These rules find out whether a SET would leave the refused variables as they are (pure).

Installers make sure of a setting by assigning it, and stop at the first error. Such an assignment is never
executed, since the node may change the variable at any moment, and since some have side effects.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal, InvalidOperation

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, sql_of, tokenize
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.rules.refusals import assignment_refusal
from wolfscale.proxy.sql.set_statement import Assignment, Scope, parse_assignments
from wolfscale.proxy.sql.splitting import split_statements

_NAME = re.compile(r"[A-Z0-9_]+")
_SCOPE_WORDS = frozenset({"GLOBAL", "SESSION", "LOCAL"})
_SYMBOLS = frozenset({"@", "@@", "+", "-", "*", "/", "<", ">", "<<", ">>"})
_SWITCH = {"TRUE": "ON", "FALSE": "OFF"}


@dataclass(frozen=True, slots=True, kw_only=True)
class RefusedAssignment:
    """An assignment names a refused variable, and has a value that can be computed without side effects.

    Attributes:
        scope: GLOBAL or SESSION.
        name: the variable's name in upper case.
        value: the assigned value as the client has written it.
        expression: that value as an expression in a query of information_schema.SYSTEM_VARIABLES.
    """

    scope: str
    name: str
    value: str
    expression: str

    @property
    def query(self) -> str:
        """Return the query whose row `is_unchanged` takes."""
        return select(
            *("variable_type", "enum_value_list", f"{self.scope}_value", self.expression),
            rest=f"FROM information_schema.system_variables WHERE variable_name = '{self.name}'",
            reads_tables=True,
        ).decode()

    def is_unchanged(self, row: Sequence[bytes | None]) -> bool:
        """Return whether the assigned value is the present one, in any spelling that MariaDB accepts."""
        kind, names, present, assigned = ((value or b"").decode("latin-1") for value in row)
        if names:
            choices = names.upper().split(",")
            return _chosen(kind, choices, present) == _chosen(kind, choices, assigned)
        if kind == "VARCHAR":
            return (
                present.upper() == assigned.upper() if self.name.endswith("_ENGINE") else present == assigned
            )
        try:
            return Decimal(present) == Decimal(assigned)
        except InvalidOperation:
            return False


@dataclass(frozen=True, slots=True, kw_only=True)
class DividedSet:
    """A SET is divided into its refused assignments and the others.

    Attributes:
        refused: the assignments that must change nothing.
        rest: a SET with the other assignments, or "" if there are none.
    """

    refused: tuple[RefusedAssignment, ...]
    rest: str

    @property
    def dry_run(self) -> str:
        """Return a SET that fails with MariaDB's error for the refused assignments, or else with 1054.

        MariaDB checks all items of a SET before it assigns any, and the last item names an unknown column.
        """
        items = ", ".join(f"{item.scope} {item.name} = {item.value}" for item in self.refused)
        return f"SET {items}, @wolfscale_dry_run = wolfscale_dry_run"


def divided_set(text: str, mode: LexerMode) -> DividedSet | None:
    """Divide a single SET; return None for other SQL, or if a refusal holds whatever the values are."""
    lexed = tokenize(text, mode)
    statements = split_statements(lexed.tokens)
    if not lexed.complete or len(statements) != 1 or statements[0][0].word != "SET":
        return None
    tokens = statements[0][1:]
    assignments, items = parse_assignments(tokens), list(Cursor(tokens).items())
    if assignments is None or len(assignments) != len(items) or tokens[0].word == "STATEMENT":
        return None
    refused, others = [], []
    for assignment, item in zip(assignments, items, strict=True):
        refusal = assignment_refusal(assignment, "", nested=False)
        if refusal is None:
            others.append(_own_scope(assignment, item) + sql_of(text, item))
            continue
        expression = _expression(assignment, text)
        if not refusal.is_of_setting or not _NAME.fullmatch(assignment.name) or expression is None:
            return None
        scope, value = assignment.scope.name, sql_of(text, assignment.tokens)
        refused.append(
            RefusedAssignment(scope=scope, name=assignment.name, value=value, expression=expression)
        )
    rest = f"SET {', '.join(others)}" if others else ""
    return DividedSet(refused=tuple(refused), rest=rest) if refused else None


def _own_scope(assignment: Assignment, item: Sequence[Token]) -> str:
    """Return the keyword that an item needs once the items before it, whose scope it inherits, are gone."""
    inherits = item[0].word not in {"@@", *_SCOPE_WORDS} and assignment.scope in (Scope.SESSION, Scope.GLOBAL)
    return f"{assignment.scope.name} " if inherits else ""


def _expression(assignment: Assignment, text: str) -> str | None:
    """Return the assigned value as an expression, or None unless it has only literals and variables."""
    match assignment.tokens:
        case [token] if token.word == "DEFAULT":
            if assignment.scope is Scope.GLOBAL:
                return "default_value"
            return "IF(variable_scope = 'SESSION', global_value, default_value)"
        case [token] if token.word in ("NULL", "TRUE", "FALSE"):
            return token.word
        case [token] if token.kind in (TokenKind.WORD, TokenKind.QUOTED):
            # A SET takes a name for a string.
            return f"'{token.value}'" if _NAME.fullmatch(token.name) else None
    before, after_name = "", False
    for token in assignment.tokens:
        is_literal = token.kind in (TokenKind.STRING, TokenKind.NUMBER)
        is_name = token.kind in (TokenKind.WORD, TokenKind.QUOTED) and before in ("@", "@@", ".")
        is_symbol = token.word in _SYMBOLS or (token.word == "." and after_name)
        # Two dashes would begin a comment in the SQL that the value becomes a part of.
        if not (is_literal or is_name or is_symbol) or before == token.word == "-":
            return None
        before, after_name = token.word, is_name
    return sql_of(text, assignment.tokens)


def _chosen(kind: str, choices: Sequence[str], value: str) -> set[str]:
    """Return the names that a value selects; a number is an index, or a bit mask in a SET."""
    if not (value.isascii() and value.isdigit()) or len(value) > 20:
        return {_SWITCH.get(name, name) for name in value.upper().split(",") if name}
    number = int(value)
    if kind == "SET" and number < 1 << len(choices):
        return {name for bit, name in enumerate(choices) if number >> bit & 1}
    return {choices[number] if number < len(choices) else value}
