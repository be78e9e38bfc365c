"""A query may run on a replica only if two independent checks agree that it is read-only.

The first check is in `query_tokens`, and knows every name that may precede a parenthesis. The second
walks sqlglot's syntax tree. A wrong "no" is harmless, since the leader can run anything; a wrong "yes" must
never happen.
"""

import logging
import re
from collections.abc import Iterable, Sequence
from itertools import pairwise

import sqlglot
from sqlglot import exp
from sqlglot.errors import SqlglotError

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import Token
from wolfscale.proxy.rules.parser_text import neutral_name, parser_text
from wolfscale.proxy.rules.query_tokens import (
    LeaderOnly,
    check_tokens,
    opened_tables,
    opened_tokens,
    reads_counters,
)
from wolfscale.proxy.rules.replica_safe import (
    PREVIOUS_STATEMENT_FUNCTIONS,
    SYSTEM_SCHEMAS,
    is_replica_safe_function,
)
from wolfscale.proxy.rules.statement import WRITE_WORDS, Kind, Statement, other_statement
from wolfscale.proxy.rules.traits import traits_of_read

# sqlglot logs a warning for syntax that it does not support; the proxy only needs to know whether it parses.
logging.getLogger("sqlglot").setLevel(logging.CRITICAL)

_ALLOWED_ROOTS = (exp.Select, exp.SetOperation, exp.Subquery, exp.Values, exp.Table)
_DENIED_NODES = (
    exp.Into,
    exp.Lock,
    exp.Command,
    exp.DML,
    exp.DDL,
    exp.Set,
    exp.Parameter,
    exp.PropertyEQ,
    exp.NextValueFor,
)
# exp.DML and exp.DDL are also base classes of queries, including Select, Subquery and set operations.
_ALLOWED_DESPITE_BASE = (exp.Query,)
_is_plain_name = re.compile(r"[0-9$-]*+[A-Za-z_][\w$-]*+", re.ASCII).fullmatch
"""This function matches a name that means the same in every character set, and that no digest hides."""


def classify_query(tokens: Sequence[Token], *, parses: bool) -> Statement:
    """Classify a statement that starts like a query: with SELECT, WITH, VALUES, TABLE or a parenthesis.

    Without `parses`, a query that passes the first check is `unparsed`.
    """
    try:
        about_previous = check_tokens(tokens)
        if (opens := opened_tables(tokens)) is None:
            reason = "a query whose tables the proxy cannot determine"
            return other_statement(reason, may_write=True, evaluates=True, cacheable=False)
        tree = _checked_tree(tokens) if parses else None
    except LeaderOnly as why:
        return other_statement(f"a query that {why.reason}", may_write=why.may_write, evaluates=True)
    unparsed = not parses
    if unparsed and _has_write_verb(tokens):
        return other_statement("a query that may change rows", may_write=True, evaluates=True, unparsed=True)
    if about_previous and any(token.word == "FROM" for token in tokens):
        # The server that has the diagnostics may not have applied the writes that the session must see.
        reason = "a query that also asks about the previous statement"
        return other_statement(reason, evaluates=True, unparsed=unparsed)
    if about_previous:
        reason = "asks about the session's previous statement"
        return Statement(kind=Kind.DIAGNOSTICS, reason=reason, unparsed=unparsed)
    if reads_counters(tokens):
        return counter_read(opens, unparsed=unparsed)
    if tree is None:
        return Statement(
            kind=Kind.READ, reason="a replica-safe read", evaluates=True, opens=opens, unparsed=True
        )
    reads = _tables_of(tree, tokens)
    traits = traits_of_read(tokens, has_tables=bool(reads))
    return Statement(
        kind=Kind.READ, reason="a replica-safe read", evaluates=True, reads=reads, opens=opens, traits=traits
    )


def _has_write_verb(tokens: Sequence[Token]) -> bool:
    """Return whether DML may follow a WITH clause; INSERT() and REPLACE() are string functions."""
    return any(
        token.word in ("UPDATE", "DELETE") or after.word != "("
        for token, after in pairwise(tokens)
        if token.word in WRITE_WORDS
    )


def counter_read(opens: frozenset[TableName], *, unparsed: bool) -> Statement:
    """Return the classification of a read that shows the next AUTO_INCREMENT values of tables."""
    return Statement(
        kind=Kind.READ,
        reason="shows the next AUTO_INCREMENT value",
        evaluates=True,
        shows_counters=True,
        opens=opens,
        unparsed=unparsed,
    )


def _checked_tree(tokens: Sequence[Token]) -> exp.Expr:
    try:
        trees = sqlglot.parse(parser_text(tokens), dialect="mysql")
    except (SqlglotError, RecursionError, ValueError, TypeError, AttributeError, IndexError) as error:
        # Any failure of sqlglot means that the query is not understood.
        raise LeaderOnly("the proxy cannot parse", may_write=True) from error
    if len(trees) != 1 or not isinstance(trees[0], _ALLOWED_ROOTS):
        raise LeaderOnly("may not be a single SELECT", may_write=True)
    for node in trees[0].walk():
        if isinstance(node, _DENIED_NODES) and not isinstance(node, _ALLOWED_DESPITE_BASE):
            raise LeaderOnly(f"contains the construct '{type(node).__name__.lower()}'", may_write=True)
        if isinstance(node, exp.Anonymous) and not _is_binary_operator(node):
            name = node.name.upper()
            if not is_replica_safe_function(name) and name not in PREVIOUS_STATEMENT_FUNCTIONS:
                raise LeaderOnly(f"calls {name.lower()}(), which may write", may_write=True)
    return trees[0]


def _is_binary_operator(node: exp.Anonymous) -> bool:
    """Return whether a call is BINARY (x); a function of that name needs quotes or a schema."""
    return node.this == "BINARY" and not isinstance(node.parent, exp.Dot)


def _tables_of(tree: exp.Expr, tokens: Sequence[Token]) -> frozenset[TableName] | None:
    """Return the tables that a query names, or None unless all are certainly a user's tables or views.

    sqlglot takes some names for keywords of other databases, and drops arguments that it does not expect. So
    its tree must have the same tables as the tokens.
    """
    parsed = set()
    for node in tree.find_all(exp.Table, exp.With):
        if not isinstance(node, exp.Table) or not isinstance(node.this, exp.Identifier) or node.catalog:
            return None
        if node.db or node.this.quoted or node.name != "DUAL":
            parsed.add((node.db, node.name) if node.db else (node.name,))
    named = opened_tokens(tokens)
    has_function = ("JSON_TABLE", "(") in pairwise(token.word for token in tokens)
    if named is None or has_function or parsed != {tuple(map(neutral_name, parts)) for parts in named}:
        return None
    return user_tables([token.value for token in parts] for parts in named)


def user_tables(named: Iterable[Sequence[str]]) -> frozenset[TableName] | None:
    """Return the tables that have these parts, or None unless all are a user's, and plainly named."""
    tables = set()
    for parts in named:
        table = TableName(parts[0] if len(parts) > 1 else "", parts[-1])
        if not all(map(_is_plain_name, parts)) or table.schema.upper() in SYSTEM_SCHEMAS:
            return None
        tables.add(table)
    return frozenset(tables)
