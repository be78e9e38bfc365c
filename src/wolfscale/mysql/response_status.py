"""What a server's response says of itself: in its OK, EOF and ERR packets, and in that of a STMT_PREPARE."""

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
"""The OK of most commits: rows, insert id, status and warnings, no text, and a GTID as the only change."""
_BEFORE_GTID = {
    size: b"\0%c\0%c\x09%b%c" % (size + 13, size + 11, GTID_VARIABLE, size) for size in range(1, 64)
}
"""What stands there with its lengths, by that of the GTID."""
_read_status_and_warnings = STATUS_WARNINGS.unpack


class ResponseStatus:
    """What one connection's newest response has said so far.

    Attributes:
        status: server status flags of the newest OK or EOF; kept from one command to the next, since errors
            carry none.
        warnings: the count in the newest OK or EOF of this response.
        affected_rows: of the newest OK of this response (0 for a result set).
        last_insert_id: likewise.
        error: the ERR that ended this response, else None.
        changes: what session tracking told in this response, else None.
        columns: how many columns the newest result has; 0 when there was none.
        rows: whether a row came.
        statement_id: from a successful STMT_PREPARE; its parameters are counted by `parameters`, its result's
            columns by `columns`.
    """

    __slots__ = (
        "_capabilities",
        "affected_rows",
        "changes",
        "columns",
        "error",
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
        self.columns = 0
        self.parameters = 0
        self.rows = False
        self.statement_id = 0

    @property
    def gtid(self) -> str | None:
        """The last GTID that this response told."""
        return self.changes.gtid if self.changes is not None else None

    @property
    def schema(self) -> bytes | None:
        """The default schema that this response told of, if it changed."""
        return self.changes.schema if self.changes is not None else None

    def _on_eof(self, data: bytes | bytearray, body: int, after: int) -> None:
        if after - body < 5 or data[body] != 0xFE:
            raise RemoteProtocolError("the server sent something else where an EOF packet must be")
        self.warnings = data[body + 1] | data[body + 2] << 8
        self.status = data[body + 3] | data[body + 4] << 8

    def _on_ok(self, data: bytes | bytearray, body: int, after: int) -> None:
        # Read in place: this is the answer to each write.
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
            length, at = lenenc_at(data, at, after)  # of the info text
            at += length
            length, at = lenenc_at(data, at, after) if at < after else (0, at)
            if at + length > after:
                raise RemoteProtocolError("an OK packet is cut short")
            if length:
                self.changes = parse_session_changes(bytes(data[at : at + length]), self.changes)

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
