"""This module finds the tables that SQL writes and the routines that it calls, with their time zones (pure).

It takes each statement of a stored program to run. After a branch, it may do so in each zone that the program
sets from its first branch on.
"""

import re
from collections.abc import Iterator, Sequence
from enum import StrEnum, auto
from itertools import islice, pairwise

import msgspec

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.cursor import LENIENT_KINDS, NAME_KINDS, Cursor, between_semicolons
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize
from wolfscale.mysql.names import caseless, folded, loose
from wolfscale.mysql.zone_variables import spelling, zone_variables

GLOBAL_ZONE = ""
COMPUTED_ZONE = "?"
"""This name stands for a time zone that an expression sets."""

_MODIFIERS = frozenset({"LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE", "INTO"})
_AFTER_TABLES = frozenset({"SET", "WHERE", "ORDER", "LIMIT", "RETURNING"})
_WRITES_NOTHING = frozenset({"ALTER", "DROP", "GRANT", "REVOKE", "SHOW", "EXPLAIN", "DESCRIBE"})
_QUERIES = frozenset({"SELECT", "WITH", "VALUES"})
_BRANCHES = frozenset(
    {"THEN", "ELSE", "LOOP", "DO", "REPEAT", "UNTIL", "HANDLER", "PROCEDURE", "FUNCTION", "END"}
)
_BEFORE_COLUMN = frozenset({"ADD", "MODIFY", "CHANGE", "COLUMN", "IF", "NOT", "EXISTS"})
_begins_write = re.compile(r"\s*+(?:INSERT|REPLACE|UPDATE|DELETE|CALL)\s", re.IGNORECASE).match
_MAX_NESTING = 8
_MAX_ZONES = 8
_MAX_JOINED = 64
_MAX_ZONE_TOKENS = 8
"""A longer value for time_zone is an expression."""
_MAX_NESTED_RUNS = 64
"""Dynamic SQL that has dynamic SQL itself is followed this often in one statement."""
UNREAD_REASON = (
    f"dynamic SQL runs other dynamic SQL {_MAX_NESTED_RUNS} times or {_MAX_NESTING} levels deep, so its "
    "writes cannot be checked for their time zone. Divide the statement or the stored program"
)


class Verb(StrEnum):
    """A verb says what a statement does to the rows of a table, or that it calls a routine."""

    INSERT = auto()
    UPDATE = auto()
    DELETE = auto()
    PROCEDURE = auto()
    FUNCTION = auto()


class Occasion(StrEnum):
    """An occasion says why a write is looked at."""

    RUN = auto()
    COLUMNS = auto()
    """DDL gives the table generated columns or keys. The verb is INSERT for a new table, and else UPDATE."""
    EVENT = auto()
    """The name is that of an event which is going to run. With `GLOBAL_ZONE` it keeps its own zone."""
    UNREAD = auto()
    """Dynamic SQL is past a limit, so it may write anything in any zone. The name is empty."""


class Write(msgspec.Struct, frozen=True):
    """A write is one thing that a statement does to a table, a view or a routine, which need not exist.

    Attributes:
        zone: the name of the time zone in which it runs.
        columns: the columns that an update assigns, in lower case; None if they are not known.
        definition: the list of columns and keys, if the statement creates the table that it fills, or for
            `Occasion.COLUMNS`.
    """

    verb: Verb
    name: TableName
    zone: str
    columns: tuple[str, ...] | None = None
    definition: str = ""
    occasion: Occasion = Occasion.RUN


class WriteFinder:
    """A finder reads statements one after the other, and follows their USE, SET time_zone and PREPARE.

    Args:
        schema: the default schema.
        zone: the time zone at the first statement.
        mode: the way in which the server reads the SQL.

    Attributes:
        named: the default schema and the SQL of each statement that is prepared by name.
        zones: the zones that the session may have after the statements so far.
        has_set_zone: whether one of those statements has set a zone, if only for itself.
    """

    def __init__(self, schema: str, zone: str, mode: LexerMode) -> None:
        self._schema, self._zone, self._mode = schema, zone, mode
        self._nesting = 0
        self._kept: dict[str, str] = {}
        self._beginnings: list[str] = []
        self._followed: dict[tuple[str, str, str], str] = {}
        """For dynamic SQL with its schema and zone, this has the zone that it leaves."""
        self._is_dynamic = False
        """This says whether the statements have prepared or run dynamic SQL."""
        self._nested_runs: list[str] = []
        self.named: dict[str, tuple[str, str]] = {}
        self.zones = {zone}
        self.has_set_zone = False

    def writes_of_program(self, body: Sequence[Token]) -> list[Write]:
        """Return the writes of a stored program's body, which may keep its first zone in a variable."""
        self._kept = dict.fromkeys(zone_variables(body), self._zone)
        strings = (token.value for token in body if token.kind is TokenKind.STRING)
        self._beginnings = list(filter(_begins_write, strings))
        return self.writes(body)

    def writes(self, tokens: Sequence[Token]) -> list[Write]:
        """Return the writes of any number of statements."""
        parts = [(part, _words(part)) for part in between_semicolons(tokens)]
        first, after_branch = self.zones, set[str]()
        found = list(self._of_parts(parts, after_branch))
        if len(after_branch) > 1:
            # A loop or a handler can bring a later zone to an earlier statement.
            self.zones = first
            found = list(self._of_parts(parts, after_branch))
        return found

    def _of_parts(
        self, parts: Sequence[tuple[Sequence[Token], list[str]]], after_branch: set[str]
    ) -> Iterator[Write]:
        """Yield the writes of statements, and add to the zones in which a branch may begin or end."""
        has_branched, self._followed = False, {}
        if not self._nesting:
            self._nested_runs = []
        for part, words in parts:
            is_last_end = part is parts[-1][0] and words[0] == "END" and words[1] not in ("IF", "CASE")
            if not _BRANCHES.isdisjoint(words[is_last_end:]):
                has_branched = True
                after_branch |= self.zones
                self.zones = set(after_branch) if len(after_branch) <= _MAX_ZONES else {COMPUTED_ZONE}
            before, after = self.zones, set[str]()
            for zone in sorted(before):
                self._zone = zone
                yield from self._of_statement(part, words)
                after.add(self._zone)
            self.zones = before if ("SET", "STATEMENT") in pairwise(words) else after
            if has_branched:
                after_branch |= self.zones

    def writes_of_client(self, statement: Sequence[Token]) -> Iterator[Write]:
        """Yield the writes of one statement, or those of the stored program that it defines."""
        kind, words = _defined_program(statement), _words(statement)
        if not kind:
            yield from self.writes(statement)
            yield from self._of_columns(statement, words)
        elif kind != "VIEW":
            cursor = Cursor(statement, words.index(kind) + 1)
            cursor.skip(("BODY", "IF", "NOT", "EXISTS"))
            at, name = cursor.at, _name(cursor, self._schema)
            if kind == "EVENT":
                yield from self._of_event(name, statement[at:], words[at:])
            elif words[0] == "CREATE":
                yield from self._of_new_program(name, statement[at:], words[at:], kind)

    def _of_event(self, name: TableName, tokens: Sequence[Token], words: list[str]) -> Iterator[Write]:
        """Yield the writes of an event, which gets the present zone with its schedule."""
        head = words[: words.index("DO")] if "DO" in words else words
        for zone in self.zones if "DISABLE" not in head else ():
            if "DO" in words:
                yield from WriteFinder(name.schema, zone, self._mode).writes_of_program(
                    tokens[len(head) + 1 :]
                )
            elif "SCHEDULE" in head or "ENABLE" in head:
                new = zone if "SCHEDULE" in head else GLOBAL_ZONE
                yield Write(Verb.PROCEDURE, name, new, occasion=Occasion.EVENT)

    def _of_new_program(
        self, name: TableName, tokens: Sequence[Token], words: list[str], kind: str
    ) -> Iterator[Write]:
        """Yield the writes of a routine, a package or a trigger for a caller in the global zone."""
        finder = WriteFinder(name.schema, GLOBAL_ZONE, self._mode)
        if kind != "TRIGGER":
            yield from finder.writes_of_program(tokens[3 if words[1] == "." else 1 :])
        elif "ON" in words and "EACH" in words:
            on = words.index("ON")
            yield from finder.writes_of_program(tokens[words.index("EACH") + 2 :])
            table = _name(Cursor(tokens, on + 1), name.schema)
            verbs = [verb for verb in Verb if verb.name in words[:on]]
            yield from (Write(verb, table, zone) for verb in verbs for zone in finder.zones)

    def _of_columns(self, tokens: Sequence[Token], words: list[str]) -> Iterator[Write]:
        """Yield the generated columns and the keys that DDL defines."""
        head, verb, text = words[:6], Verb.UPDATE, ""
        if words[0] not in ("CREATE", "ALTER") or "TEMPORARY" in head[:4]:
            return
        if "TABLE" in head:
            at = head.index("TABLE") + 1
        elif "INDEX" in head and "ON" in words:
            at = words.index("ON") + 1
        else:
            return
        cursor = Cursor(tokens, at)
        cursor.skip(("IF", "NOT", "EXISTS"))
        name = _name(cursor, self._schema)
        if words[0] == "ALTER":
            text = " , ".join(_definition(_added(item)) for item in cursor.items() if item)
        elif "TABLE" not in head:
            text = f"{'UNIQUE' if 'UNIQUE' in head else 'KEY'} {_definition(cursor.rest())}"
        elif " AS (" in (listed := _definition(cursor.group() or ())):
            verb, text = Verb.INSERT, listed
        if " AS (" in text or not {"KEY", "INDEX", "UNIQUE"}.isdisjoint(text.split()):
            yield Write(verb, name, GLOBAL_ZONE, definition=text, occasion=Occasion.COLUMNS)

    def _of_statement(self, tokens: Sequence[Token], words: list[str]) -> Iterator[Write]:
        if words[0] == "USE":
            self._schema = tokens[-1].value
        has_verb = in_set = False
        table = words.index("TABLE") if "TABLE" in words else -1
        for at, token in enumerate(tokens[:-1]):
            before, word, after = words[at - 1], words[at], words[at + 1]
            if word in _WRITES_NOTHING or words[0] == "DESC":
                return
            if not has_verb and (found := self._of_verb(tokens, words, at, table, in_set=in_set)) is not None:
                has_verb, in_set = True, False
                yield from found
            elif word == "SET":
                in_set |= not has_verb and before != "CHARACTER"
            elif in_set and caseless(token.name) == "TIME_ZONE" and after in ("=", ":="):
                scope = tokens[at - 2].word if before == "." else before
                if scope in ("SET", "STATEMENT", "SESSION", "LOCAL", "@@", ","):
                    self._zone, self.has_set_zone = (
                        self._zone_of(tokens[at + 2 : at + 2 + _MAX_ZONE_TOKENS]),
                        True,
                    )
            elif after == "(" and token.kind in NAME_KINDS:
                yield self._write(Verb.FUNCTION, tokens[at - 2 if before == "." else at : at + 1])

    def _of_verb(
        self, tokens: Sequence[Token], words: list[str], at: int, table: int, *, in_set: bool
    ) -> list[Write] | None:
        """Return the writes of the statement that begins with a token, or None if none begins there.

        `table` is the index of the first TABLE, or -1.
        """
        match words[at]:
            case "INSERT" | "REPLACE" if words[at + 1] != "(":
                return self._inserts(_unmodified(tokens[at + 1 :]), replaces=words[at] == "REPLACE")
            case "LOAD" if table >= 0:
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
                self.named[loose(tokens[at + 1].value)] = self._schema, _literal(tokens[at + 3 : at + 7])
                self._is_dynamic = True
            case "PREPARE" if words[at - 1] == "DEALLOCATE":
                self.named.pop(loose(tokens[at + 1].value), None)
                self._is_dynamic = True
            case "EXECUTE":
                self._is_dynamic = True  # even an unknown name may be prepared before the next run
                if words[at + 1] == "IMMEDIATE":
                    return self._executes(self._schema, _literal(tokens[at + 2 :]))
                if prepared := self.named.get(loose(tokens[at + 1].value)):
                    return self._executes(*prepared)
        return None

    def _write(self, verb: Verb, name: Sequence[Token], columns: tuple[str, ...] | None = None) -> Write:
        return Write(verb, _name(Cursor(name), self._schema), self._zone, columns)

    def _inserts(self, tokens: Sequence[Token], *, replaces: bool) -> list[Write]:
        found = [self._write(Verb.INSERT, tokens)]
        if replaces:
            found.append(self._write(Verb.DELETE, tokens))
        cursor = Cursor(tokens)
        while cursor.seek("KEY") and cursor.accept("KEY"):
            if cursor.accept("UPDATE") and tokens[cursor.at - 3].word not in (".", "@"):
                columns = tuple(column for _, column in _assigned(cursor.rest()))
                return [*found, self._write(Verb.UPDATE, tokens, columns)]
        return found

    def _updates(self, tokens: Sequence[Token]) -> list[Write]:
        tables, *rest = _split(tokens, "SET")
        assigned, found = _assigned(rest[0]) if rest else [], []
        # A column without a table may belong to any, and MariaDB joins at most 61.
        for alias, name in islice(_joined_tables(tables, self._schema), 2 * _MAX_JOINED):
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
        name = _name(Cursor(tokens[:start], start - (3 if words[start - 2] == "." else 1)), self._schema)
        text = _definition(Cursor(tokens, start).group() or ())
        return [Write(Verb.INSERT, name, self._zone, definition=text)] if " AS (" in text else []

    def _executes(self, schema: str, sql: str) -> list[Write]:
        key = schema, self._zone, sql
        if key in self._followed:
            self._zone = self._followed[key]
            return []  # its writes have been found
        if self._nesting >= _MAX_NESTING or len(self._nested_runs) >= _MAX_NESTED_RUNS:
            self.has_set_zone = True
            return [Write(Verb.UPDATE, TableName("", ""), COMPUTED_ZONE, occasion=Occasion.UNREAD)]
        # What a program builds may begin with any of its strings, and go on to assign any column.
        texts = [sql] if sql else self._beginnings
        found, is_repeatable = list[Write](), True
        for text in texts:
            finder = WriteFinder(schema, self._zone, self._mode)
            finder.named, finder._nesting, finder._kept = self.named, self._nesting + 1, self._kept
            finder._nested_runs = self._nested_runs
            found += finder.writes_of_client(tokenize(text, self._mode).tokens)
            if finder._is_dynamic:
                self._nested_runs.append(text)
                is_repeatable = False
            self._zone = next(iter(finder.zones)) if len(finder.zones) == 1 else COMPUTED_ZONE
            self.has_set_zone |= finder.has_set_zone
        if is_repeatable:
            self._followed[key] = self._zone
        return found if sql else [msgspec.structs.replace(write, columns=None) for write in found]

    def _zone_of(self, tokens: Sequence[Token]) -> str:
        match _split(_split(tokens, ",")[0], "FOR")[0]:
            case [Token(word="DEFAULT")] | [_, Token(word="GLOBAL"), _, Token(word="TIME_ZONE")]:
                return GLOBAL_ZONE
            case [Token(kind=TokenKind.STRING) | Token(word="SYSTEM" | "UTC") as name]:
                return name.value[:64]
            case value:
                return self._kept.get(spelling(value), COMPUTED_ZONE)


def _definition(tokens: Sequence[Token]) -> str:
    """Return a list of columns and keys without its values."""
    return " ".join(each.word or f"`{each.value}`" for each in tokens if each.name)


def _added(change: Sequence[Token]) -> Sequence[Token]:
    """Return the columns or the key that one change of an ALTER TABLE defines."""
    words = _words(change)
    start = end = {"WAIT": 2, "NOWAIT": 1}.get(words[0], 0)
    while words[end] in _BEFORE_COLUMN:
        end += 1
    if words[end] == "(":
        return change[end + 1 : -1]
    return change[end + (words[start] == "CHANGE") :] if end > start else ()


def _defined_program(tokens: Sequence[Token]) -> str:
    """Return the kind of stored program or view that a statement defines, such as EVENT; otherwise ""."""
    words = _words(tokens[:24])
    kinds = ("TABLE", "INDEX", "PROCEDURE", "FUNCTION", "TRIGGER", "EVENT", "PACKAGE", "VIEW")
    kind = next((word for word in words if word in kinds), "")
    return kind if words[0] in ("CREATE", "ALTER") and kind not in kinds[:2] else ""


def _name(cursor: Cursor, schema: str) -> TableName:
    """Pass a name and return it, or return the next symbol, which names no table."""
    return TableName(*cursor.name(schema, LENIENT_KINDS) or (schema, cursor.word()))


def _joined_tables(tokens: Sequence[Token], schema: str) -> Iterator[tuple[str, TableName]]:
    """Yield the tables of a FROM clause with their aliases in lower case, but not those of its subqueries."""
    words, cursor, is_table = _words(tokens), Cursor(tokens), True
    while not cursor.is_at_end:
        before, word = words[cursor.at - 1], words[cursor.at]
        if word in _AFTER_TABLES and before != "FOR":
            break
        if word == "(" and not (is_table and cursor.word(1) not in _QUERIES):
            cursor.group()
            is_table = False
        elif is_table and word != "(":
            name, is_table = _name(cursor, schema), False
            if cursor.accept("PARTITION"):
                cursor.group()
            cursor.accept("AS")
            # A keyword that is taken for an alias does no harm.
            for alias in (name.name, *(each.value for each in tokens[cursor.at : cursor.at + 1])):
                yield folded(alias), name
        else:
            is_table = word == "(" or (word in (",", "JOIN", "STRAIGHT_JOIN") and before != "FOR")
            cursor.at += 1


def tables_of_view(query: Sequence[Token], schema: str) -> list[TableName]:
    """Return the tables that a write to a view with this query may change."""
    return [name for tables in _split(query, "FROM")[1:2] for _, name in _joined_tables(tables, schema)]


def _assigned(tokens: Sequence[Token]) -> list[tuple[str, str]]:
    """Return the table, or "", and the column of each assignment, in lower case."""
    targets = (Cursor(item[:6]).until("=", ":=") for item in Cursor(_split(tokens, "ORDER")[0]).items())
    return [
        (folded(each[-3].value) if len(each) > 2 else "", folded(each[-1].value)) for each in targets if each
    ]


def _split(tokens: Sequence[Token], word: str) -> list[Sequence[Token]]:
    """Split tokens at a word or symbol outside parentheses."""
    cursor = Cursor(tokens)
    found = (cursor.at for token in cursor.outside() if token.word == word)
    ends = [at for at in found if not at or tokens[at - 1].word not in (".", "@")]
    return [tokens[start + 1 : end] for start, end in pairwise((-1, *ends, len(tokens)))]


def _words(tokens: Sequence[Token]) -> list[str]:
    """Return each token's keyword or symbol, and some "" so that no look ahead passes the end."""
    words = ["", *(token.word for token in tokens), "", "", "", ""]
    return ["" if before in (".", "@") else word for before, word in pairwise(words)]


def _unmodified(tokens: Sequence[Token]) -> Sequence[Token]:
    return tokens[next((at for at, each in enumerate(tokens) if each.word not in _MODIFIERS), 0) :]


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
