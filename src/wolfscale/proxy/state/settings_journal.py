"""The settings journal records a session's settings, and restores them on a new backend connection.

Its entries are commands (COM_INIT_DB, or COM_QUERY with a SET) in their original order. Each connection
remembers the number of the last entry that it has applied, and only the journal changes that number.

Temporary tables and locks have no entries: they exist only on the leader connection and are lost with it, so
this module only tracks whether there are any. User variables also live there, and their known values are
restored on a new leader connection.
"""

import functools
import operator
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

import msgspec

from wolfscale.mysql.constants import Command
from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import Token, Tokens, starts_with, words_of
from wolfscale.mysql.names import ascii_lower
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.rules.statement import Effect
from wolfscale.proxy.sql.set_statement import NAMES_VARIABLES, Assignment, Scope, role_command
from wolfscale.proxy.sql.splitting import split_statements
from wolfscale.proxy.state.hidden_state import HiddenState
from wolfscale.proxy.state.user_variable_values import KEPT_BYTES
from wolfscale.proxy.state.user_variables import UserVariables

MAX_ENTRIES = 500
_SCHEMA = frozenset({"SCHEMA"})
_ROLE = "ROLE"

LEADER_ONLY_VARIABLES = frozenset({"TX_READ_ONLY", "TRANSACTION_READ_ONLY", "COMPLETION_TYPE"})
"""These variables are set only on the leader connection, because the local connection is always read-only."""
ONE_SHOT_VARIABLES = frozenset({"INSERT_ID", "LAST_INSERT_ID", "IDENTITY"})
"""These variables refer to the next or last insert, so only the current leader connection has them."""

_ON_LEADER_NAMES = (
    (Effect.TEMPORARY_TABLES, "temporary tables"),
    (Effect.TABLE_LOCKS, "table locks"),
    (Effect.USER_LOCKS, "named locks"),
    (Effect.NAMED_STATEMENTS, "statements prepared in SQL"),
    (Effect.HANDLERS, "open handlers"),
)
_ON_LEADER = int(functools.reduce(operator.or_, (effect for effect, _ in _ON_LEADER_NAMES)))
UNREAD_VARIABLES = "user variables"
"""`lost_with_leader` has these words for variables that fit the cache, and that the proxy has yet to read."""
_UNKNOWN = ""
"""This name stands for objects from SQL that the proxy could not fully parse; nothing ever removes it."""
_Name = tuple[str, str]
_CREATIONS = (("CREATE", "TEMPORARY", "TABLE"), ("CREATE", "OR", "REPLACE", "TEMPORARY", "TABLE"))


class TemporaryTables:
    """The proxy tracks the names of a session's temporary tables, to know when none is left.

    A statement that cannot be parsed with certainty counts as one more table, which is never dropped.
    """

    def __init__(self) -> None:
        self._names: set[_Name] = set()
        self._has_others = False

    @property
    def may_exist(self) -> bool:
        """Return whether the session may have temporary tables."""
        return self._has_others or bool(self._names)

    def has(self, schema: str, name: str) -> bool:
        """Return whether the session is known to have a temporary table with this name."""
        return (schema, name) in self._names

    def note(self, text: Tokens, schema: str, *, creates: bool, done: bool, warned: bool) -> None:
        """Update the set of temporary tables after the server has responded to a statement.

        Args:
            text: the tokenized statement.
            schema: the session's default schema.
            creates: whether the statement creates a temporary table.
            done: whether the statement succeeded.
            warned: whether it caused warnings, for example because there was nothing to drop.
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
    """Return the schema and name of each table in the comma-separated list that starts at `place`."""
    cursor = Cursor(tokens, place)
    cursor.accept("IF", "NOT", "EXISTS")
    cursor.accept("IF", "EXISTS")
    return cursor.names(schema)


class NamedObjects:
    """The proxy tracks the names of a session's open HANDLERs and of its statements prepared in SQL."""

    def __init__(self) -> None:
        self._statements: set[str] = set()
        self._handlers: set[str] = set()

    @property
    def effects(self) -> Effect:
        """Return flags that say whether the session may have named statements or open handlers."""
        statements = Effect.NAMED_STATEMENTS if self._statements else Effect.NONE
        return statements | (Effect.HANDLERS if self._handlers else Effect.NONE)

    def note(self, text: Tokens, *, done: bool) -> None:
        """Update the names after the server has responded to a PREPARE, DEALLOCATE or HANDLER statement.

        Args:
            text: the tokenized SQL.
            done: whether the SQL succeeded.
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
    return ascii_lower(token.value)


class Entry(msgspec.Struct, frozen=True):
    """A journal entry is one command to run on a new connection.

    Attributes:
        in_utf8: whether the command must be sent in UTF-8, whatever the session's character set is.
    """

    number: int
    names: frozenset[str]
    payload: bytes
    leader_only: bool
    in_utf8: bool = False


@dataclass(slots=True)
class LiteralCollation:
    """The statements that were prepared under one collation_connection share this; their literals keep it.

    Attributes:
        name: the collation, or b"" until the proxy asks for it, before a statement that may change it.
        is_past: whether the session may have another one by now.
    """

    name: bytes = b""
    is_past: bool = False


@dataclass(slots=True)
class SettingsJournal:
    """The journal holds a session's settings as commands, in their original order.

    Attributes:
        effects: the state that exists only on the leader connection.
        last_number: the number of the newest entry.
        user_variables: the known values of the session's user variables.
        hidden: the state that stored programs may have set, and that no response shows.
        temporary_tables: the session's temporary tables.
        named_objects: the session's handlers, and the statements that it has prepared in SQL.
        literal_collation: the present collation_connection, if a statement has been prepared under it.
    """

    effects: Effect = Effect.NONE
    last_number: int = 0
    user_variables: UserVariables = field(default_factory=UserVariables)
    hidden: HiddenState = field(default_factory=HiddenState)
    temporary_tables: TemporaryTables = field(default_factory=TemporaryTables)
    named_objects: NamedObjects = field(default_factory=NamedObjects)
    literal_collation: LiteralCollation | None = None
    _entries: dict[frozenset[str], Entry] = field(default_factory=dict)
    _has_variables_from: int = 0

    def copy(self) -> SettingsJournal:
        """Return a journal that keeps the current settings and the known values of user variables."""
        return replace(self, _entries=dict(self._entries), user_variables=self.user_variables.known())

    def add_schema(self, schema: bytes) -> None:
        """Record the session's default schema, in UTF-8; b"" means that there is none."""
        if not schema:
            self._entries.pop(_SCHEMA, None)
            return
        self._add(_SCHEMA, bytes((Command.INIT_DB,)) + schema, in_utf8=not schema.isascii())

    def add_role(self, role: bytes | None) -> None:
        """Record the session's role, in UTF-8; None means that there is none."""
        payload, known = role_command(role), self._entries.get(frozenset({_ROLE}))
        if role is None if known is None else payload == known.payload:
            return
        self._add(frozenset({_ROLE}), payload, in_utf8=not payload.isascii())

    @property
    def schema(self) -> bytes:
        """Return the default schema in UTF-8, or b"" if there is none."""
        entry = self._entries.get(_SCHEMA)
        return entry.payload[1:] if entry is not None else b""

    def add_settings(self, assignments: tuple[Assignment, ...], sql: bytes) -> None:
        """Record an executed SET that assigns constants to session variables."""
        names = names_of(assignments)
        if names & NAMES_VARIABLES:
            self.user_variables.on_character_set()
            if self.literal_collation is not None and self.literal_collation.name:
                self.literal_collation.is_past, self.literal_collation = True, None
        if names:
            self._add(names, bytes((Command.QUERY,)) + sql, leader_only=is_leader_only(assignments))

    def add_access_mode(self, *, read_only: bool) -> None:
        """Have each leader connection get an access mode before its next statement; this needs no leader."""
        sql = b"SET SESSION TRANSACTION READ " + (b"ONLY" if read_only else b"WRITE")
        self._add(frozenset({"TX_READ_ONLY"}), bytes((Command.QUERY,)) + sql, leader_only=True)

    def note_applied(self, connection: BackendConnection) -> None:
        """Record that a connection has all entries so far, so that none of them is restored there."""
        connection.applied_settings = self.last_number

    def note_pending(self, connection: BackendConnection, known: int) -> None:
        """Record that the entries after `known` must be restored on a connection once more."""
        connection.applied_settings = known

    def checks_access_on(self, connection: BackendConnection) -> bool:
        """Return whether the entries that a connection lacks set the default schema or the role."""
        known = connection.applied_settings
        return known != self.last_number and any(
            entry.number > known and (entry.names == _SCHEMA or _ROLE in entry.names)
            for entry in self._entries.values()
        )

    def note_user_variables(self, writer: BackendConnection | None) -> None:
        """Record that the session has user variables, which its leader connection, if any, has already."""
        if self._has_variables_from or not len(self.user_variables):
            return
        # A connection with a lower number is a new one, on which the variables must be restored.
        if writer is not None and writer.applied_settings == self.last_number:
            writer.applied_settings += 1
        self.last_number += 1
        self._has_variables_from = self.last_number

    def add_command(self, name: str, payload: bytes) -> None:
        """Record a command to run; a later command with the same name replaces it."""
        self._add(frozenset({name}), payload)

    def _add(
        self, names: frozenset[str], payload: bytes, *, leader_only: bool = False, in_utf8: bool = False
    ) -> None:
        for older in [key for key, entry in self._entries.items() if key <= names]:
            # A leader-only entry does not replace an entry that both connections need.
            if self._entries[older].leader_only or not leader_only:
                del self._entries[older]
        if len(self._entries) >= MAX_ENTRIES:
            raise ProxyError(
                Errno.USER_LIMIT_REACHED,
                "42000",
                f"More than {MAX_ENTRIES} combinations of variables are set in this session; reset the "
                "connection, or connect again",
            )
        self.last_number += 1
        key = names | {"LEADER ONLY"} if leader_only else names
        self._entries[key] = Entry(self.last_number, names, payload, leader_only, in_utf8)

    @property
    def has_user_variables(self) -> bool:
        """Return whether a new leader connection would be given user variables."""
        return self._has_variables_from > 0

    @property
    def variable_names(self) -> set[str]:
        """Return the upper-case names of what the session has set."""
        return {name for entry in self._entries.values() for name in entry.names}

    def sets(self, name: str) -> bool:
        """Return whether the session has set the variable with this upper-case name."""
        return bool(self._entries) and any(name in entry.names for entry in self._entries.values())

    def pending(self, known: int, *, leader: bool) -> list[bytes]:
        """Return, in order, the commands to run on a connection that has applied entries up to `known`."""
        commands = [
            entry.payload
            for entry in self._entries.values()
            if entry.number > known and (leader or not entry.leader_only) and not entry.in_utf8
        ]
        if leader and known < self._has_variables_from:
            # User variables come last, because the settings affect how they are assigned.
            query = bytes((Command.QUERY,))
            commands += [query + assignment for assignment in self.user_variables.assignments()]
        return commands

    def pending_in_utf8(self, known: int, *, leader: bool) -> list[bytes]:
        """Return the commands that must be restored in UTF-8, after those of `pending`."""
        commands = [
            entry.payload for entry in self._entries.values() if entry.in_utf8 and entry.number > known
        ]
        if leader and known < self._has_variables_from:
            query = bytes((Command.QUERY,))
            commands += [query + assignment for assignment in self.user_variables.assignments_in_utf8()]
        return commands

    def clear(self, *, was_reset: bool) -> None:
        """Forget all settings; after COM_RESET_CONNECTION the default schema and the role remain."""
        kept = (_SCHEMA, frozenset({_ROLE})) if was_reset else ()
        self._entries = {names: entry for names, entry in self._entries.items() if names in kept}
        self.user_variables = UserVariables()
        self.hidden.clear()
        self.temporary_tables = TemporaryTables()
        self.named_objects = NamedObjects()
        self._has_variables_from = 0
        self.effects = Effect.NONE

    @property
    def lives_on_leader(self) -> bool:
        """Return whether any session state would be lost with the leader connection."""
        return self.cannot_be_saved or bool(self.hidden.unread and self.hidden.needed_by_all)

    @property
    def cannot_be_saved(self) -> bool:
        """Return whether some state would be lost even if the leader's server were asked for it first."""
        return bool(int(self.effects) & _ON_LEADER) or not self.user_variables.is_complete

    def lost_with_leader(self) -> str:
        """Describe the state that would be lost with the leader connection, or return "" if there is none."""
        if not self.lives_on_leader:
            return ""  # a process list asks every session
        lost = [text for effect, text in _ON_LEADER_NAMES if self.effects & effect]
        if not self.user_variables.is_complete:
            limit = f" of more than {KEPT_BYTES >> 10} KiB" if self.user_variables.is_too_large else ""
            lost.append(UNREAD_VARIABLES + limit)
        return ", ".join(dict.fromkeys(lost + self.hidden.needed_by_all))


def names_of(assignments: tuple[Assignment, ...]) -> frozenset[str]:
    """Return the session variables that a SET changes for the rest of the session."""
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
    """Return whether a SET must run on the leader connection, which may have to be opened for it."""
    about_inserts = any(assignment.name in ONE_SHOT_VARIABLES for assignment in assignments)
    return about_inserts or is_leader_only(assignments)


def is_leader_only(assignments: tuple[Assignment, ...]) -> bool:
    """Return whether a SET must not be restored on the local connection."""
    return any(
        (assignment.scope is Scope.SESSION and assignment.name in LEADER_ONLY_VARIABLES)
        or (assignment.scope is Scope.TRANSACTION and "READ" in assignment.name.split()[1:2])
        for assignment in assignments
    )
