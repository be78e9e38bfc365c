"""This module reads and builds the groups of an ALTER that is logged in two phases (pure).

With `binlog_alter_two_phase` a primary logs START ALTER when it has locked the table, and COMMIT ALTER or
ROLLBACK ALTER at the end. Each is a Gtid event and a Query event with the whole statement, and both events
carry the phase. Source: MariaDB sql/log_event_server.cc and sql/sql_table.cc.
"""

import struct
from enum import IntEnum

import msgspec

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import QUERY_HEADER, GroupFlag, MoreFlag, read_gtid_flags
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import (
    CHECKSUM_BYTES,
    HEADER_BYTES,
    EventType,
    build_event,
    parse_header,
    with_body,
)
from wolfscale.mysql.binlog.selection import Slices, whole_events
from wolfscale.mysql.binlog.status_variables import Variable, status_variables
from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.errors import RemoteProtocolError

DUMMY = b"# Dummy event"
"""MariaDB begins the comments that replace events with these words, so binlog readers ignore them."""

_GTID_START = struct.Struct("<QI")
_GTID_BYTES = 19
_SEQUENCE = struct.Struct("<Q")
_FLAGS_BYTES = 4


class Phase(IntEnum):
    """An ALTER is logged as the first of these phases, and then as one of the others."""

    START = MoreFlag.START_ALTER
    COMMIT = MoreFlag.COMMIT_ALTER
    ROLLBACK = MoreFlag.ROLLBACK_ALTER


_PHASES = MoreFlag.START_ALTER | MoreFlag.COMMIT_ALTER | MoreFlag.ROLLBACK_ALTER


class Execution(msgspec.Struct, frozen=True, kw_only=True):
    """This record holds all that decides what a logged statement does on a replica.

    Attributes:
        timestamp: the time at which the statement began, in seconds since 1970.
        thread_id: the id of the client's connection.
        variables: the status variables by code, which hold the session's settings.
        database: the default database.
        sql: the statement.
    """

    timestamp: int
    thread_id: int
    variables: dict[int, bytes]
    database: bytes
    sql: bytes

    def in_time_zone(self, name: str) -> Execution:
        """Return this execution with a time zone, unless it has one.

        MariaDB logs the time zone only once the statement has used it, which may be after START ALTER.
        """
        zone = name.encode()
        variables = dict(self.variables)
        variables.setdefault(Variable.TIME_ZONE, bytes((len(zone),)) + zone)
        return msgspec.structs.replace(self, variables=variables)

    def covers(self, logged: Execution) -> bool:
        """Return whether this execution equals the logged one, but for a time zone that was not used."""
        variables = {code: value for code, value in self.variables.items() if code == Variable.TIME_ZONE}
        return self == msgspec.structs.replace(logged, variables=variables | logged.variables)


class LoggedAlter(msgspec.Struct, frozen=True, kw_only=True):
    """This record describes one group of an ALTER that is logged in two phases.

    Attributes:
        phase: the group's phase.
        start: the GTID sequence number of the statement's START ALTER.
        execution: the statement and its settings; None if the group has anything that is not understood.
        in_one_phase: the group for a reader that knows no phases: the plain ALTER for COMMIT ALTER, and
            otherwise a comment. Each event keeps its length, so that positions in the binlog stay true.
    """

    phase: Phase
    start: int
    execution: Execution | None
    in_one_phase: bytes


def read_alter(slices: Slices) -> LoggedAlter | None:
    """Return a standalone group as a phase of an ALTER, or None if it is none or is not valid."""
    try:
        events = whole_events(slices)
        gtid = next(events, b"")
        return _read(gtid, list(events)) if _phase_of(gtid) else None
    except BinlogError, RemoteProtocolError:
        return None


def is_start_alter(slices: Slices) -> bool:
    """Return whether a group is a START ALTER, by its Gtid event alone."""
    try:
        return _phase_of(next(whole_events(slices), b"")) == Phase.START
    except BinlogError, RemoteProtocolError:
        return False


def _phase_of(gtid: bytes) -> int:
    if parse_header(gtid).type != EventType.GTID:
        return 0
    return read_gtid_flags(PacketBuffer(gtid[HEADER_BYTES + _GTID_START.size : -CHECKSUM_BYTES]))[1] & _PHASES


def _read(gtid: bytes, events: list[bytes]) -> LoggedAlter | None:
    if _phase_of(gtid) not in set(Phase) or not events or parse_header(events[-1]).type != EventType.QUERY:
        return None
    *context, query = events
    phase = Phase(_phase_of(gtid))
    start, plain_gtid = _gtid_without_phase(gtid, phase)
    body = PacketBuffer(query[HEADER_BYTES:-CHECKSUM_BYTES])
    thread_id, seconds, database_bytes, error, status_bytes = QUERY_HEADER.unpack(
        body.take(QUERY_HEADER.size)
    )
    status, database = body.take(status_bytes), body.take(database_bytes + 1)[:-1]
    sql = body.take(body.remaining)
    before, found, after = status.rpartition(_phase_variable(phase, start))
    if not found or status[0] != Variable.FLAGS:
        return None
    variables = None if context or error else _variables(before + after)
    if phase is Phase.COMMIT:
        # The variable of the phase is twice as long as the first one, which may be repeated.
        head = thread_id, seconds, database_bytes, error, status_bytes
        plain = before + 2 * status[: 1 + _FLAGS_BYTES] + after + database + b"\0" + sql
    else:
        head = thread_id, seconds, database_bytes, 0, status_bytes - len(found)
        plain = before + after + database + b"\0" + DUMMY.ljust(len(sql) + len(found))
    execution = Execution(
        timestamp=parse_header(query).timestamp,
        thread_id=thread_id,
        variables=variables or {},
        database=database,
        sql=sql,
    )
    return LoggedAlter(
        phase=phase,
        start=start,
        execution=execution if variables else None,
        in_one_phase=b"".join((plain_gtid, *context, with_body(query, QUERY_HEADER.pack(*head) + plain))),
    )


def _gtid_without_phase(event: bytes, phase: Phase) -> tuple[int, bytes]:
    """Return the sequence number of the START ALTER that a Gtid event belongs to, and the plain event."""
    whole = event[HEADER_BYTES:-CHECKSUM_BYTES]
    body = PacketBuffer(whole)
    start, _ = _GTID_START.unpack(body.take(_GTID_START.size))
    flags2, more = read_gtid_flags(body)
    plain = bytearray(whole[: len(whole) - body.remaining])
    plain[-1] = more & ~phase
    if phase is not Phase.COMMIT:
        plain[_GTID_START.size] = flags2 & ~int(GroupFlag.DDL)
    plain += body.take(1 if more & MoreFlag.ENGINES else 0)
    if phase is not Phase.START:
        [start] = _SEQUENCE.unpack(body.take(_SEQUENCE.size))
    return start, with_body(event, bytes(plain + body.take(body.remaining)).ljust(len(whole), b"\0"))


def _variables(status: bytes) -> dict[int, bytes] | None:
    """Return the status variables that affect a statement's result, or None if one of them is unknown."""
    found = status_variables(status)
    if found is not None:
        found.pop(Variable.XID, None)  # it serves only the primary's own recovery
    return found


def _phase_variable(phase: Phase, start: int) -> bytes:
    return bytes((Variable.PHASE, phase)) + (b"" if phase is Phase.START else _SEQUENCE.pack(start))


def build_phase_gtid(gtid: Gtid, phase: Phase, start: int) -> bytes:
    """Build the Gtid event of a phase of the ALTER whose START ALTER has the sequence number `start`."""
    flags2 = GroupFlag.STANDALONE | GroupFlag.DDL | GroupFlag.ALLOW_PARALLEL
    body = _GTID_START.pack(gtid.sequence, gtid.domain) + bytes((flags2,)) + _phase_variable(phase, start)[1:]
    return build_event(EventType.GTID, body.ljust(_GTID_BYTES, b"\0"), server_id=gtid.server_id)


def build_phase(gtid: Gtid, phase: Phase, start: int, execution: Execution, *, comment: str) -> bytes:
    """Build the group of a phase, with a comment in front of the statement."""
    status = b"".join(bytes((code,)) + value for code, value in execution.variables.items())
    status += _phase_variable(phase, start)
    head = QUERY_HEADER.pack(execution.thread_id, 0, len(execution.database), 0, len(status))
    body = b"".join((head, status, execution.database, b"\0", comment.encode(), execution.sql))
    query = build_event(EventType.QUERY, body, server_id=gtid.server_id, timestamp=execution.timestamp)
    return build_phase_gtid(gtid, phase, start) + query


def build_dummy(gtid: Gtid) -> bytes:
    """Build a group that changes nothing but a replica's position."""
    begin = _GTID_START.pack(gtid.sequence, gtid.domain) + bytes((GroupFlag.STANDALONE,))
    query = QUERY_HEADER.pack(0, 0, 0, 0, 0) + b"\0" + DUMMY
    return build_event(
        EventType.GTID, begin.ljust(_GTID_BYTES, b"\0"), server_id=gtid.server_id
    ) + build_event(EventType.QUERY, query, server_id=gtid.server_id)


def is_dummy(sql: bytes) -> bool:
    """Return whether a logged statement is the comment that stands for a phase without effect."""
    return sql.rstrip(b" ") == DUMMY
