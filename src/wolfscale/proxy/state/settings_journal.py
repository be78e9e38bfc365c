"""The journal of a session's settings, which is repeated on a new back-end connection.

Entries are commands (COM_INIT_DB, or COM_QUERY with a SET) in the order in which they were given. Each
connection remembers the number of the last entry that it knows. Temporary tables and locks are no entries:
they live on the leader's connection only, and die with it. User variables live there too, and a new leader's
connection is told the values that are known.
"""

import functools
import operator
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

import msgspec

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.rules.statement import Effect
from wolfscale.proxy.sql.lexer import Token, TokenKind, Tokens, starts_with, words_of
from wolfscale.proxy.sql.set_statement import NAMES_VARIABLES, Assignment, Scope, role_command
from wolfscale.proxy.sql.splitting import split_statements
from wolfscale.proxy.state.user_variable_values import KEPT_BYTES
from wolfscale.proxy.state.user_variables import UserVariables

MAX_ENTRIES = 500
_SCHEMA = "SCHEMA"
_ROLE = "ROLE"

LEADER_ONLY_VARIABLES = frozenset({"TX_READ_ONLY", "TRANSACTION_READ_ONLY", "COMPLETION_TYPE"})
"""The local connection is read-only, always; a session that says otherwise means the leader's."""
ONE_SHOT_VARIABLES = frozenset({"INSERT_ID", "LAST_INSERT_ID", "IDENTITY"})
"""They are about the session's next or last insert, so only the leader's connection of now has them."""

_ON_LEADER_NAMES = (
    (Effect.TEMPORARY_TABLES, "temporary tables"),
    (Effect.TABLE_LOCKS, "table locks"),
    (Effect.USER_LOCKS, "named locks"),
    (Effect.NAMED_STATEMENTS, "statements prepared in SQL"),
    (Effect.HANDLERS, "open handlers"),
)
_ON_LEADER = int(functools.reduce(operator.or_, (effect for effect, _ in _ON_LEADER_NAMES)))
_UNKNOWN = ""
"""Stands for what a text names that is not read in full: nothing gives it back."""
_Name = tuple[str, str]
_CREATIONS = (("CREATE", "TEMPORARY", "TABLE"), ("CREATE", "OR", "REPLACE", "TEMPORARY", "TABLE"))


class TemporaryTables:
    """The names of one session's temporary tables.

    What is not plain counts as one more table, which nothing drops.
    """

    def __init__(self) -> None:
        self._names: set[_Name] = set()
        self._has_others = False

    @property
    def may_exist(self) -> bool:
        """Whether there may be any."""
        return self._has_others or bool(self._names)

    def note(self, text: Tokens, schema: str, *, creates: bool, done: bool, warned: bool) -> None:
        """The server has answered a text.

        Args:
            text: it.
            schema: the session's default one.
            creates: it makes a temporary table.
            done: there was no error.
            warned: there were warnings, as where there was nothing to drop.
        """
        tokens = text.tokens
        plain = text.complete and not text.executable_comment
        plain = plain and not any(token.word == ";" for token in tokens[:-1])
        if creates:
            creation = next((words for words in _CREATIONS if starts_with(tokens, words)), ())
            name = next(_names(tokens, len(creation), schema), None)
            if name is None or not plain or not creation:
                self._has_others = True
            elif done:
                self._names.add(name)
        elif "RENAME" in words_of(tokens):
            self._has_others = True
        elif plain and done and not warned and starts_with(tokens, ("DROP", "TEMPORARY", "TABLE")):
            self._names -= set(_names(tokens, 3, schema))


def _names(tokens: Sequence[Token], place: int, schema: str) -> Iterator[_Name]:
    """The tables in a list that begins at a place, as far as it is one."""
    for condition in (("IF", "NOT", "EXISTS"), ("IF", "EXISTS")):
        if starts_with(tokens[place:], condition):
            place += len(condition)
    while True:
        match tokens[place : place + 4]:
            case [first, Token(word="."), second, *_] if _is_name(first) and _is_name(second):
                yield first.value, second.value
                place += 3
            case [first, *_] if _is_name(first):
                yield schema, first.value
                place += 1
            case _:
                return
        if place >= len(tokens) or tokens[place].word != ",":
            return
        place += 1


def _is_name(token: Token) -> bool:
    return token.kind in (TokenKind.WORD, TokenKind.QUOTED)


class NamedObjects:
    """The names of one session's."""

    def __init__(self) -> None:
        self._statements: set[str] = set()
        self._handlers: set[str] = set()

    @property
    def effects(self) -> Effect:
        """What there may be."""
        statements = Effect.NAMED_STATEMENTS if self._statements else Effect.NONE
        return statements | (Effect.HANDLERS if self._handlers else Effect.NONE)

    def note(self, text: Tokens, *, done: bool) -> None:
        """The server has answered a text that has to do with them.

        Args:
            text: it.
            done: there was no error.
        """
        if not text.tokens or not text.complete or text.executable_comment:
            self._note_unknown()
            return
        for part in split_statements(text.tokens):
            self._note_one(part, done=done)

    def _note_one(self, tokens: Sequence[Token], *, done: bool) -> None:
        match [token.word for token in tokens[:2]], tokens[1:]:
            case ["PREPARE", _], [name, *_]:
                self._statements.add(_name(name))
            case ["DEALLOCATE" | "DROP", "PREPARE"], [_, name, *_] if done:
                self._statements.discard(_name(name))
            case ["HANDLER", _], _:
                self._note_handler(tokens, done=done)
            case ["EXECUTE", "IMMEDIATE"] | ["SET", "STATEMENT"], _:
                self._note_unknown()

    def _note_unknown(self) -> None:
        self._statements.add(_UNKNOWN)
        self._handlers.add(_UNKNOWN)

    def _note_handler(self, tokens: Sequence[Token], *, done: bool) -> None:
        last = tokens[-1]
        if last.word == "CLOSE":
            if done:
                self._handlers.discard(_name(tokens[-2]))
        elif any(token.word == "OPEN" for token in tokens[2:]):
            self._handlers.add(_name(tokens[-2] if last.word == "OPEN" else last))


def _name(token: Token) -> str:
    return token.value.lower()


class Entry(msgspec.Struct, frozen=True):
    """One command to repeat on a new connection.

    Attributes:
        in_utf8: it must be sent in UTF-8, whatever the session's character set is.
    """

    number: int
    names: frozenset[str]
    payload: bytes
    leader_only: bool
    in_utf8: bool = False


@dataclass(slots=True)
class SettingsJournal:
    """The settings of a session as commands, in the order in which they were given.

    Attributes:
        effects: what lives on the leader's connection only.
        last_number: the newest entry's number.
        user_variables: what is known of them.
        temporary_tables: likewise.
        named_objects: its handlers, and the statements that it has prepared in SQL.
    """

    effects: Effect = Effect.NONE
    last_number: int = 0
    user_variables: UserVariables = field(default_factory=UserVariables)
    temporary_tables: TemporaryTables = field(default_factory=TemporaryTables)
    named_objects: NamedObjects = field(default_factory=NamedObjects)
    _entries: dict[frozenset[str], Entry] = field(default_factory=dict)
    _has_variables_from: int = 0

    def add_schema(self, schema: bytes) -> None:
        """The default schema is this now, in UTF-8; b"": there is none."""
        if not schema:
            self._entries.pop(frozenset({_SCHEMA}), None)
            return
        self._add(frozenset({_SCHEMA}), bytes((Command.INIT_DB,)) + schema, in_utf8=not schema.isascii())

    def add_role(self, role: bytes | None) -> None:
        """The session's role is this now, in UTF-8; None: it has none."""
        payload, known = role_command(role), self._entries.get(frozenset({_ROLE}))
        if role is None if known is None else payload == known.payload:
            return
        self._add(frozenset({_ROLE}), payload, in_utf8=not payload.isascii())

    @property
    def schema(self) -> bytes:
        """The default schema in UTF-8, if there is one."""
        entry = self._entries.get(frozenset({_SCHEMA}))
        return entry.payload[1:] if entry is not None else b""

    def add_settings(self, assignments: tuple[Assignment, ...], sql: bytes) -> None:
        """A SET of session variables to constants was executed."""
        names = names_of(assignments)
        if names & NAMES_VARIABLES:
            self.user_variables.on_character_set()
        if names:
            self._add(names, bytes((Command.QUERY,)) + sql, leader_only=is_leader_only(assignments))

    def note_user_variables(self, connection_knows: int) -> int:
        """The leader's connection has user variables, perhaps the session's first.

        Args:
            connection_knows: the number of the last entry that it knows.

        Returns:
            That number from now on.
        """
        if self._has_variables_from or not len(self.user_variables):
            return connection_knows
        # Whoever knows less is a new connection, which has to be told them.
        is_current = connection_knows == self.last_number
        self.last_number += 1
        self._has_variables_from = self.last_number
        return self.last_number if is_current else connection_knows

    def add_command(self, name: str, payload: bytes) -> None:
        """A command that is to be repeated, by a name under which a later one replaces it."""
        self._add(frozenset({name}), payload)

    def _add(
        self, names: frozenset[str], payload: bytes, *, leader_only: bool = False, in_utf8: bool = False
    ) -> None:
        for older in [key for key, entry in self._entries.items() if key <= names]:
            # What only the leader got does not replace what both know.
            if self._entries[older].leader_only or not leader_only:
                del self._entries[older]
        if len(self._entries) >= MAX_ENTRIES:
            raise ProxyError(
                Errno.USER_LIMIT_REACHED,
                "42000",
                f"More than {MAX_ENTRIES} combinations of variables are set in this session; reset it",
            )
        self.last_number += 1
        key = names | {"LEADER ONLY"} if leader_only else names
        self._entries[key] = Entry(self.last_number, names, payload, leader_only, in_utf8)

    def sets(self, name: str) -> bool:
        """Whether a variable has been set, by its name in upper case."""
        return bool(self._entries) and any(name in entry.names for entry in self._entries.values())

    def pending(self, known: int, *, leader: bool) -> list[bytes]:
        """The commands that a connection which knows the entries up to `known` lacks, in order."""
        commands = [
            entry.payload
            for entry in self._entries.values()
            if entry.number > known and (leader or not entry.leader_only) and not entry.in_utf8
        ]
        if leader and known < self._has_variables_from:
            # After the settings, which hold for them.
            query = bytes((Command.QUERY,))
            commands += [query + assignment for assignment in self.user_variables.assignments()]
        return commands

    def pending_in_utf8(self, known: int, *, leader: bool) -> list[bytes]:
        """Those that have to be sent in UTF-8, after the others."""
        commands = [
            entry.payload for entry in self._entries.values() if entry.in_utf8 and entry.number > known
        ]
        if leader and known < self._has_variables_from:
            query = bytes((Command.QUERY,))
            commands += [query + assignment for assignment in self.user_variables.assignments_in_utf8()]
        return commands

    def clear(self, *, was_reset: bool) -> None:
        """Nothing is set any more, but for the default schema and the role after COM_RESET_CONNECTION."""
        kept = (frozenset({_SCHEMA}), frozenset({_ROLE})) if was_reset else ()
        self._entries = {names: entry for names, entry in self._entries.items() if names in kept}
        self.user_variables = UserVariables()
        self.temporary_tables = TemporaryTables()
        self.named_objects = NamedObjects()
        self._has_variables_from = 0
        self.effects = Effect.NONE

    @property
    def lives_on_leader(self) -> bool:
        """Whether anything would be lost with the leader's connection."""
        return bool(int(self.effects) & _ON_LEADER) or not self.user_variables.is_complete

    def lost_with_leader(self) -> str:
        """What would be lost with the leader's connection, for people; "" when nothing would."""
        lost = [text for effect, text in _ON_LEADER_NAMES if self.effects & effect]
        if not self.user_variables.is_complete:
            bound = f" of more than {KEPT_BYTES >> 10} KiB" if self.user_variables.is_too_large else ""
            lost.append(f"user variables{bound}")
        return ", ".join(lost)


def names_of(assignments: tuple[Assignment, ...]) -> frozenset[str]:
    """The session variables that a SET touches and that outlast it."""
    names: set[str] = set()
    for assignment in assignments:
        if assignment.scope is Scope.CHARACTER_SET:
            names |= NAMES_VARIABLES
        elif assignment.scope is Scope.ROLE:
            names.add(_ROLE)
        elif assignment.scope is Scope.TRANSACTION:
            names.add(" ".join(assignment.name.split()[:2]))
        elif assignment.scope is Scope.SESSION and assignment.name not in ONE_SHOT_VARIABLES:
            names.add(assignment.name)
    return frozenset(names)


def belongs_to_leader(assignments: tuple[Assignment, ...]) -> bool:
    """Whether a SET is for the leader's connection, which may have to be opened for it."""
    about_inserts = any(assignment.name in ONE_SHOT_VARIABLES for assignment in assignments)
    return about_inserts or is_leader_only(assignments)


def is_leader_only(assignments: tuple[Assignment, ...]) -> bool:
    """Whether the local connection must not be told."""
    return any(
        (assignment.scope is Scope.SESSION and assignment.name in LEADER_ONLY_VARIABLES)
        or (assignment.scope is Scope.TRANSACTION and "READ" in assignment.name.split()[1:2])
        or (assignment.scope is Scope.TRANSACTION and ", READ" in assignment.name.replace(" ,", ","))
        for assignment in assignments
    )
