"""SETs that a worker's sessions repeat: what they do is known before they run (pure).

Drivers and frameworks begin each connection with the same few.
"""

from collections.abc import Mapping
from typing import NamedTuple

from wolfscale.mysql.session_track import SessionChanges, build_session_changes
from wolfscale.proxy.sql.set_statement import Assignment, Scope

LONGEST_BYTES = 512
MOST = 1000
_VARIABLES = frozenset(
    {
        *("CHARACTER_SET_CLIENT", "CHARACTER_SET_CONNECTION", "CHARACTER_SET_RESULTS"),
        *("COLLATION_CONNECTION", "GROUP_CONCAT_MAX_LEN", "SQL_MODE", "TIME_ZONE"),
    }
)
"""Those that every account may set for itself: what was possible once, is again.

Not `wait_timeout`, which holds from the SET on, and not from the next statement.
"""
_LEVELS = frozenset({"READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"})
_ISOLATION = "TRANSACTION ISOLATION LEVEL "
_NAMES = frozenset({b"character_set_client", b"character_set_connection", b"character_set_results"})
_NONE: frozenset[bytes] = frozenset()
_READ_OTHERWISE = (b"ANSI", b"NO_BACKSLASH_ESCAPES", b"ORACLE")


class KnownSetting(NamedTuple):
    """What a text does.

    Attributes:
        assignments: the text's.
        variables: what its server has told of them.
        session_data: the same as it stands in an OK packet.
    """

    assignments: tuple[Assignment, ...]
    variables: Mapping[bytes, bytes]
    session_data: bytes


class KnownSettings:
    """Those of one worker, by their texts."""

    def __init__(self) -> None:
        self._known: dict[bytes, KnownSetting] = {}

    def find(self, sql: bytes) -> KnownSetting | None:
        """What a text does, if that is known."""
        return self._known.get(sql) if len(sql) <= LONGEST_BYTES else None

    def note(self, sql: bytes, assignments: tuple[Assignment, ...], variables: Mapping[bytes, bytes]) -> None:
        """A server has carried out a SET of constants without an error or a warning."""
        mode = variables.get(b"sql_mode", b"")
        if len(sql) > LONGEST_BYTES or any(name in mode for name in _READ_OTHERWISE):
            return
        sets = [_sets(assignment) for assignment in assignments]
        told = {b"tx_isolation" if name == b"transaction_isolation" else name for name in variables}
        # It also tells what a program has set before, and not all if the client has chosen what it tells.
        if not sets or not all(sets) or _NONE.union(*sets) != told:
            return
        if len(self._known) >= MOST:
            self._known.clear()
        session_data = build_session_changes(SessionChanges(variables=dict(variables)))
        self._known[sql] = KnownSetting(assignments, variables, session_data)


def _sets(assignment: Assignment) -> frozenset[bytes]:
    """The variables that get the same values each time; none: others may, or may not be set at all."""
    name = assignment.name
    if any(token.word == "DEFAULT" for token in assignment.tokens):
        return _NONE  # as SET GLOBAL says
    match assignment.scope:
        case Scope.CHARACTER_SET if name == "NAMES":  # SET CHARACTER SET also asks the default schema
            return _NAMES
        case Scope.TRANSACTION if name.removeprefix(_ISOLATION) in _LEVELS:
            return frozenset({b"tx_isolation"})
        case Scope.SESSION if name in _VARIABLES:
            return frozenset({name.lower().encode()})
    return _NONE
