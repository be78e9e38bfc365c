"""These pure functions decide which of the uncheckpointed groups a crashed server's data has.

The position says that only for InnoDB's transactions. A replica runs one statement at a time, so its
fingerprint decides, or the statement is repeated before anything else can have met its objects. A primary
logs a statement after it has run, and its node syncs the files before the log gets it. So the statement is
in the data, unless the boot has undone it, or it ends with a commit of its own.
"""

from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.members.damage import DEFINITIONS
from wolfscale.replication.recovery.node_record import Resumption
from wolfscale.replication.recovery.scope import SYSTEM_SCHEMA
from wolfscale.replication.recovery.uncheckpointed_groups import UncheckpointedGroup, XaName

_SYSTEM_TABLE = {
    "USER": "global_priv",
    "PROCEDURE": "proc",
    "FUNCTION": "proc",
    "PACKAGE": "proc",
    "EVENT": "event",
}
"""A statement about such an object locks this table, and commits it only after it has been logged."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TableTraits:
    """These traits of a table without transactions decide whether its rows are certain after a crash.

    Attributes:
        is_crash_safe: whether a crash leaves all or none of each statement's rows, and all after its end.
        has_key: whether a key identifies each row, so that a change can be made twice.
    """

    is_crash_safe: bool
    has_key: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Found:
    """A recovery has found these facts on the server.

    Attributes:
        position: the GTID sequence number that InnoDB has reached.
        was_primary: whether the server wrote the groups itself.
        has_changed: whether a replica's fingerprint differs from that in its mark; None if that has none.
        may_be_torn: whether a power cut may have taken some of the renames of a replica's statement.
        undone: the XIDs of the statements that MariaDB's DDL log has undone, or may have left incomplete.
        prepared: the prepared XA transactions.
        traits: the traits of the groups' tables that have no transactions.
    """

    position: int
    was_primary: bool = False
    has_changed: bool | None = None
    may_be_torn: bool = False
    undone: Set[int] = frozenset()
    prepared: Set[XaName] = frozenset()
    traits: Mapping[TableName, TableTraits] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class _Outcome:
    ran: bool
    uncertain: Iterable[TableName] = ()


def decide_outcomes(groups: Sequence[UncheckpointedGroup], found: Found) -> Resumption:
    """Return how the log is applied to the data, given the uncheckpointed groups in their order."""
    outcomes = {}
    statements = [group for group in groups if group.statement is not None]
    by_xa: dict[XaName, list[UncheckpointedGroup]] = {}
    for group in groups:
        by_xa.setdefault(group.xa, []).append(group)
    for group in groups:
        later = [each for each in statements if each.sequence > group.sequence]
        if group.xa:
            outcome = _of_xa(group, by_xa[group.xa], found)
        elif group.statement is None:
            outcome = _of_rows(group, later, found)
        elif not found.was_primary:
            outcome = _on_replica(group, found, is_last=group is groups[-1])
        elif group.head.object in _SYSTEM_TABLE:
            outcome = _of_system_table(group, [each for each in groups if each.sequence > group.sequence])
        else:
            outcome = _on_primary(group, later, found)
        outcomes[group.sequence] = outcome
    return Resumption(
        through=found.position,
        ran=frozenset(number for number, each in outcomes.items() if each.ran and number > found.position),
        again=frozenset(number for number, each in outcomes.items() if not each.ran),
        uncertain=frozenset(table for each in outcomes.values() for table in each.uncertain),
        redefined=frozenset(table for each in statements for table in each.tables or ()),
    )


def _on_replica(group: UncheckpointedGroup, found: Found, *, is_last: bool) -> _Outcome:
    head = group.head
    uncertain = _objects(group) if found.may_be_torn and head.object not in _SYSTEM_TABLE else ()
    if group.sequence <= found.position:
        # A schema's options may be lost although its position is not.
        return _Outcome(not (is_last and head.object == "DATABASE"), uncertain)
    if head.is_repeatable:
        return _Outcome(False, uncertain)
    return _Outcome(bool(found.has_changed), _objects(group) if found.has_changed is None else uncertain)


def _on_primary(group: UncheckpointedGroup, later: Sequence[UncheckpointedGroup], found: Found) -> _Outcome:
    if group.xid in found.undone:
        return _Outcome(False)
    if group.sequence <= found.position:
        return _Outcome(True)
    if group.commits:
        return _Outcome(False)
    return _Outcome(not _writes_sequence(group) or _is_redefined(group, later))


def _of_system_table(group: UncheckpointedGroup, later: Sequence[UncheckpointedGroup]) -> _Outcome:
    """Decide about a primary's statement on an account, a routine or an event."""
    table = _SYSTEM_TABLE[group.head.object]
    if any(each.session == group.session or _SYSTEM_TABLE.get(each.head.object) == table for each in later):
        return _Outcome(True)
    assert group.statement is not None
    may_swap = group.head.verb == "RENAME" and "," in group.statement.sql
    if may_swap or any(map(_removes_system_rows, later)):
        return _Outcome(True, [TableName(SYSTEM_SCHEMA, table)])
    return _Outcome(False)


def _of_rows(group: UncheckpointedGroup, later: Sequence[UncheckpointedGroup], found: Found) -> _Outcome:
    traits = {table: found.traits[table] for table in group.tables or () if table in found.traits}
    unsafe = [table for table, each in traits.items() if not each.is_crash_safe]
    is_passed = group.sequence <= found.position
    if is_passed and not found.was_primary:
        return _Outcome(True, unsafe)
    if group.commits:
        return _Outcome(is_passed, traits)
    if found.was_primary and _is_redefined(group, later):
        return _Outcome(True, traits)
    if not all(each.has_key for each in traits.values()):
        return _Outcome(found.was_primary, traits)
    # Aria commits after the ACK, so a primary's later transactions may overtake it.
    return _Outcome(is_passed and not traits, unsafe)


def _of_xa(group: UncheckpointedGroup, same: Sequence[UncheckpointedGroup], found: Found) -> _Outcome:
    """Decide about a group of an XA transaction; `same` has all groups with that transaction's name."""
    is_prepared = group.xa in found.prepared
    if not found.was_primary:
        is_next = group.sequence == found.position + 1
        return _Outcome(is_prepared == group.prepares if is_next else group.sequence <= found.position)
    prepares = [each for each in same if each.prepares]
    own = next((each for each in reversed(prepares) if each.sequence <= group.sequence), None)
    if own is None or (own.sequence <= found.position and own is not same[-1]):
        return _Outcome(not (is_prepared and group is same[-1]))
    if own is prepares[-1] and (is_prepared or own is same[-1]):
        return _Outcome(is_prepared and group.prepares, _objects(own) if len(same) > 2 else ())
    # A transaction that is not prepared may have ended, or never have begun. Another one's locks could keep
    # its repetition waiting for ever.
    return _Outcome(bool(found.prepared), _objects(own))


def _writes_sequence(group: UncheckpointedGroup) -> bool:
    """Return whether a statement writes a sequence's row, which InnoDB does not sync (MARIADB.md, 20)."""
    return group.head.object == "SEQUENCE" and group.head.verb in {"CREATE", "ALTER"}


def _is_redefined(group: UncheckpointedGroup, later: Sequence[UncheckpointedGroup]) -> bool:
    return any(
        set(each.tables or ()) & set(group.tables or ()) for each in later if not _writes_sequence(each)
    )


def _removes_system_rows(group: UncheckpointedGroup) -> bool:
    """Return whether a group may have removed what the repetition of an earlier one would bring back."""
    head = group.head
    removes = head.replaces or head.verb in {"DROP", "RENAME", "REVOKE"}
    is_direct = any(table.schema == SYSTEM_SCHEMA for table in group.tables or ())
    return is_direct or (removes and head.object in {"DATABASE", *_SYSTEM_TABLE})


def _objects(group: UncheckpointedGroup) -> Iterable[TableName]:
    return group.tables or [DEFINITIONS]
