"""These checks of a query need only its tokens, so the node's process can apply them to views (pure)."""

import re
from collections.abc import Sequence
from itertools import pairwise, zip_longest

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import VALUE_KINDS, LexerMode, Token, TokenKind, tokenize
from wolfscale.mysql.names import caseless
from wolfscale.proxy.rules.replica_safe import (
    CONSTRUCTORS,
    FUNCTIONS_WITHOUT_SPACE,
    PREVIOUS_STATEMENT_FUNCTIONS,
    PREVIOUS_STATEMENT_VARIABLES,
    REPLICA_SAFE_INFORMATION_TABLES,
    REPLICA_SAFE_VARIABLES,
    SYSTEM_SCHEMAS,
    TYPE_NAMES,
    WORDS_BEFORE_PARENTHESES,
    is_replica_safe_function,
)
from wolfscale.proxy.rules.traits import USER_LOCK_FUNCTIONS
from wolfscale.proxy.sql.scanner import MAX_QUERY_TOKENS
from wolfscale.proxy.sql.table_references import keywords, table_references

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
# Looking a member up in its enum costs as much as checking a token.
_WORD, _QUOTED, _SYMBOL = TokenKind.WORD, TokenKind.QUOTED, TokenKind.SYMBOL
_OPERAND_ENDS = frozenset({")", "}", "NULL", "TRUE", "FALSE", "\\N"})
_is_number = re.compile(r"[0-9]++(?:[eE][0-9]*+)?|0x[0-9A-Fa-f]++").fullmatch
"""This function matches a name after a dot that a digest may take for a literal."""


class LeaderOnly(Exception):
    """Only the leader may run a query, for a reason that continues "a query that"."""

    def __init__(self, reason: str, *, may_write: bool = False) -> None:
        super().__init__(reason)
        self.reason = reason
        self.may_write = may_write


def reads_counters(tokens: Sequence[Token]) -> bool:
    """Return whether a query may read the column AUTO_INCREMENT of information_schema.TABLES."""
    names = {token.name for token in tokens}
    return {"INFORMATION_SCHEMA", "TABLES"} <= names and (
        "AUTO_INCREMENT" in names
        or any(token.word == "*" and after.word in (",", "FROM") for token, after in pairwise(tokens))
    )


def only_reads(tokens: Sequence[Token]) -> bool:
    """Return whether tokens would be a read-only query if all system tables and variables were safe."""
    try:
        check_tokens(tokens, same_everywhere=False)
    except LeaderOnly:
        return False
    return True


def check_tokens(tokens: Sequence[Token], *, same_everywhere: bool = True, for_parser: bool = True) -> bool:
    """Return whether a query reads the previous statement's diagnostics; raise `LeaderOnly` if unsafe."""
    # Parsing such a query would cost more than the round trip to the leader.
    if for_parser and len(tokens) > MAX_QUERY_TOKENS:
        raise LeaderOnly("is too long to be classified", may_write=True)
    about_previous = False
    depth = nesting = signs = joins = 0
    for number, (token, following) in enumerate(zip_longest(tokens, tokens[1:])):
        if token.kind is _WORD:
            word = token.word
            if word in _DENIED_WORDS and not _is_qualified(tokens, number):
                raise LeaderOnly(_DENIED_WORDS[word], may_write=word in _MAY_WRITE_WORDS)
            if following is not None and (word, following.word) in _DENIED_PAIRS:
                raise LeaderOnly(_DENIED_PAIRS[word, following.word], may_write=word == "NEXT")
            nesting += word in _NESTING_WORDS
            joins += (word in ("JOIN", "STRAIGHT_JOIN")) - (word in ("ON", "USING"))
        if token.kind is not _SYMBOL and following is not None:
            if same_everywhere and following.word == ".":
                _check_schema(tokens, number)
            if following.word == "(":
                about_previous |= _check_call(tokens, number)
        elif token.kind is _SYMBOL:
            match token.word:
                case "(":
                    depth += 1
                case ")":
                    depth -= 1
                case ":=":
                    raise LeaderOnly("assigns a user variable")
                case "@":
                    raise LeaderOnly("reads a user variable")
                case "@@" if same_everywhere:
                    about_previous |= _check_variable(tokens, number)
                case sign if sign in _SIGNS:
                    signs += 1
        if for_parser and (
            depth > MAX_NESTING
            or nesting > _MAX_NESTING_WORDS
            or signs > _MAX_SIGNS
            or joins > _MAX_BARE_JOINS
        ):
            raise LeaderOnly("is nested too deeply to be classified", may_write=True)
    if _calls_json_table(tokens):
        raise LeaderOnly("calls JSON_TABLE() outside FROM, which may write", may_write=True)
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
        if token.kind is _WORD and (
            token.word in _MAY_WRITE_WORDS or (token.word, following.word) == ("NEXT", "VALUE")
        ):
            return True
        if token.kind is not _SYMBOL and following.word == "(":
            try:
                _check_call(tokens, number)
            except LeaderOnly as why:
                if why.may_write:
                    return True
    return _calls_json_table(tokens)


def _calls_json_table(tokens: Sequence[Token]) -> bool:
    """Return whether JSON_TABLE() stands where no table can, and so is a stored function."""
    calls = {
        number
        for number, token in enumerate(tokens[:-1])
        if token.word == "JSON_TABLE" and tokens[number + 1].word == "("
    }
    return bool(calls and calls.difference(table_references(keywords(tokens))))


def _is_qualified(tokens: Sequence[Token], number: int) -> bool:
    # `t.into` is a column. `s.nextval` may be a sequence's next value in Oracle mode, which needs the leader.
    return number > 0 and tokens[number - 1].word == "." and tokens[number].word not in ("NEXTVAL", "LASTVAL")


def _check_schema(tokens: Sequence[Token], number: int) -> None:
    """Check a name that precedes a dot."""
    schema = caseless(tokens[number].name)
    if schema not in SYSTEM_SCHEMAS:
        return
    table = tokens[number + 2].name if number + 2 < len(tokens) else ""
    if schema != "INFORMATION_SCHEMA" or table not in REPLICA_SAFE_INFORMATION_TABLES:
        raise LeaderOnly(f"reads {schema.lower()}.{table.lower()}, which may differ from server to server")


def _check_call(tokens: Sequence[Token], number: int) -> bool:
    """Check a name that precedes a parenthesis; return whether it refers to the previous statement."""
    token = tokens[number]
    if token.kind in VALUE_KINDS:
        # After a schema and a dot, MariaDB takes digits for a name.
        raise LeaderOnly("calls a function that is named like a number, which may write", may_write=True)
    before = tokens[number - 1] if number else None
    qualified = before is not None and before.word == "."
    if token.kind is _WORD and not qualified:
        name = token.word
        if name in PREVIOUS_STATEMENT_FUNCTIONS:
            return True
        if _calls_built_in(tokens, number) or name in WORDS_BEFORE_PARENTHESES:
            return False
        previous = before.word if before is not None else ""
        inside = tokens[number + 2].word if number + 2 < len(tokens) else ""
        if name in ("ANY", "SOME") and inside in ("SELECT", "WITH", "VALUES", "TABLE", "("):
            return False
        # No call can follow an operand, so these words are part of MATCH, LIKE and JSON_TABLE there.
        if name in ("AGAINST", "ESCAPE", "COLUMNS") and before is not None and _ends_operand(before):
            return False
        if name == "AGAINST" and _follows_match(tokens, number):
            return False
        if name in TYPE_NAMES and previous == "AS":
            return False
        if name in USER_LOCK_FUNCTIONS:
            raise LeaderOnly("uses a named lock")
        if name == "LAST_INSERT_ID":
            raise LeaderOnly("asks for the last insert id")
    if not qualified and _is_common_table(tokens, number):
        return False
    raise LeaderOnly(f"calls {token.value}(), which may write", may_write=True)


def _calls_built_in(tokens: Sequence[Token], number: int) -> bool:
    """Return whether every server takes a word before a parenthesis for a replica-safe built-in function."""
    token = tokens[number]
    if token.word in FUNCTIONS_WITHOUT_SPACE:
        return token.end == tokens[number + 1].start
    if token.word in CONSTRUCTORS:
        count = _count_arguments(tokens, number + 1)
        return count == 2 if token.word == "POINT" else count > 0
    return is_replica_safe_function(token.word)


def _count_arguments(tokens: Sequence[Token], opening: int) -> int:
    """Return the number of arguments after a parenthesis; 0 if they are not closed, or nest too deeply."""
    depth = commas = 0
    for number in range(opening, len(tokens)):
        word = tokens[number].word
        depth += (word == "(") - (word == ")")
        commas += word == "," and depth == 1
        if not depth:
            return commas + (number > opening + 1)
        if depth > MAX_NESTING:
            break  # Otherwise nested constructors would take quadratic time.
    return 0


def _ends_operand(token: Token) -> bool:
    """Return whether a token certainly ends an operand; a name may not, as in ODBC's {fn f(1)}."""
    return token.kind in VALUE_KINDS or token.word in _OPERAND_ENDS


def _follows_match(tokens: Sequence[Token], number: int) -> bool:
    """Return whether the token follows `MATCH a, t.b`, whose columns need no parentheses."""
    for place in range(number - 2, 0, -2):
        if tokens[place + 1].kind not in (_WORD, _QUOTED):
            break
        if tokens[place].word not in (",", "."):
            return tokens[place].word == "MATCH" and tokens[place - 1].word not in (".", "@", "@@")
    return False


def _is_common_table(tokens: Sequence[Token], number: int) -> bool:
    """Return whether the token starts `name (columns) AS (`, a common table expression in a WITH list."""
    if number == 0 or tokens[number - 1].word not in ("WITH", "RECURSIVE", ","):
        return False
    for position in range(number + 2, len(tokens) - 2):
        token = tokens[position]
        if token.word == ")":
            return tokens[position + 1].word == "AS" and tokens[position + 2].word == "("
        if token.kind not in (_WORD, _QUOTED) and token.word != ",":
            return False
    return False


def _check_variable(tokens: Sequence[Token], number: int) -> bool:
    """Check a system variable; return whether it refers to the previous statement."""
    words = [token.name or token.word for token in tokens[number + 1 : number + 4]]
    if len(words) == 3 and words[1] == "." and words[0] in ("GLOBAL", "SESSION", "LOCAL"):
        name = words[2]
        if words[0] == "GLOBAL":
            # Other nodes get a new global value shortly after the leader.
            raise LeaderOnly("reads a global variable, which changes on the leader first")
    else:
        name = words[0] if words else ""
    if name in PREVIOUS_STATEMENT_VARIABLES:
        return True
    if name not in REPLICA_SAFE_VARIABLES:
        raise LeaderOnly(f"reads @@{name.lower()}, which may differ from server to server")
    return False


def opened_tokens(tokens: Sequence[Token]) -> list[Sequence[Token]] | None:
    """Return the parts of each name that may be a table or view of a query; None if one is illegible."""
    named: list[Sequence[Token]] = []
    for start in table_references(keywords(tokens)):
        match tokens[start : start + 3]:
            case [Token(word="JSON_TABLE"), Token(word="("), *_]:
                pass
            case [schema, Token(word="."), name]:
                named.append((schema, name))
            case [_, Token(kind=TokenKind.NUMBER | TokenKind.PARAMETER), *_]:
                return None  # as in logs.2024; a structure has `?` for each number
            case _:
                named.append((tokens[start],))
    are_names = all(
        token.kind is _QUOTED or (token.kind is _WORD and not _is_number(token.value))
        for parts in named
        for token in parts
    )
    return named if are_names else None


def opened_tables(tokens: Sequence[Token]) -> frozenset[TableName] | None:
    """Return the value of `Statement.opens` for a query, or None if a name is illegible."""
    if (named := opened_tokens(tokens)) is None:
        return None
    tables = (TableName(parts[0].value if len(parts) > 1 else "", parts[-1].value) for parts in named)
    return frozenset(table for table in tables if table.schema.upper() not in SYSTEM_SCHEMAS)


def tables_of_replica_safe_view(definition: str) -> frozenset[TableName] | None:
    """Return what a view's query opens, or None if it needs the leader.

    MariaDB prints the query in one form, with the name of each stored function in quotes, and allows no
    assignment in it. So no syntax tree is needed.
    """
    lexed = tokenize(definition, LexerMode())
    tokens = lexed.tokens
    # The proxy cannot put the session's id into a view, and stored programs see that of the leader.
    has_id = any(token.word == "CONNECTION_ID" for token in tokens)
    if not (tokens and lexed.complete) or has_id or reads_counters(tokens):
        return None
    try:
        return None if check_tokens(tokens, for_parser=False) else opened_tables(tokens)
    except LeaderOnly:
        return None
