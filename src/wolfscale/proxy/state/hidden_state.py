"""A session has state that no response shows, and each piece of it is known or unknown (pure).

    statement --> unexamined --definitions--> unread --the connection is lost--> lost
                                                 '--the server is asked--> known

A statement that may have run a stored program is only noted. Its definitions are examined when that matters,
and show which pieces the program may have set. No piece that the proxy has not read is ever restored.
"""

from collections.abc import Iterable
from typing import NamedTuple, Protocol

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.tracker import ResponseTracker
from wolfscale.proxy.rules.statement import Kind, Statement, Trait
from wolfscale.proxy.sql.digest_text import DigestText
from wolfscale.proxy.sql.state_use import INSERT_ID, Piece, State

MAX_UNEXAMINED = 512
"""A session has its statements examined once it has noted this many."""
NEXT_INSERT_ID = Piece(State.SETTING, "INSERT_ID")

_WRITE, _OTHER, _SETS_INSERT_ID = Kind.WRITE, Kind.OTHER, Trait.SETS_INSERT_ID
_HIDES_INSERT_ID = frozenset({Trait.ON_DUPLICATE_KEY, Trait.SETS_INSERT_ID})
_INSERTS_NOTHING = frozenset({Trait.UPDATE, Trait.DELETE})
_NEEDED_BY_ALL = {
    State.NAMED_LOCK: "named locks",
    State.TEMPORARY_TABLE: "temporary tables",
    State.SETTING: "session variables",
    State.VARIABLE: "user variables",
}

Source = tuple[bytes, DigestText | frozenset[TableName] | None]
"""A statement is noted by its default schema and its digest; a read-only query by the names that it opens."""


class Described(Protocol):
    """The session's meter describes the current statement, as the client has sent it."""

    @property
    def schema(self) -> bytes:
        """Return the statement's default schema."""

    @property
    def digest(self) -> DigestText | None:
        """Return the statement's digest."""


class Reported(NamedTuple):
    """An OK packet has reported this id, which is LAST_INSERT_ID() only if the statement has generated it."""

    id: int
    schema: bytes
    digest: DigestText | None


InsertId = int | Reported | None
"""LAST_INSERT_ID() is known, follows from a table's definition, or is unknown."""


class HiddenState:
    """This class tracks which of a session's state the proxy does not know.

    Attributes:
        unexamined: the statements that have run on the leader connection, and may have set any piece.
        unread: the pieces that may have changed on that connection.
        lost: the pieces that were unread when an earlier connection was lost.
        insert_id: LAST_INSERT_ID() on the leader connection, or on the next one.
        next_insert_id: the INSERT_ID that the session has set and not used, or 0.
        needs_of_prepared: the pieces that the session's EXECUTE may need.
        examined: the statement that is about to be sent and the pieces that it may set, if they are known.
    """

    __slots__ = (
        "examined",
        "insert_id",
        "lost",
        "needs_of_prepared",
        "next_insert_id",
        "unexamined",
        "unread",
    )

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Note that the session has been reset, and so has no state."""
        self.unexamined: set[Source] = set()
        self.unread: set[Piece] = set()
        self.lost: set[Piece] = set()
        self.insert_id: InsertId = 0
        self.next_insert_id = 0
        self.needs_of_prepared: frozenset[Piece] = frozenset()
        self.examined: tuple[Statement, frozenset[Piece]] | None = None

    @property
    def is_known(self) -> bool:
        """Return whether the leader connection has nothing to tell."""
        return not (self.unexamined or self.unread) and type(self.insert_id) is int

    def on_sent(self, statement: Statement, text: Described) -> None:
        """Note that the leader runs a statement."""
        examined, kind = self.examined, statement.kind
        if examined is not None and examined[0] is statement:
            self.unread |= examined[1]
            self.examined = None
        elif kind is _WRITE or kind is _OTHER:
            self.unexamined.add((text.schema, text.digest))
        elif statement.opens:
            self.unexamined.add((text.schema, statement.opens))
        if _SETS_INSERT_ID in statement.traits:
            self.insert_id = None
        if self.next_insert_id and statement.may_write:
            self.unread.add(NEXT_INSERT_ID)

    def on_written(self, statement: Statement, response: ResponseTracker, text: Described) -> None:
        """Note the response to a statement that may write.

        Triggers and functions leave LAST_INSERT_ID() as it was. Only an OK packet shows whether an INSERT has
        changed it, which one that fails may have done.
        """
        is_simple = statement.kind is _WRITE and statement.one_result
        if id := response.last_insert_id:
            is_simple = is_simple and statement.traits.isdisjoint(_HIDES_INSERT_ID)
            self.insert_id = Reported(id, text.schema, text.digest) if is_simple else None
            if id == self.next_insert_id:
                self.next_insert_id = 0
                self.unread.discard(NEXT_INSERT_ID)
        elif is_simple:
            if (response.error or response.columns) and statement.traits.isdisjoint(_INSERTS_NOTHING):
                self.insert_id = None
        elif not (statement.evaluates or statement.assignments) or not statement.one_result:
            self.insert_id = None

    def on_insert_id(self, value: int, next_value: int | None = None) -> None:
        """Note what the server has said of LAST_INSERT_ID(), and perhaps of INSERT_ID."""
        self.insert_id = value
        self.unread.discard(INSERT_ID)
        if value:
            self.lost.discard(INSERT_ID)
        if next_value is not None:
            self.next_insert_id = next_value
            self.unread.discard(NEXT_INSERT_ID)

    def on_read(self, kind: State, names: Iterable[str] | None = None) -> None:
        """Note that the proxy knows the pieces of a kind that have these names, or else all of them."""
        if self.unread:
            known = None if names is None else set(names)
            self.unread = {
                piece
                for piece in self.unread
                if piece.kind is not kind or (known is not None and piece.name not in known)
            }

    def on_assigned(self, variables: Iterable[str]) -> None:
        """Note that a statement has certainly given new values to these user variables."""
        pieces = {Piece(State.VARIABLE, name) for name in variables}
        self.unread -= pieces
        self.lost -= pieces

    @property
    def needed_by_all(self) -> list[str]:
        """Describe the unread pieces on which any statement may depend."""
        kinds = {piece.kind for piece in self.unread if piece.kind is not State.VARIABLE or not piece.name}
        return [text for kind, text in _NEEDED_BY_ALL.items() if kind in kinds]

    def on_new_connection(self, insert_id: int | None) -> set[str]:
        """Note that a new connection gets this LAST_INSERT_ID(), and return the lost user variables."""
        unread, self.unread = self.unread, set()
        if insert_id is None:
            unread.add(INSERT_ID)
        self.lost |= unread
        self.on_insert_id(0 if INSERT_ID in unread else insert_id or 0)
        return {piece.name for piece in unread if piece.kind is State.VARIABLE}

    def on_replayed(self) -> None:
        """Note that a replay has run statements again, which may have set the lost pieces here."""
        self.unread |= self.lost

    def lost_among(self, needs: frozenset[Piece]) -> list[Piece]:
        """Return the needed pieces that were lost; the session may have set some of them again since."""
        lost = [piece for piece in self.lost if piece in needs or Piece(piece.kind) in needs]
        return lost + [piece for piece in needs if piece.name and Piece(piece.kind) in self.lost]
