"""This module collects a response's status from its OK, EOF, ERR and STMT_PREPARE packets."""

import re

from wolfscale.mysql.buffer import PacketBuffer, lenenc_at
from wolfscale.mysql.constants import Capability, Status
from wolfscale.mysql.errors import RemoteProtocolError, ServerError
from wolfscale.mysql.results import STATUS_WARNINGS
from wolfscale.mysql.session_track import GTID_VARIABLE, SessionChanges, parse_session_changes

_STATE_CHANGED = int(Status.SESSION_STATE_CHANGED)
_SESSION_TRACK = int(Capability.SESSION_TRACK)

_commit = re.compile(
    rb"([\0-\xfa])([\0-\xfa]|\xfc..|\xfd...|\xfe.{8})(....)(\0.\0.\x09%b.)([0-9-]+)" % GTID_VARIABLE,
    re.DOTALL,
).fullmatch
"""The OK packet of most commits has rows, insert id, status, warnings, no info, and only a GTID as change."""
_BEFORE_GTID = {
    size: b"\0%c\0%c\x09%b%c" % (size + 13, size + 11, GTID_VARIABLE, size) for size in range(1, 64)
}
"""These bytes, length fields included, precede the GTID in such an OK packet; the key is its length."""
_read_status_and_warnings = STATUS_WARNINGS.unpack


class ResponseStatus:
    """This object holds the status that a connection's latest response has reported so far.

    Attributes:
        status: the server status flags of the latest OK or EOF packet. They are kept from one command to the
            next, since ERR packets carry none.
        warnings: the warning count in the latest OK or EOF packet of this response.
        affected_rows: the affected rows in the latest OK packet of this response (0 for a result set).
        last_insert_id: the insert id in the latest OK packet of this response.
        error: the error that ended this response, else None.
        changes: the changes that session tracking reported in this response, else None.
        columns: the number of columns of the latest result set; 0 if there was none.
        rows: the number of rows in the response.
        statement_id: the id from a successful STMT_PREPARE, after which `parameters` and `columns` count the
            statement's parameters and result columns.
    """

    __slots__ = (
        "_capabilities",
        "affected_rows",
        "changes",
        "columns",
        "error",
        "has_table_locks",
        "last_insert_id",
        "parameters",
        "rows",
        "statement_id",
        "status",
        "warnings",
    )

    def __init__(self, capabilities: int, status: int) -> None:
        self._capabilities = int(capabilities)
        self.status = status
        self.warnings = 0
        self.affected_rows = 0
        self.last_insert_id = 0
        self.error: ServerError | None = None
        self.changes: SessionChanges | None = None
        self.has_table_locks = False
        """The newest transaction state in any response has shown LOCK TABLES."""
        self.columns = 0
        self.parameters = 0
        self.rows = 0
        self.statement_id = 0

    @property
    def gtid(self) -> str | None:
        """Return the last GTID that this response reported."""
        return self.changes.gtid if self.changes is not None else None

    @property
    def schema(self) -> bytes | None:
        """Return the new default schema if this response reported a change, else None."""
        return self.changes.schema if self.changes is not None else None

    def _on_eof(self, data: bytes | bytearray, body: int, after: int) -> None:
        if after - body < 5 or data[body] != 0xFE:
            raise RemoteProtocolError("the server sent something else where an EOF packet must be")
        self.warnings = data[body + 1] | data[body + 2] << 8
        self.status = data[body + 3] | data[body + 4] << 8

    def _on_ok(self, data: bytes | bytearray, body: int, after: int) -> None:
        # The packet is read in place, because every write gets this response.
        if self.changes is None and (found := _commit(data, body + 1, after)):
            rows, insert_id, numbers, before, gtid = found.groups()
            self.status, self.warnings = _read_status_and_warnings(numbers)
            tracks = self.status & _STATE_CHANGED and self._capabilities & _SESSION_TRACK
            if tracks and before == _BEFORE_GTID.get(len(gtid)):
                self.affected_rows = rows[0]
                self.last_insert_id = int.from_bytes(insert_id[1:] or insert_id, "little")
                self.changes = SessionChanges(gtid=gtid.decode())
                return
        self.affected_rows, at = lenenc_at(data, body + 1, after)
        self.last_insert_id, at = lenenc_at(data, at, after)
        if at + 4 > after:
            raise RemoteProtocolError("an OK packet is cut short")
        status = self.status = data[at] | data[at + 1] << 8
        self.warnings = data[at + 2] | data[at + 3] << 8
        at += 4
        if status & _STATE_CHANGED and self._capabilities & _SESSION_TRACK and at < after:
            length, at = lenenc_at(data, at, after)  # the info string's length
            at += length
            length, at = lenenc_at(data, at, after) if at < after else (0, at)
            if at + length > after:
                raise RemoteProtocolError("an OK packet is cut short")
            if length:
                self.changes = parse_session_changes(bytes(data[at : at + length]), self.changes)
                if (state := self.changes.transaction_state) is not None:
                    self.has_table_locks = b"L" in state

    def _note_prepared(self, payload: bytes) -> None:
        buffer = PacketBuffer(payload)
        if buffer.uint8() != 0:
            raise RemoteProtocolError("malformed response to STMT_PREPARE")
        self.statement_id = buffer.uint32()
        self.columns = buffer.uint16()
        self.parameters = buffer.uint16()
        if buffer.remaining >= 3:
            buffer.take(1)
            self.warnings = buffer.uint16()
