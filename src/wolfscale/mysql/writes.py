"""This module finds the tables that SQL writes and the routines that it calls, with their time zones (pure).

It takes each statement of a stored program to run, and in the order of the text.
"""

from collections.abc import Iterator, Sequence
from enum import StrEnum, auto
from itertools import pairwise

import msgspec

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize
from wolfscale.mysql.names import caseless, folded, loose

GLOBAL_ZONE = ""
COMPUTED_ZONE = "?"
"""This name stands for a time zone that an expression sets."""

_MODIFIERS = frozenset({"LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE", "INTO"})
_AFTER_TABLES = frozenset({"SET", "WHERE", "ORDER", "LIMIT", "RETURNING"})
_WRITES_NOTHING = frozenset({"ALTER", "DROP", "GRANT", "REVOKE", "SHOW", "EXPLAIN", "DESCRIBE"})
_QUERIES = frozenset({"SELECT", "WITH", "VALUES"})
_MAX_NESTING = 8


class Verb(StrEnum):
    """A verb says what a statement does to the rows of a table, or that it calls a routine."""

    INSERT = auto()
    UPDATE = auto()
    DELETE = auto()
    PROCEDURE = auto()
    FUNCTION = auto()


class Write(msgspec.Struct, frozen=True):
    """A write is one thing that a statement does to a table, a view or a routine, which need not exist.

    Attributes:
        zone: the name of the time zone in which it runs.
        columns: the columns that an update assigns, in lower case; None if they are not known.
        definition: the list of columns and keys, if the statement creates the table that it fills.
    """

    verb: Verb
    name: TableName
    zone: str
    columns: tuple[str, ...] | None = None
    definition: str = ""


class WriteFinder:
    """A finder reads statements one after the other, and follows their USE, SET time_zone and PREPARE.

    Args:
        schema: the default schema.
        zone: the time zone at the first statement.
        mode: the way in which the server reads the SQL.
        computed: the zone that an expression is taken to set.

    Attributes:
        named: the default schema and the SQL of each statement that is prepared by name.
    """

    def __init__(self, schema: str, zone: str, mode: LexerMode, computed: str = COMPUTED_ZONE) -> None:
        self._schema, self._zone, self._mode, self._computed = schema, zone, mode, computed
        self._nesting = 0
        self.named: dict[str, tuple[str, str]] = {}

    def writes(self, tokens: Sequence[Token]) -> Iterator[Write]:
        """Yield the writes of any number of statements, or of the body of a stored program."""
        for part in _split(tokens, ";"):
            zone, words = self._zone, _words(part)
            yield from self._of_statement(part, words)
            if ("SET", "STATEMENT") in pairwise(words):
                self._zone = zone

    def writes_of_client(self, statement: Sequence[Token]) -> Iterator[Write]:
        """Yield the writes of one statement; a routine, trigger or view that it defines does not run yet."""
        if not (kind := _defined_program(statement)):
            yield from self.writes(statement)
        elif kind == "EVENT" and statement[0].word == "CREATE":
            yield from self._of_event(statement)

    def _of_event(self, tokens: Sequence[Token]) -> Iterator[Write]:
        """Yield the writes of the event that a statement creates, which keeps the present zone."""
        head, words = _split(tokens, "ON")[0], _words(tokens)
        schema = head[-3].value if words[len(head) - 2] == "." else self._schema
        if "DO" in words and "DISABLE" not in words[: words.index("DO")]:
            finder = WriteFinder(schema, self._zone, self._mode, computed=self._zone)
            yield from finder.writes(tokens[words.index("DO") + 1 :])

    def _of_statement(self, tokens: Sequence[Token], words: list[str]) -> Iterator[Write]:
        if words[0] == "USE":
            self._schema = tokens[-1].value
        has_verb = in_set = False
        for at, token in enumerate(tokens[:-1]):
            before, word, after = words[at - 1], words[at], words[at + 1]
            if word in _WRITES_NOTHING or words[0] == "DESC":
                return
            if not has_verb and (found := self._of_verb(tokens, words, at, in_set=in_set)) is not None:
                has_verb, in_set = True, False
                yield from found
            elif word == "SET":
                in_set |= not has_verb and before != "CHARACTER"
            elif in_set and caseless(token.name) == "TIME_ZONE" and after in ("=", ":="):
                scope = tokens[at - 2].word if before == "." else before
                if scope in ("SET", "STATEMENT", "SESSION", "LOCAL", "@@", ","):
                    self._zone = self._zone_of(tokens[at + 2 :])
            elif after == "(" and _is_name(token):
                yield self._write(Verb.FUNCTION, tokens[at - 2 if before == "." else at : at + 1])

    def _of_verb(
        self, tokens: Sequence[Token], words: list[str], at: int, *, in_set: bool
    ) -> list[Write] | None:
        """Return the writes of the statement that begins with a token, or None if none begins there."""
        match words[at]:
            case "INSERT" | "REPLACE" if words[at + 1] != "(":
                return self._inserts(_unmodified(tokens[at + 1 :]), replaces=words[at] == "REPLACE")
            case "LOAD" if "TABLE" in words:
                table = words.index("TABLE")
                return self._inserts(tokens[table + 1 :], replaces="REPLACE" in words[at:table])
            case "UPDATE" if words[at - 1] != "FOR" or in_set:
                return self._updates(_unmodified(tokens[at + 1 :]))
            case "DELETE":
                return self._deletes(_unmodified(tokens[at + 1 :]))
            case "CALL":
                return [self._write(Verb.PROCEDURE, tokens[at + 1 :])]
            case "CREATE":
                return self._creates(tokens[at:], words[at:])
            case "PREPARE" if words[at + 2] == "FROM" and words[at - 1] not in ("SELECT", ","):
                self.named[loose(tokens[at + 1].value)] = self._schema, _literal(tokens[at + 3 :])
            case "PREPARE" if words[at - 1] == "DEALLOCATE":
                self.named.pop(loose(tokens[at + 1].value), None)
            case "EXECUTE" if words[at + 1] == "IMMEDIATE":
                return self._executes(self._schema, _literal(tokens[at + 2 :]))
            case "EXECUTE" if prepared := self.named.get(loose(tokens[at + 1].value)):
                return self._executes(*prepared)
        return None

    def _write(self, verb: Verb, name: Sequence[Token], columns: tuple[str, ...] | None = None) -> Write:
        return Write(verb, _name_at(name, self._schema), self._zone, columns)

    def _inserts(self, tokens: Sequence[Token], *, replaces: bool) -> list[Write]:
        found = [self._write(Verb.INSERT, tokens)]
        if replaces:
            found.append(self._write(Verb.DELETE, tokens))
        for at, pair in enumerate(pairwise(_words(tokens))):
            if pair == ("KEY", "UPDATE"):
                columns = tuple(column for _, column in _assigned(tokens[at + 2 :]))
                found.append(self._write(Verb.UPDATE, tokens, columns))
        return found

    def _updates(self, tokens: Sequence[Token]) -> list[Write]:
        tables, *rest = _split(tokens, "SET")
        assigned, found = _assigned(rest[0]) if rest else [], []
        for alias, name in _joined_tables(tables, self._schema):
            columns = tuple(column for table, column in assigned if table in ("", alias))
            if columns or not assigned:
                found.append(Write(Verb.UPDATE, name, self._zone, columns or None))
        return found + self._portions(tokens)

    def _deletes(self, tokens: Sequence[Token]) -> list[Write]:
        targets, tables, *_ = *_split(tokens, "FROM"), ()
        if [each.word for each in targets] == ["HISTORY"]:
            targets = ()
        if not targets:
            targets = _split(tables, "USING")[0]
            tables = tables[len(targets) + 1 :]
        aliases = dict(_joined_tables(tables, self._schema))
        names = [aliases.get(folded(name.name), name) for _, name in _joined_tables(targets, self._schema)]
        return [Write(Verb.DELETE, name, self._zone) for name in names] + self._portions(targets)

    def _portions(self, tokens: Sequence[Token]) -> list[Write]:
        """Return the insert by which FOR PORTION OF keeps the rest of a period."""
        return [self._write(Verb.INSERT, tokens)] if "PORTION" in _words(tokens[:5]) else []

    def _creates(self, tokens: Sequence[Token], words: list[str]) -> list[Write]:
        if "TABLE" not in words[:4] or words[1] == "TEMPORARY" or "(" not in words or "SELECT" not in words:
            return []
        start = words.index("(")
        name = _name_at(tokens[start - (3 if words[start - 2] == "." else 1) : start], self._schema)
        listed = _split(tokens[start + 1 :], ")")[0]
        text = " ".join(each.word or f"`{each.value}`" for each in listed if each.name)
        return [Write(Verb.INSERT, name, self._zone, definition=text)] if " AS (" in text else []

    def _executes(self, schema: str, sql: str) -> list[Write]:
        if self._nesting >= _MAX_NESTING:
            return []
        outer, self._schema, self._nesting = (self._schema, self._nesting), schema, self._nesting + 1
        found = list(self.writes_of_client(tokenize(sql, self._mode).tokens))
        self._schema, self._nesting = outer
        return found

    def _zone_of(self, tokens: Sequence[Token]) -> str:
        match _split(_split(tokens, ",")[0], "FOR")[0]:
            case [Token(word="DEFAULT")] | [_, Token(word="GLOBAL"), _, Token(word="TIME_ZONE")]:
                return GLOBAL_ZONE
            case [Token(kind=TokenKind.STRING) | Token(word="SYSTEM" | "UTC") as name]:
                return name.value[:64]
        return self._computed


def _defined_program(tokens: Sequence[Token]) -> str:
    """Return the kind of stored program or view that a statement defines, such as EVENT; otherwise ""."""
    words = _words(tokens[:24])
    kinds = ("TABLE", "INDEX", "PROCEDURE", "FUNCTION", "TRIGGER", "EVENT", "PACKAGE", "VIEW")
    kind = next((word for word in words if word in kinds), "")
    return kind if words[0] in ("CREATE", "ALTER") and kind not in kinds[:2] else ""


def _name_at(tokens: Sequence[Token], schema: str) -> TableName:
    """Return the name with which some tokens begin."""
    if len(tokens) > 2 and tokens[1].word == "." and _is_name(tokens[2]):
        return TableName(tokens[0].value, tokens[2].value)
    return TableName(schema, tokens[0].value if tokens else "")


def _joined_tables(tokens: Sequence[Token], schema: str) -> Iterator[tuple[str, TableName]]:
    """Yield the tables of a FROM clause with their aliases in lower case, but not those of its subqueries."""
    words, at, is_table = _words(tokens), 0, True
    while at < len(tokens) and (words[at] not in _AFTER_TABLES or words[at - 1] == "FOR"):
        if words[at] == "(":
            if not is_table or words[at + 1] in _QUERIES:
                at, is_table = _closing(words, at), False
        elif is_table:
            name, end = _name_at(tokens[at : at + 3], schema), at + (3 if words[at + 1] == "." else 1)
            end = _closing(words, end + 1) + 1 if words[end] == "PARTITION" else end
            end += words[end] == "AS"
            # A keyword that is taken for an alias does no harm.
            for alias in (name.name, *(each.value for each in tokens[end : end + 1])):
                yield folded(alias), name
            is_table = False
        else:
            is_table = words[at] in (",", "JOIN", "STRAIGHT_JOIN") and words[at - 1] != "FOR"
        at += 1


def tables_of_view(query: Sequence[Token], schema: str) -> list[TableName]:
    """Return the tables that a write to a view with this query may change."""
    return [name for tables in _split(query, "FROM")[1:2] for _, name in _joined_tables(tables, schema)]


def list_items(tokens: Sequence[Token]) -> list[Sequence[Token]]:
    """Return the items of a list whose commas are outside parentheses."""
    return [item for item in _split(tokens, ",") if item]


def _assigned(tokens: Sequence[Token]) -> list[tuple[str, str]]:
    """Return the table, or "", and the column of each assignment, in lower case."""
    targets = (_split(_split(item[:6], "=")[0], ":=")[0] for item in list_items(_split(tokens, "ORDER")[0]))
    return [
        (folded(each[-3].value) if len(each) > 2 else "", folded(each[-1].value)) for each in targets if each
    ]


def _split(tokens: Sequence[Token], word: str) -> list[Sequence[Token]]:
    """Split tokens at a word or symbol outside parentheses."""
    depth, ends = 0, [-1]
    for at, each in enumerate(_words(tokens)):
        if each == word and not depth:
            ends.append(at)
        depth += (each == "(") - (each == ")")
    return [tokens[start + 1 : end] for start, end in pairwise((*ends, len(tokens)))]


def _closing(words: Sequence[str], start: int) -> int:
    depth = 0
    for at in range(start, len(words)):
        depth += (words[at] == "(") - (words[at] == ")")
        if not depth:
            return at
    return start


def _words(tokens: Sequence[Token]) -> list[str]:
    """Return each token's keyword or symbol, and some "" so that no look ahead passes the end."""
    words = ["", *(token.word for token in tokens), "", "", "", ""]
    return ["" if before in (".", "@") else word for before, word in pairwise(words)]


def _unmodified(tokens: Sequence[Token]) -> Sequence[Token]:
    return tokens[next((at for at, each in enumerate(tokens) if each.word not in _MODIFIERS), 0) :]


def _is_name(token: Token) -> bool:
    return token.kind in (TokenKind.WORD, TokenKind.QUOTED)


def _literal(tokens: Sequence[Token]) -> str:
    """Return the SQL of a PREPARE or EXECUTE IMMEDIATE, or "" if an expression builds it."""
    match tokens:
        case [Token(word="CONVERT"), _, Token(word="X"), Token(kind=TokenKind.STRING, value=digits), *_]:
            # The proxy has replaced an expression with its value.
            try:
                return bytes.fromhex(digits).decode(errors="replace")
            except ValueError:
                return ""
        case [Token(kind=TokenKind.STRING, value=text), *_]:
            return text
    return ""
