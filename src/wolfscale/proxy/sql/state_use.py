"""This module reads from SQL which pieces of a session's state it may set, and which it may need (pure).

It serves the bodies of stored programs and the statements of clients alike. A piece too many costs a client a
needless error after a crash, while one too few would let it go on with a wrong value. So SQL that is built
while a program runs may set and need anything, and each word may be the name of a table or a routine.
"""

from collections import ChainMap
from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum, auto
from itertools import pairwise
from typing import NamedTuple

import msgspec

from wolfscale.mysql.cursor import NAME_KINDS, Cursor, between_semicolons
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize
from wolfscale.mysql.names import folded
from wolfscale.proxy.sql.set_statement import Scope, parse_assignments
from wolfscale.proxy.sql.table_references import keywords
from wolfscale.proxy.sql.variable_names import variable_names


class State(StrEnum):
    """MariaDB keeps these kinds of state for a session."""

    VARIABLE = auto()
    SETTING = auto()
    """A session variable, or the role."""
    TEMPORARY_TABLE = auto()
    NAMED_LOCK = auto()
    INSERT_ID = auto()
    SEQUENCE = auto()
    """The value that a sequence has last given to the session."""
    PACKAGE = auto()
    ROW_COUNT = auto()
    FOUND_ROWS = auto()


class Piece(NamedTuple):
    """A piece of state without a name stands for all of its kind."""

    kind: State
    name: str = ""
    schema: str = ""


class Name(NamedTuple):
    """SQL may run what has this name: a routine, a view, or a table with the triggers of an event.

    An empty name stands for all functions and triggers of the schema.
    """

    schema: str
    name: str
    event: str = ""


class Insert(NamedTuple):
    """An INSERT of these columns sets LAST_INSERT_ID() if the table's AUTO_INCREMENT column is not one."""

    table: Name
    columns: frozenset[str]


class StateUse(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """This record says what some SQL does with the session's state.

    Attributes:
        sets: the pieces that it may change.
        needs: the pieces whose earlier values it may read.
        names: what it may run, which may do more.
        inserts: it needs the earlier LAST_INSERT_ID() too, unless each of these generates an id.
        numbered: for the INSERT of a table, the AUTO_INCREMENT column, unless a trigger may assign it.
        builds_sql: a stored program executes the value of an expression.
        spells_kill: a stored program has the text of a KILL or SHUTDOWN. With `builds_sql`, it may run that.
    """

    sets: frozenset[Piece] = frozenset()
    needs: frozenset[Piece] = frozenset()
    names: frozenset[Name] = frozenset()
    inserts: frozenset[Insert] = frozenset()
    numbered: str = ""
    builds_sql: bool = False
    spells_kill: bool = False

    def __or__(self, other: StateUse) -> StateUse:
        return StateUse(
            sets=self.sets | other.sets,
            needs=self.needs | other.needs,
            names=self.names | other.names,
            inserts=self.inserts | other.inserts,
            numbered=self.numbered or other.numbered,
            builds_sql=self.builds_sql or other.builds_sql,
            spells_kill=self.spells_kill or other.spells_kill,
        )


NAMED_LOCK, INSERT_ID = Piece(State.NAMED_LOCK), Piece(State.INSERT_ID)
SEQUENCES = Piece(State.SEQUENCE)
ROW_COUNT, FOUND_ROWS = Piece(State.ROW_COUNT), Piece(State.FOUND_ROWS)
COUNTS = frozenset({ROW_COUNT, FOUND_ROWS})
NOTHING = StateUse()
ANYTHING = StateUse(
    sets=frozenset(map(Piece, State)) - COUNTS - {Piece(State.PACKAGE), INSERT_ID},
    needs=frozenset(map(Piece, State)) - COUNTS,
)

_EVENTS = {
    "INSERT": ("INSERT",),
    "REPLACE": ("INSERT", "DELETE"),
    "LOAD": ("INSERT",),
    "UPDATE": ("UPDATE",),
    "DELETE": ("DELETE",),
}
_VERBS = frozenset(
    {
        *_EVENTS,
        *("SET", "SELECT", "CALL", "CREATE", "ALTER", "DROP", "SIGNAL", "RESIGNAL", "PREPARE", "EXECUTE"),
        *("GET", "FETCH", "RETURN"),
    }
)
_BRANCHES = frozenset({"IF", "CASE", "WHEN", "WHILE", "LOOP", "REPEAT", "FOR", "HANDLER"})
_BRANCH_ENDS = frozenset({"END", "ELSE", "ELSEIF", "ELSIF", "WHEN", "EXCEPTION"})
_AGGREGATES = frozenset({"COUNT", "SUM", "MIN", "MAX", "AVG", "GROUP_CONCAT"})
_MAY_FIND_NO_ROW = frozenset({"GROUP", "HAVING", "LIMIT", "OFFSET", "OVER", "UNION", "EXCEPT", "INTERSECT"})
_BEFORE_TABLE = frozenset({"INSERT", "REPLACE", "INTO", "LOW_PRIORITY", "HIGH_PRIORITY", "IGNORE"})


def state_use(tokens: Sequence[Token], schema: str, mode: LexerMode, own: Iterable[str] = ()) -> StateUse:
    """Return what some statements do by themselves.

    Args:
        tokens: the tokens of a statement, or of a stored program's body.
        schema: the default schema.
        mode: the lexer mode, for SQL in literals.
        own: the names of the program's parameters, in upper case.
    """
    reader = _Reader(schema, mode, set(own))
    # A handler may go on after an assignment has failed.
    is_certain = not any(token.word == "CONTINUE" for token in tokens)
    for part in between_semicolons(tokens):
        reader.read(part, is_certain=is_certain)
    return StateUse(
        sets=frozenset(reader.sets),
        needs=frozenset(reader.needs),
        names=frozenset(reader.names),
        inserts=frozenset(reader.inserts),
    )


def insert_of(tokens: Sequence[Token], schema: str) -> Insert | None:
    """Return the table and the columns of an INSERT or REPLACE with a list of columns and VALUES."""
    words = keywords(tokens)
    cursor = Cursor(
        tokens, next((number for number, word in enumerate(words) if word not in _BEFORE_TABLE), 0)
    )
    table = cursor.name(schema) if cursor.at else None
    if table is None or (listed := cursor.group()) is None or not cursor.sees("VALUES"):
        return None
    columns = frozenset(folded(token.value) for token in listed if token.kind in NAME_KINDS)
    return Insert(Name(*table, "INSERT"), columns)


class _Reader:
    """A reader takes the statements of one body in their order.

    A piece is not needed where an earlier statement has certainly replaced it: one that comes before the
    body's first branch, or one in the same branch.
    """

    def __init__(self, schema: str, mode: LexerMode, own: set[str]) -> None:
        self.sets: set[Piece] = set()
        self.needs: set[Piece] = set()
        self.names: set[Name] = set()
        self.inserts: set[Insert] = set()
        self._schema, self._mode, self._own = schema, mode, own
        self._replaced = ChainMap[Piece, Insert | None]()
        """From the first branch on, the first of two maps has what the present branch has replaced."""

    def read(self, part: Sequence[Token], *, is_certain: bool) -> None:
        """Read the tokens between two semicolons: labels and conditions, and then a statement."""
        words = keywords(part)
        start = _start_of_statement(part, words)
        before, statement = set(words[:start]), part[start:]
        if before & _BRANCHES and len(self._replaced.maps) == 1:
            self._replaced = self._replaced.new_child()
        if before & _BRANCH_ENDS and len(self._replaced.maps) > 1:
            self._replaced.clear()
        if "DECLARE" in before and "HANDLER" not in before:
            declared = part[words.index("DECLARE") + 1 :]
            self._own.update(item[0].name for item in Cursor(declared).items() if item)
        self._read_names(part, words)
        self._read_calls(part, words)
        self._read_variables(part[:start])
        replaced = self._read_statement(statement, words[start:]) if statement else {}
        if is_certain and not before & {"HANDLER", "CURSOR"}:
            self._replaced |= replaced

    def _need(self, piece: Piece) -> None:
        if piece not in self._replaced:
            self.needs.add(piece)
        elif (insert := self._replaced[piece]) is not None:
            self.inserts.add(insert)

    def _read_names(self, tokens: Sequence[Token], words: list[str]) -> None:
        # FOR UPDATE changes no row.
        verbs = {word for before, word in pairwise(["", *words]) if before != "FOR"}
        events = {"", *(event for verb in verbs for event in _EVENTS.get(verb, ()))}
        for number, token in enumerate(tokens):
            if token.kind in NAME_KINDS and (not number or words[number - 1] not in (".", "@", "@@")):
                for name in filter(
                    None, ((self._schema, token.value), Cursor(tokens, number).name(self._schema))
                ):
                    self.names.update(Name(*name, event) for event in events)

    def _read_calls(self, tokens: Sequence[Token], words: list[str]) -> None:
        names = [*(token.name for token in tokens), "", ""]
        is_diagnostics = "DIAGNOSTICS" in words
        for number in range(len(tokens)):
            before = names[number - 1]
            match names[number : number + 3]:
                case ["GET_LOCK", "(", _]:
                    self.sets.add(NAMED_LOCK)
                case ["LAST_INSERT_ID", "(", ")"]:
                    self._need(INSERT_ID)
                case ["LAST_INSERT_ID", "(", _]:
                    self.sets.add(INSERT_ID)
                case ["LAST_INSERT_ID" | "IDENTITY", *_] if "@@" in words[max(0, number - 3) : number]:
                    self._need(INSERT_ID)
                case ["ROW_COUNT", after, _] if after == "(" or is_diagnostics:
                    self._need(ROW_COUNT)
                case ["FOUND_ROWS", "(", _]:
                    self._need(FOUND_ROWS)
                case ["NEXTVAL", *_] | ["NEXT", "VALUE", "FOR"]:
                    self.sets.add(SEQUENCES)
                case ["LASTVAL", "(", _] | ["PREVIOUS", "VALUE", "FOR"]:
                    at = number + (2 if names[number] == "LASTVAL" else 3)
                    self._need(self._named(State.SEQUENCE, tokens, at))
                case ["CURRVAL", *_] if before == ".":
                    at = number - (4 if names[number - 3] == "." else 2)
                    self._need(self._named(State.SEQUENCE, tokens[at : number - 1], 0))
                case ["TEMPORARY", "TABLE" | "SEQUENCE", after] if before in ("CREATE", "REPLACE"):
                    at = number + (5 if after == "IF" else 2)
                    self.sets.add(self._named(State.TEMPORARY_TABLE, tokens, at))

    def _named(self, kind: State, tokens: Sequence[Token], start: int) -> Piece:
        found = Cursor(tokens, start).name(self._schema)
        return Piece(kind) if found is None else Piece(kind, found[1], found[0])

    def _read_variables(self, tokens: Sequence[Token], *, may_assign: bool = False) -> None:
        variables = _variables(tokens)
        for piece in variables:
            self._need(piece)
        if may_assign or any(token.word == ":=" for token in tokens):
            self.sets |= variables

    def _read_statement(self, tokens: Sequence[Token], words: list[str]) -> dict[Piece, Insert | None]:
        """Read a statement, and return the pieces that it replaces if it succeeds."""
        verb, replaced = words[0], dict[Piece, Insert | None]()
        if verb == "SET" and words[1:2] != ["STATEMENT"]:
            return dict.fromkeys(self._read_set(tokens))
        if verb == "SELECT":
            start, end = _into(words)
            targets = tokens[start:end]
            assigns = ":=" in words[:start] or ":=" in words[end:]
            for part in (tokens[:start], tokens[end:]):
                self._read_variables(part, may_assign=assigns)
            self.sets |= _variables(targets)
            replaced = dict.fromkeys(_variables(targets) if _finds_a_row(words) else ()) | {FOUND_ROWS: None}
        else:
            self._read_variables(
                tokens, may_assign=verb in ("CALL", "GET", "FETCH", "LOAD", "EXECUTE", "SET")
            )
        if verb in _EVENTS or verb == "SELECT":
            replaced[ROW_COUNT] = None
        if {"IGNORE", "DUPLICATE"}.isdisjoint(words) and (insert := insert_of(tokens, self._schema)):
            replaced[INSERT_ID] = insert
        if (verb, *words[2:3]) == ("PREPARE", "FROM") or words[:2] == ["EXECUTE", "IMMEDIATE"]:
            self._read_built(tokens[3 if verb == "PREPARE" else 2 :])
        return {piece: insert for piece, insert in replaced.items() if piece != Piece(State.VARIABLE)}

    def _read_set(self, tokens: Sequence[Token]) -> Iterator[Piece]:
        """Read a SET, and yield the user variables that it assigns."""
        items = parse_assignments(tokens[1:])
        if items is None:
            self._read_variables(tokens, may_assign=True)
            self.sets.add(Piece(State.SETTING))
        for item in items or ():
            self._read_variables(item.tokens)
            if item.scope is Scope.USER:
                is_named = item.name.isascii() and item.name != ""
                self.sets.add(piece := Piece(State.VARIABLE, item.name if is_named else ""))
                yield from (piece,) if is_named else ()
            elif item.scope in (Scope.ROLE, Scope.CHARACTER_SET, Scope.TRANSACTION) or (
                # NEW.column and the field of a ROW have a dot.
                item.scope is Scope.SESSION and item.name not in self._own and "." not in item.name
            ):
                self.sets.add(Piece(State.SETTING, item.name if item.scope is Scope.SESSION else "ROLE"))

    def _read_built(self, source: Sequence[Token]) -> None:
        """Read the SQL that an expression gives to PREPARE or EXECUTE IMMEDIATE."""
        use = ANYTHING
        if source and source[0].kind is TokenKind.STRING and (len(source) < 2 or source[1].word == "USING"):
            use = state_use(tokenize(source[0].value, self._mode).tokens, self._schema, self._mode)
        self.sets |= use.sets
        self.needs |= use.needs
        self.names |= use.names


def _start_of_statement(tokens: Sequence[Token], words: list[str]) -> int:
    """Return the index of the verb that follows labels and conditions; the length if there is none."""
    cursor = Cursor(tokens)
    for _ in cursor.outside():
        word = words[cursor.at]
        is_call = word in ("SET", "INSERT", "REPLACE") and cursor.word(1) == "("
        if word in _VERBS and not is_call and words[cursor.at - 1 : cursor.at] != ["CHARACTER"]:
            break
    return cursor.at


def _variables(tokens: Sequence[Token]) -> set[Piece]:
    names = variable_names(tokens)
    return {Piece(State.VARIABLE, name) for name in (("",) if names is None else names)}


def _into(words: list[str]) -> tuple[int, int]:
    """Return the start and the end of the targets of a SELECT ... INTO."""
    start = end = words.index("INTO") + 1 if "INTO" in words else len(words)
    while end < len(words) and words[end] not in ("FROM", "WHERE", "LIMIT", "FOR", "LOCK"):
        end += 1
    return start, end


def _finds_a_row(words: list[str]) -> bool:
    """Return whether a SELECT certainly has a row; without one, its INTO leaves the variables as they are."""
    if words.count("SELECT") > 1 or _MAY_FIND_NO_ROW.intersection(words):
        return False
    is_aggregate = any(word in _AGGREGATES and after == "(" for word, after in pairwise(words))
    return is_aggregate or {"FROM", "WHERE"}.isdisjoint(words)
