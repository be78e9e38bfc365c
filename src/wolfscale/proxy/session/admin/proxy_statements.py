"""This module parses the statements that address the proxy instead of MariaDB. It does no I/O.

    WOLFSCALE EXPLAIN <statement>            where the statement would run, and why
    SHOW WOLFSCALE STATUS [LIKE '<pattern>'] the status of this session, this node and its proxy
    SHOW WOLFSCALE MEMBERS                   the cluster's members
    SHOW WOLFSCALE SESSIONS                  the sessions of the whole cluster
    SHOW WOLFSCALE SETTINGS                  the global variables that clients have set for the cluster
    SHOW WOLFSCALE STATEMENTS [ORDER BY <column> [DESC]] [LIMIT <rows>]
    SET [SESSION] wolfscale_consistency = session | eventual | strong | leader | DEFAULT
    SET [SESSION] wolfscale_local_transaction_reads = ON | OFF | DEFAULT
    SET [SESSION] wolfscale_node = '<name>' | 'local' | '' | DEFAULT
    SELECT @@wolfscale_consistency, @@wolfscale_local_transaction_reads or @@wolfscale_node
    SHOW SLAVE HOSTS, SHOW REPLICA HOSTS     no rows: tools must not manage members as replicas

The comment `/* wolfscale_consistency = strong */` in a query sets the level for that query alone.
"""

import fnmatch
import glob
import re
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.common.reports.statements import MAX_ROWS, StatementOrder
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, starts_with, tokenize
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.sql.node_choice import checked_node
from wolfscale.proxy.sql.set_statement import Assignment, Scope, parse_assignments

_LEVEL, _SPLITS, _NODE = _VARIABLES = (
    "WOLFSCALE_CONSISTENCY",
    "WOLFSCALE_LOCAL_TRANSACTION_READS",
    "WOLFSCALE_NODE",
)
_SWITCH = {"ON": True, "TRUE": True, "1": True, "OFF": False, "FALSE": False, "0": False}
_MAX_BYTES = 1 << 16
_MENTION = re.compile(rb"wolfscale[ _\s](?!id)|(?:slave|replica)\s+hosts")
_HINT = re.compile(r"/\*\s*wolfscale_consistency\s*=\s*'?(\w*)'?\s*\*/", re.IGNORECASE)
_ORDER_AND_LIMIT = re.compile(
    rf"(?: order by ({'|'.join(StatementOrder)})(?: desc)?)?(?: limit ([0-9]{{1,9}}))?"
)
_SCOPE_WORDS = ("SESSION", "LOCAL", "GLOBAL")


@dataclass(frozen=True, slots=True)
class Explain:
    """WOLFSCALE EXPLAIN asks where a statement would run, and why."""

    sql: bytes


@dataclass(frozen=True, slots=True)
class ShowStatus:
    """SHOW WOLFSCALE STATUS asks for the proxy's status variables whose names are LIKE the pattern."""

    pattern: str | None


@dataclass(frozen=True, slots=True)
class ShowMembers:
    """SHOW WOLFSCALE MEMBERS asks for the cluster's members."""


@dataclass(frozen=True, slots=True)
class ShowSessions:
    """SHOW WOLFSCALE SESSIONS asks for the sessions of the whole cluster, with the ids that KILL takes."""


@dataclass(frozen=True, slots=True)
class ShowSettings:
    """SHOW WOLFSCALE SETTINGS asks for the global variables that clients have set for the cluster."""


@dataclass(frozen=True, slots=True)
class ShowStatements:
    """SHOW WOLFSCALE STATEMENTS asks for the first rows of the cluster's statistics by digest."""

    order: StatementOrder
    limit: int


@dataclass(frozen=True, slots=True)
class ShowReplicas:
    """SHOW REPLICA HOSTS asks for the replicas that have registered with the server."""


@dataclass(frozen=True, slots=True)
class Choose:
    """SET wolfscale_consistency chooses the session's level; None restores the configured level."""

    level: Level | None


@dataclass(frozen=True, slots=True)
class ShowLevel:
    """SELECT @@wolfscale_consistency asks for the session's consistency level.

    Attributes:
        column: the name of the result column.
    """

    column: str


@dataclass(frozen=True, slots=True)
class ChooseSplits:
    """SET wolfscale_local_transaction_reads overrides the configuration; None restores it."""

    on: bool | None


@dataclass(frozen=True, slots=True)
class ShowSplits:
    """SELECT @@wolfscale_local_transaction_reads asks for that switch, in a column of the given name."""

    column: str


@dataclass(frozen=True, slots=True)
class ChooseNode:
    """SET wolfscale_node chooses a node by its name; "" chooses none, and None restores the login's."""

    name: str | None


@dataclass(frozen=True, slots=True)
class ShowNode:
    """SELECT @@wolfscale_node asks for the chosen node, in a column of the given name."""

    column: str


@dataclass(frozen=True, slots=True)
class Hint:
    """A hint comment gives one statement for MariaDB its own consistency level."""

    level: Level


Inquiry = (
    Explain
    | ShowStatus
    | ShowMembers
    | ShowSessions
    | ShowSettings
    | ShowReplicas
    | ShowLevel
    | ShowSplits
    | ShowNode
)
"""The proxy responds to these statements with a result set."""
ProxyStatement = Inquiry | ShowStatements | Choose | ChooseSplits | ChooseNode | Hint


def may_address_proxy(sql: bytes) -> bool:
    """Return whether a statement may address the proxy; if not, it need not be parsed here."""
    if len(sql) > _MAX_BYTES:
        return False
    lower = sql.lower()
    # The regex is tried at each byte, which takes twenty times as long as these substring searches.
    return (b"wolfscale" in lower or b"hosts" in lower) and _MENTION.search(lower) is not None


def parse_proxy_statement(sql: bytes, mode: LexerMode) -> ProxyStatement | None:
    """Parse a statement that addresses the proxy, or return None for any other statement.

    Raises:
        ProxyError: the statement addresses the proxy but is invalid.
    """
    text = sql.decode("latin-1")
    lexed = tokenize(text, mode)
    tokens = [token for token in lexed.tokens if token.word != ";" or token.kind is not TokenKind.SYMBOL]
    if starts_with(tokens, ("WOLFSCALE", "EXPLAIN")):
        if len(tokens) < 3:
            raise ProxyError(
                Errno.NOT_SUPPORTED_YET, "42000", "WOLFSCALE EXPLAIN must be followed by a statement"
            )
        return Explain(sql[tokens[2].start :])
    if starts_with(tokens, ("SHOW", "WOLFSCALE")):
        return _show(tokens[2:])
    if [token.word for token in tokens] in (["SHOW", "SLAVE", "HOSTS"], ["SHOW", "REPLICA", "HOSTS"]):
        return ShowReplicas()
    if starts_with(tokens, ("SET",)):
        return _choice(lexed.tokens)
    if starts_with(tokens, ("SELECT",)):
        if (column := _selected(_LEVEL, tokens[1:], text)) is not None:
            return ShowLevel(column)
        if (column := _selected(_SPLITS, tokens[1:], text)) is not None:
            return ShowSplits(column)
        if (column := _selected(_NODE, tokens[1:], text)) is not None:
            return ShowNode(column)
    return _hint(text, lexed.tokens)


def _show(tokens: Sequence[Token]) -> ProxyStatement:
    if starts_with(tokens, ("MEMBERS",)) and len(tokens) == 1:
        return ShowMembers()
    if starts_with(tokens, ("SESSIONS",)) and len(tokens) == 1:
        return ShowSessions()
    if starts_with(tokens, ("SETTINGS",)) and len(tokens) == 1:
        return ShowSettings()
    if starts_with(tokens, ("STATEMENTS",)):
        return _show_statements(tokens[1:])
    if starts_with(tokens, ("STATUS",)):
        if len(tokens) == 1:
            return ShowStatus(None)
        if len(tokens) == 3 and tokens[1].word == "LIKE" and tokens[2].kind is TokenKind.STRING:
            return ShowStatus(tokens[2].value)
    raise ProxyError(
        Errno.NOT_SUPPORTED_YET,
        "42000",
        "Use SHOW WOLFSCALE STATUS [LIKE 'pattern'], or MEMBERS, SESSIONS, SETTINGS or STATEMENTS instead",
    )


def _show_statements(tokens: Sequence[Token]) -> ShowStatements:
    clauses = _ORDER_AND_LIMIT.fullmatch("".join(f" {token.value.lower()}" for token in tokens))
    if clauses is None or int(clauses[2] or 0) > MAX_ROWS:
        raise ProxyError(
            Errno.NOT_SUPPORTED_YET,
            "42000",
            f"Use SHOW WOLFSCALE STATEMENTS [ORDER BY column [DESC]] [LIMIT rows], with at most {MAX_ROWS} "
            f"rows and one of the columns {', '.join(StatementOrder)}",
        )
    order = StatementOrder(clauses[1] or StatementOrder.TOTAL_SECONDS)
    return ShowStatements(order, int(clauses[2] or MAX_ROWS))


def _choice(tokens: Sequence[Token]) -> ProxyStatement | None:
    tokens = tokens[:-1] if tokens[-1].word == ";" else tokens
    assignments = parse_assignments(tokens[1:]) or []
    chosen = [item for item in assignments if item.name in _VARIABLES and item.scope is not Scope.USER]
    if not chosen:
        return None
    name, is_level = chosen[0].name.lower(), chosen[0].name == _LEVEL
    if len(assignments) > 1:
        raise ProxyError(
            Errno.NOT_SUPPORTED_YET,
            "42000",
            f"SET {name} must be a statement of its own, since the variable belongs to the proxy",
        )
    if chosen[0].name == _NODE:
        return _node(chosen[0])
    if chosen[0].scope is Scope.GLOBAL:
        raise ProxyError(
            Errno.NOT_SUPPORTED_YET,
            "42000",
            f"{name} has no global value: set {name.removeprefix('wolfscale_')} under [proxy] "
            "in wolfscale.toml",
        )
    value = chosen[0].tokens
    if len(value) == 1 and value[0].kind is TokenKind.WORD and value[0].word == "DEFAULT":
        return Choose(None) if is_level else ChooseSplits(None)
    named = value[0].value or value[0].word if len(value) == 1 else ""
    if is_level:
        return Choose(_level(named))
    if named.upper() not in _SWITCH:
        message = f"Variable '{name}' can't be set to the value of '{named}': use ON or OFF"
        raise ProxyError(Errno.WRONG_VALUE_FOR_VAR, "42000", message)
    return ChooseSplits(_SWITCH[named.upper()])


def _node(assignment: Assignment) -> ChooseNode:
    value = assignment.tokens[0]
    if assignment.scope is Scope.GLOBAL or len(assignment.tokens) > 1:
        raise ProxyError(
            Errno.NOT_SUPPORTED_YET,
            "42000",
            "wolfscale_node is a session variable and takes a name in quotes: SET wolfscale_node = 'node-2'",
        )
    if value.kind is TokenKind.WORD and value.word == "DEFAULT":
        return ChooseNode(None)
    if value.kind is TokenKind.STRING and not value.value:
        return ChooseNode("")
    return ChooseNode(checked_node(value.value or value.word))


def _level(name: str) -> Level:
    try:
        return Level(name.lower())
    except ValueError:
        levels = ", ".join(Level)
        raise ProxyError(
            Errno.WRONG_VALUE_FOR_VAR,
            "42000",
            f"Variable 'wolfscale_consistency' can't be set to the value of '{name}': use one of {levels}",
        ) from None


def _selected(variable: str, tokens: Sequence[Token], text: str) -> str | None:
    words = [token.word for token in tokens]
    if words[:1] != ["@@"]:
        return None
    rest = words[1:]
    if len(rest) > 2 and rest[0] in _SCOPE_WORDS and rest[1] == ".":
        rest = rest[2:]
    if rest[:1] != [variable]:
        return None
    end = len(words) - len(rest) + 1
    column = text[tokens[0].start : tokens[end - 1].end]
    alias = tokens[end:]
    if alias and alias[0].word == "AS":
        alias = alias[1:]
    if not alias:
        return column
    if len(alias) == 1 and alias[0].kind in (TokenKind.WORD, TokenKind.QUOTED, TokenKind.STRING):
        return alias[0].value or text[alias[0].start : alias[0].end]
    raise ProxyError(
        Errno.NOT_SUPPORTED_YET,
        "42000",
        f"SELECT @@{variable.lower()} must be a statement of its own, since the variable belongs to the "
        "proxy",
    )


def _hint(text: str, tokens: Sequence[Token]) -> Hint | None:
    for found in _HINT.finditer(text):
        # Something that looks like a hint comment may be inside a string literal.
        after = bisect_right(tokens, found.start(), key=lambda token: token.start)
        if not after or tokens[after - 1].end <= found.start():
            return Hint(_level(found[1]))
    return None


def is_like(name: str, pattern: str) -> bool:
    """Return whether a name matches a LIKE pattern as in SHOW STATUS: `%`, `_`, `\\` escapes, any case."""
    parts = re.findall(r"\\.|.", pattern, re.DOTALL)
    wildcards = {"%": "*", "_": "?"}
    # Unlike a plain regular expression, fnmatch does not backtrack over a row of wildcards.
    expression = "".join(wildcards.get(part) or glob.escape(part[-1]) for part in parts)
    return fnmatch.fnmatchcase(name.lower(), expression.lower())
