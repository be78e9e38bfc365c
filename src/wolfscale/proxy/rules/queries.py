"""A query may run on a replica only if two independent checks agree that it is read-only.

The first check walks the proxy's own tokens and knows every name that may precede a parenthesis. The second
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
from wolfscale.mysql.lexer import Token, TokenKind
from wolfscale.proxy.rules.replica_safe import (
    PREVIOUS_STATEMENT_FUNCTIONS,
    PREVIOUS_STATEMENT_VARIABLES,
    REPLICA_SAFE_INFORMATION_TABLES,
    REPLICA_SAFE_VARIABLES,
    SYSTEM_SCHEMAS,
    TYPE_NAMES,
    WORDS_BEFORE_PARENTHESES,
    is_replica_safe_function,
)
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.rules.traits import USER_LOCK_FUNCTIONS, traits_of_read
from wolfscale.proxy.rules.vocabulary import VOCABULARY
from wolfscale.proxy.sql.scanner import MAX_QUERY_TOKENS
from wolfscale.proxy.sql.table_references import keywords, table_references

# sqlglot logs a warning for syntax that it does not support; the proxy only needs to know whether it parses.
logging.getLogger("sqlglot").setLevel(logging.CRITICAL)

MAX_NESTING = 40
"""Parentheses may nest this deeply, because sqlglot's compiled parser recurses on the C stack."""

_NESTING_WORDS = frozenset({"NOT", "CASE", "SELECT", "BINARY", "INTERVAL", "EXISTS", "WITH", "COLLATE"})
_MAX_NESTING_WORDS = 200
_SIGNS = frozenset("-~!+")
_MAX_SIGNS = 500
_MAX_BARE_JOINS = 6
"""A query may have this many JOINs without ON or USING; each one doubles the work of sqlglot's parser."""
_DENIED_WORDS = {
    "INTO": "writes to a file or variables",
    "OUTFILE": "writes to a file",
    "DUMPFILE": "writes to a file",
    "PROCEDURE": "calls a procedure",
    "SQL_CALC_FOUND_ROWS": "is counted for FOUND_ROWS()",
    "NEXTVAL": "advances a sequence",
    "SETVAL": "sets a sequence",
    "LASTVAL": "reads the session's own sequence value",
}
_MAY_WRITE_WORDS = frozenset({"NEXTVAL", "SETVAL"})
_DENIED_PAIRS = {
    ("FOR", "UPDATE"): "locks rows",
    ("FOR", "SHARE"): "locks rows",
    ("LOCK", "IN"): "locks rows",
    ("NEXT", "VALUE"): "advances a sequence",
    ("PREVIOUS", "VALUE"): "reads the session's own sequence value",
}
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


class _LeaderOnly(Exception):
    def __init__(self, reason: str, *, may_write: bool = False) -> None:
        super().__init__(reason)
        self.reason = reason
        self.may_write = may_write


def classify_query(tokens: Sequence[Token]) -> Statement:
    """Classify a statement that starts like a query: with SELECT, WITH, VALUES, TABLE or a parenthesis."""
    try:
        about_previous = _check_tokens(tokens)
        tree = _checked_tree(tokens)
    except _LeaderOnly as why:
        return Statement(
            kind=Kind.OTHER,
            reason=f"a query that {why.reason}",
            may_write=why.may_write,
            evaluates=True,
        )
    if about_previous and any(token.word == "FROM" for token in tokens):
        # The server that has the diagnostics may not have applied the writes that the session must see.
        return Statement(
            kind=Kind.OTHER, reason="a query that also asks about the previous statement", evaluates=True
        )
    if about_previous:
        return Statement(kind=Kind.DIAGNOSTICS, reason="asks about the session's previous statement")
    if _reads_counters(tokens):
        return counter_read()
    reads = _tables_of(tree, tokens)
    traits = traits_of_read(tokens, has_tables=bool(reads))
    return Statement(kind=Kind.READ, reason="a plain read", evaluates=True, reads=reads, traits=traits)


def counter_read() -> Statement:
    """Return the classification of a read that shows the next AUTO_INCREMENT values of tables."""
    return Statement(
        kind=Kind.READ, reason="shows the next AUTO_INCREMENT value", evaluates=True, shows_counters=True
    )


def _reads_counters(tokens: Sequence[Token]) -> bool:
    """Return whether a query may read the column AUTO_INCREMENT of information_schema.TABLES."""
    names = {token.name for token in tokens}
    return {"INFORMATION_SCHEMA", "TABLES"} <= names and (
        "AUTO_INCREMENT" in names
        or any(token.word == "*" and after.word in (",", "FROM") for token, after in pairwise(tokens))
    )


def only_reads(tokens: Sequence[Token]) -> bool:
    """Return whether tokens would be a plain read if all system tables and variables were safe."""
    try:
        _check_tokens(tokens, same_everywhere=False)
    except _LeaderOnly:
        return False
    return True


def _check_tokens(tokens: Sequence[Token], *, same_everywhere: bool = True) -> bool:
    """Return whether a query reads the previous statement's diagnostics; raise `_LeaderOnly` if unsafe."""
    # Parsing such a query would cost more than the round trip to the leader.
    if len(tokens) > MAX_QUERY_TOKENS:
        raise _LeaderOnly("is too long to be judged", may_write=True)
    about_previous = False
    depth = nesting = signs = joins = 0
    for number, token in enumerate(tokens):
        following = tokens[number + 1] if number + 1 < len(tokens) else None
        if token.kind is TokenKind.WORD:
            word = token.word
            if word in _DENIED_WORDS and not _is_qualified(tokens, number):
                raise _LeaderOnly(_DENIED_WORDS[word], may_write=word in _MAY_WRITE_WORDS)
            if following is not None and (word, following.word) in _DENIED_PAIRS:
                raise _LeaderOnly(_DENIED_PAIRS[word, following.word], may_write=word == "NEXT")
            nesting += word in _NESTING_WORDS
            joins += (word in ("JOIN", "STRAIGHT_JOIN")) - (word in ("ON", "USING"))
        if token.kind in (TokenKind.WORD, TokenKind.QUOTED):
            if same_everywhere:
                _check_schema(tokens, number)
            if following is not None and following.kind is TokenKind.SYMBOL and following.word == "(":
                about_previous |= _check_call(tokens, number)
        elif token.kind is TokenKind.SYMBOL:
            match token.word:
                case "(":
                    depth += 1
                case ")":
                    depth -= 1
                case ":=":
                    raise _LeaderOnly("assigns a user variable")
                case "@":
                    raise _LeaderOnly("reads a user variable")
                case "@@" if same_everywhere:
                    about_previous |= _check_variable(tokens, number)
                case sign if sign in _SIGNS:
                    signs += 1
        if (
            depth > MAX_NESTING
            or nesting > _MAX_NESTING_WORDS
            or signs > _MAX_SIGNS
            or joins > _MAX_BARE_JOINS
        ):
            raise _LeaderOnly("is nested too deeply to be judged", may_write=True)
    return about_previous


def may_nest_too_deeply(upper_sql: str) -> bool:
    """Return whether SQL may have more of the words and signs that nest than sqlglot is given."""
    words, signs = sum(map(upper_sql.count, _NESTING_WORDS)), sum(map(upper_sql.count, _SIGNS))
    return words > _MAX_NESTING_WORDS or signs > _MAX_SIGNS


def may_call_a_writer(tokens: Sequence[Token]) -> bool:
    """Return whether any part of a statement advances a sequence or calls a function that may write.

    This check is independent of other reasons to run the statement on the leader. Those decide where it runs,
    whereas this decides what happens if its response is lost.
    """
    for number, (token, following) in enumerate(pairwise(tokens)):
        if token.kind is TokenKind.WORD and (
            token.word in _MAY_WRITE_WORDS or (token.word, following.word) == ("NEXT", "VALUE")
        ):
            return True
        if token.kind in (TokenKind.WORD, TokenKind.QUOTED) and following.word == "(":
            try:
                _check_call(tokens, number)
            except _LeaderOnly as why:
                if why.may_write:
                    return True
    return False


def _is_qualified(tokens: Sequence[Token], number: int) -> bool:
    # `t.into` is a column. `s.nextval` may be a sequence's next value in Oracle mode, which needs the leader.
    return number > 0 and tokens[number - 1].word == "." and tokens[number].word not in ("NEXTVAL", "LASTVAL")


def _check_schema(tokens: Sequence[Token], number: int) -> None:
    schema = tokens[number].name
    if schema not in SYSTEM_SCHEMAS or number + 1 >= len(tokens) or tokens[number + 1].word != ".":
        return
    table = tokens[number + 2].name if number + 2 < len(tokens) else ""
    if schema != "INFORMATION_SCHEMA" or table not in REPLICA_SAFE_INFORMATION_TABLES:
        raise _LeaderOnly(f"reads {schema.lower()}.{table.lower()}, which may be one server's own")


def _check_call(tokens: Sequence[Token], number: int) -> bool:
    """Check a name that precedes a parenthesis; return whether it refers to the previous statement."""
    token = tokens[number]
    before = tokens[number - 1] if number else None
    qualified = before is not None and before.word == "."
    if token.kind is TokenKind.WORD and not qualified:
        name = token.word
        if name in PREVIOUS_STATEMENT_FUNCTIONS:
            return True
        if is_replica_safe_function(name) or name in WORDS_BEFORE_PARENTHESES:
            return False
        previous = before.word if before is not None else ""
        inside = tokens[number + 2].word if number + 2 < len(tokens) else ""
        if name in ("ANY", "SOME") and inside in ("SELECT", "WITH", "VALUES", "TABLE", "("):
            return False
        if name == "AGAINST" and previous == ")":
            return False
        if name in TYPE_NAMES and previous == "AS":
            return False
        if name == "COLUMNS" and any(other.word == "JSON_TABLE" for other in tokens):
            return False
        if name in USER_LOCK_FUNCTIONS:
            raise _LeaderOnly("uses a named lock, which is the leader's")
        if name == "LAST_INSERT_ID":
            raise _LeaderOnly("asks for the last insert id")
    if not qualified and _is_common_table(tokens, number):
        return False
    raise _LeaderOnly(f"calls {token.value}(), which may write", may_write=True)


def _is_common_table(tokens: Sequence[Token], number: int) -> bool:
    """Return whether the token starts `name (columns) AS (`, a common table expression in a WITH list."""
    if number == 0 or tokens[number - 1].word not in ("WITH", "RECURSIVE", ","):
        return False
    for position in range(number + 2, len(tokens) - 2):
        token = tokens[position]
        if token.word == ")":
            return tokens[position + 1].word == "AS" and tokens[position + 2].word == "("
        if token.kind not in (TokenKind.WORD, TokenKind.QUOTED) and token.word != ",":
            return False
    return False


def _check_variable(tokens: Sequence[Token], number: int) -> bool:
    """Check a system variable; return whether it refers to the previous statement."""
    words = [token.name or token.word for token in tokens[number + 1 : number + 4]]
    if len(words) == 3 and words[1] == "." and words[0] in ("GLOBAL", "SESSION", "LOCAL"):
        name = words[2]
        if words[0] == "GLOBAL":
            # Other nodes get a new global value shortly after the leader.
            raise _LeaderOnly("reads a global variable, which the leader has first")
    else:
        name = words[0] if words else ""
    if name in PREVIOUS_STATEMENT_VARIABLES:
        return True
    if name not in REPLICA_SAFE_VARIABLES:
        raise _LeaderOnly(f"reads @@{name.lower()}, which may differ from server to server")
    return False


def normalized_text(tokens: Sequence[Token]) -> str:
    """Rebuild a statement for sqlglot, with spaces between tokens, and with neutral literals and names."""
    parts: list[str] = []
    last: Token | None = None
    for token in tokens:
        # Adjacent symbols form one operator: ->, <=>, ||, &&.
        if last is None or not last.kind is token.kind is TokenKind.SYMBOL or last.end != token.start:
            parts.append(" ")
        last = token
        match token.kind:
            case TokenKind.STRING:
                parts.append("'$'")
            case TokenKind.NUMBER | TokenKind.PARAMETER:
                parts.append("0")
            case TokenKind.QUOTED:
                parts.append(f"`{_neutral(token)}`")
            case TokenKind.WORD:
                parts.append(_neutral(token))
            case _:
                parts.append(token.word)
    return "".join(parts).replace("@@ ", "@@")


def _neutral(token: Token) -> str:
    """Return what sqlglot gets for a word; a name is known by its place alone, as the cache assumes."""
    name = token.name
    return name if name in VOCABULARY else f"name_{token.start}"


def _checked_tree(tokens: Sequence[Token]) -> "exp.Expr":
    try:
        trees = sqlglot.parse(normalized_text(tokens), dialect="mysql")
    except (SqlglotError, RecursionError, ValueError, TypeError, AttributeError, IndexError) as error:
        # Any failure of sqlglot means that the query is not understood.
        raise _LeaderOnly("is not understood", may_write=True) from error
    if len(trees) != 1 or not isinstance(trees[0], _ALLOWED_ROOTS):
        raise _LeaderOnly("is no query after all", may_write=True)
    for node in trees[0].walk():
        if isinstance(node, _DENIED_NODES) and not isinstance(node, _ALLOWED_DESPITE_BASE):
            raise _LeaderOnly(f"holds a {type(node).__name__.lower()}", may_write=True)
        if isinstance(node, exp.Anonymous):
            name = node.name.upper()
            if not is_replica_safe_function(name) and name not in PREVIOUS_STATEMENT_FUNCTIONS:
                raise _LeaderOnly(f"calls {name.lower()}(), which may write", may_write=True)
    return trees[0]


def _tables_of(tree: "exp.Expr", tokens: Sequence[Token]) -> frozenset[TableName] | None:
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
    named = table_tokens(tokens)
    if named is None or parsed != {tuple(map(_neutral, parts)) for parts in named}:
        return None
    return user_tables([token.value for token in parts] for parts in named)


def table_tokens(tokens: Sequence[Token]) -> list[Sequence[Token]] | None:
    """Return the schema, if any, and the name of each table reference; None if one is something else."""
    named: list[Sequence[Token]] = []
    for start in table_references(keywords(tokens)):
        match tokens[start : start + 3]:
            case [_, Token(word="("), *_]:
                return None
            case [schema, Token(word="."), name]:
                named.append((schema, name))
            case _:
                named.append((tokens[start],))
    are_names = all(token.kind in (TokenKind.WORD, TokenKind.QUOTED) for parts in named for token in parts)
    return named if are_names else None


def user_tables(named: Iterable[Sequence[str]]) -> frozenset[TableName] | None:
    """Return the tables that have these parts, or None unless all are a user's, and plainly named."""
    tables = set()
    for parts in named:
        table = TableName(parts[0] if len(parts) > 1 else "", parts[-1])
        if not all(map(_is_plain_name, parts)) or table.schema.upper() in SYSTEM_SCHEMAS:
            return None
        tables.add(table)
    return frozenset(tables)
