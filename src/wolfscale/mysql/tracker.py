"""This state machine is fed a server's bytes, and finds the end and the status of each response.

These rules cover every command (MariaDB documentation, "Result Set Packets", and sql/protocol.cc):

* most commands get one OK or ERR, or result sets: column count, column definitions, [EOF,] rows, end;
* a result whose end has MORE_RESULTS_EXISTS is followed by another; an ERR ends everything;
* EOF is a packet that starts with 0xFE and is shorter than 9 bytes; where EOF is deprecated, an OK packet
  that starts with 0xFE (a row that starts with 0xFE holds a value of 16 MiB, so its packet is full);
* a result that opens a cursor ends after its column definitions, with CURSOR_EXISTS; results inside a
  procedure that has opened a cursor of its own have this flag too, but have rows (and MORE_RESULTS_EXISTS, as
  more follows);
* STMT_PREPARE gets a fixed packet and two lists of column definitions, STATISTICS a bare string, FIELD_LIST
  column definitions up to an end packet, and STMT_CLOSE and STMT_SEND_LONG_DATA no response;
* 0xFB instead of a column count asks the client for a file; OK or ERR follows the client's packets;
* an "error" 65535 is MariaDB's progress report and is ignored;
* a packet of full length is continued by the next, whose bytes mean nothing by themselves.

This is on a proxy's hot path: the states are plain integers and the common packets are read in place.
"""

import struct

from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD, Capability, Command, Status
from wolfscale.mysql.errors import LocalProtocolError, RemoteProtocolError
from wolfscale.mysql.response_status import ResponseStatus
from wolfscale.mysql.result_rows import MAX_HEAD_BYTES, ResultHead, read_eof, read_start, rows_end
from wolfscale.mysql.results import parse_error

_DONE = 0
_FIRST = 1  # OK, ERR, column count, request for a file
_COUNTED = 2  # a known number of packets, then _next
_DEFINITIONS_EOF = 3
_ROWS = 4
_FIELDS = 5  # COM_FIELD_LIST: column definitions up to an end packet
_PREPARE = 6
_TEXT = 7  # COM_STATISTICS
_AUTHENTICATION = 8  # COM_CHANGE_USER: OK, ERR, or a dialogue
_ENDLESS = 9  # a dump; never a tracker's state

_MORE_RESULTS = int(Status.MORE_RESULTS_EXISTS)
_CURSOR_EXISTS = int(Status.CURSOR_EXISTS)
_CURSOR_OR_MORE = _CURSOR_EXISTS | _MORE_RESULTS
_CHANGED_OR_MORE = int(Status.SESSION_STATE_CHANGED) | _MORE_RESULTS
_SHORT = 250
"""A length-encoded integer up to this value takes one byte."""
_SHORT_OK = struct.Struct("<IxBBHH")
"""This layout covers an OK packet with one-byte row count and insert id, from its header to its warnings."""
_SHORT_OK_BYTES = _SHORT_OK.size

_UNUSUAL: dict[int, int] = {
    Command.QUIT: _DONE,
    Command.STMT_CLOSE: _DONE,
    Command.STMT_SEND_LONG_DATA: _DONE,
    Command.STMT_PREPARE: _PREPARE,
    Command.STMT_FETCH: _ROWS,
    Command.FIELD_LIST: _FIELDS,
    Command.STATISTICS: _TEXT,
    Command.CHANGE_USER: _AUTHENTICATION,
    Command.BINLOG_DUMP: _ENDLESS,
    Command.BINLOG_DUMP_GTID: _ENDLESS,
    Command.TABLE_DUMP: _ENDLESS,
}
_FIRST_STATES = tuple(_UNUSUAL.get(command, _FIRST) for command in range(256))
"""This table gives the state in which a response begins, indexed by the command byte."""


class ResponseTracker(ResponseStatus):
    """A response tracker follows the responses to one connection's commands, one after another.

    Call `begin` with each command's first byte, then call `feed` with the server's bytes until `done`.

    Attributes:
        awaiting_client: whether the server is waiting for the client to send a file or an auth response.
        asked_for_file: whether the server has asked for a file's contents since the command began.
        done: whether the response is complete; true before the first command.
    """

    __slots__ = (
        "_caches_metadata",
        "_continued",
        "_deprecates_eof",
        "_head",
        "_next",
        "_opens_cursor",
        "_pending",
        "_remaining",
        "_skip",
        "_state",
        "asked_for_file",
        "awaiting_client",
        "done",
    )

    def __init__(self, capabilities: int, status: int = int(Status.AUTOCOMMIT)) -> None:
        """Create a tracker with no response in progress.

        Args:
            capabilities: the capability flags negotiated between the server and its client.
            status: the server status flags in the login's OK packet.
        """
        super().__init__(capabilities, status)
        self._deprecates_eof = bool(capabilities & Capability.DEPRECATE_EOF)
        self._caches_metadata = bool(
            capabilities & Capability.MARIADB_CACHE_METADATA and not capabilities & Capability.MYSQL
        )
        self._state = _DONE
        self._next = _DONE
        self._remaining = 0
        self._skip = 0
        self._continued = False
        self._pending = b""
        self._head: ResultHead | None = None
        self._opens_cursor = False
        self.awaiting_client = False
        self.asked_for_file = False
        self.done = True

    def begin(self, command: int, head: ResultHead | None = None, *, opens_cursor: bool = False) -> None:
        """Expect the response to a command.

        Some commands have no response; `done` is then true at once.

        Args:
            command: the command's first byte.
            head: the cached metadata of the statement's last result; it is updated if this result differs.
            opens_cursor: whether the command asks for a cursor (`prepared_commands.opens_cursor`).

        Raises:
            LocalProtocolError: the last response has not ended, or this command's response never ends.
        """
        if not self.done:
            raise LocalProtocolError("a command was begun before the response to the last one ended")
        state = _FIRST_STATES[command]
        if state == _ENDLESS:
            raise LocalProtocolError(f"the response to command 0x{command:02x} has no end to look for")
        self._state = state
        self.done = state == _DONE
        self._head = head
        self._opens_cursor = opens_cursor
        self.warnings = 0
        self.affected_rows = 0
        self.last_insert_id = 0
        self.error = None
        self.changes = None
        self.columns = 0
        self.rows = 0
        self.awaiting_client = self.asked_for_file = False

    def feed(self, data: bytes | bytearray, start: int = 0) -> int:
        """Feed bytes received from the server, which may be cut anywhere.

        Args:
            data: the received bytes, with packet headers.
            start: the offset in `data` at which to begin.

        Returns:
            The offset just after the response's last byte, or `len(data)` if more is to come (see `done`).
            Bytes after the end are not examined: they belong to the next response, or are unsolicited.

        Raises:
            RemoteProtocolError: the bytes are not valid at this point of the response.
        """
        pending = self._pending
        if pending:
            self._pending = b""
            return self.feed(pending + data[start:]) - len(pending) + start
        if self._state != _FIRST:
            pos = self._walk(data, start)
            self.done = self._state == _DONE and not self._skip and not self._continued
            return pos
        head = self._head
        if head is not None and head.end and data.startswith(head.data, start):
            # A point select returns one row. The packets around it are cached, so its length is enough.
            row = start + len(head.data)
            header, first = read_start(data, row) if row + 4 < len(data) else (0, 0)
            end = row + 4 + (header & 0xFFFFFF)
            if (
                len(data) - end == len(head.end)
                and data.endswith(head.end)
                and end > row + 4
                and first < 0xFE
                and head.deprecates_eof is self._deprecates_eof
            ):
                self.columns, self.status, self.warnings = head.columns, head.end_status, head.end_warnings
                self.rows += 1
                self.done = True
                self._state = _DONE
                return len(data)
        size = len(data)
        if size >= start + _SHORT_OK_BYTES and not data[start + 4]:
            header, rows, insert_id, status, warnings = _SHORT_OK.unpack_from(data, start)
            if start + 4 + (header & 0xFFFFFF) == size:
                # A write returns a single OK packet, and a CALL ends with one.
                self.columns = 0
                if rows > _SHORT or insert_id > _SHORT or status & _CHANGED_OR_MORE:
                    self._on_ok(data, start + 4, size)
                    self._result_ended()
                else:
                    self.affected_rows, self.last_insert_id = rows, insert_id
                    self.status, self.warnings, self._state = status, warnings, _DONE
                self.awaiting_client = False
                self.done = self._state == _DONE
                return size
        pos = self._walk(data, self._skip_result(data, start, len(data)))
        self.done = self._state == _DONE and not self._skip and not self._continued
        if head is not None and self.done and self.rows and not self.changes and not self.error:
            head.remember_end(data, start, pos, self.status, self.warnings)
        return pos

    def _walk(self, data: bytes | bytearray, pos: int) -> int:
        end = len(data)
        if self._skip:
            pos += self._skip
            if pos > end:
                self._skip = pos - end
                return end
            self._skip = 0
        while True:
            state = self._state
            if state == _ROWS and not self._continued:
                pos, rows = rows_end(data, pos, end)
                self.rows += rows
                if pos > end:
                    self._skip = pos - end
                    return end
            elif state == _DONE and not self._continued:
                return pos
            body = pos + 4
            if body > end:
                break
            length = data[pos] | data[pos + 1] << 8 | data[pos + 2] << 16
            after = body + length
            if self._continued:
                self._continued = length == MAX_PACKET_PAYLOAD
            elif not length:
                raise RemoteProtocolError("the server sent an empty packet inside a response")
            elif body == end:
                break
            elif (first := data[body]) < 0xFE and state == _ROWS:
                self.rows += 1
                self._continued = length == MAX_PACKET_PAYLOAD
            elif state == _COUNTED and first != 0xFF:
                self._remaining -= 1
                if not self._remaining:
                    self._state = self._next
                self._continued = length == MAX_PACKET_PAYLOAD
            elif state == _TEXT and first != 0xFF:
                self._state = _DONE
                self._continued = length == MAX_PACKET_PAYLOAD
            elif first == 0xFE and state in (_ROWS, _FIELDS) and not self._is_end(length):
                self.rows += 1
                self._continued = length == MAX_PACKET_PAYLOAD
            elif state == _FIELDS and first < 0xFE:
                pass
            elif after > end:
                break
            else:
                self._whole(state, first, data, body, after)
            if after > end:
                self._skip = after - end
                return end
            pos = after
        # A packet that must be read whole (an OK, an ERR, a response's first) is buffered until complete.
        self._pending = bytes(data[pos:])
        return end

    def _skip_result(self, data: bytes | bytearray, pos: int, end: int) -> int:
        """Step over an ordinary result set as far as the data goes; `_walk` handles the rest.

        Nearly all responses are such a result set, in one piece. This is `_walk` without its many branches.
        """
        head = self._head
        if (
            head is not None
            and head.data
            and head.deprecates_eof is self._deprecates_eof
            and data.startswith(head.data, pos)
        ):
            self.columns, self.status, self.warnings = head.columns, head.status, head.warnings
            self._state = _ROWS
            pos += len(head.data)
        else:
            start = pos
            pos = self._skip_metadata(data, pos, end)
            if self._state != _ROWS:
                return pos
            if head is not None and pos - start <= MAX_HEAD_BYTES:
                head.data, head.deprecates_eof = bytes(data[start:pos]), self._deprecates_eof
                head.end = b""
                head.columns, head.status, head.warnings = self.columns, self.status, self.warnings
        pos, rows = rows_end(data, pos, end)
        self.rows += rows
        if pos + 9 <= end and not self._deprecates_eof:
            header, first, warnings, status = read_eof(data, pos)
            if first == 0xFE and header & 0xFFFFFF == 5:
                self.warnings, self.status = warnings, status
                self._state = _FIRST if status & _MORE_RESULTS else _DONE
                return pos + 9
        return pos

    def _skip_metadata(self, data: bytes | bytearray, pos: int, end: int) -> int:
        """Step over the column count, the column definitions and the EOF packet that ends them."""
        if end - pos < 9 or data[pos] != 1 or data[pos + 1] or data[pos + 2] or not 0 < data[pos + 4] < 0xFB:
            return pos
        remaining = self.columns = data[pos + 4]
        self.awaiting_client = False
        pos += 5
        body = pos + 4
        while remaining and body < end:
            length = data[pos] | data[pos + 1] << 8 | data[pos + 2] << 16
            if data[body] > 0xFD or not 0 < length < MAX_PACKET_PAYLOAD or body + length > end:
                break
            pos = body + length
            body = pos + 4
            remaining -= 1
        if remaining:
            self._expect(remaining, _ROWS if self._deprecates_eof else _DEFINITIONS_EOF)
            return pos
        self._state = _ROWS
        if not self._deprecates_eof:
            if end - pos < 9 or data[pos] != 5 or data[body] != 0xFE or data[pos + 1] or data[pos + 2]:
                self._state = _DEFINITIONS_EOF
                return pos
            self._on_eof(data, body, body + 5)
            pos += 9
            if self._opens_cursor and self.status & _CURSOR_OR_MORE == _CURSOR_EXISTS:
                self._result_ended()
        return pos

    def _is_end(self, length: int) -> bool:
        return length < (MAX_PACKET_PAYLOAD if self._deprecates_eof else 9)

    def _whole(self, state: int, first: int, data: bytes | bytearray, body: int, after: int) -> None:
        """Process a packet that decides the next state; `data` holds all of the packet."""
        self.awaiting_client = False
        if first == 0xFF:
            self._on_error(bytes(data[body:after]))
        elif state == _FIRST:
            self._on_first(first, data, body, after)
        elif state in (_ROWS, _FIELDS):  # first is 0xFE
            if self._deprecates_eof:
                self._on_ok(data, body, after)
            else:
                self._on_eof(data, body, after)
            self._result_ended()
        elif state == _DEFINITIONS_EOF:
            self._on_eof(data, body, after)
            if self._opens_cursor and self.status & _CURSOR_OR_MORE == _CURSOR_EXISTS:
                self._result_ended()
            else:
                self._state = _ROWS
        elif state == _PREPARE:
            self._on_prepared(bytes(data[body:after]))
        elif first == 0x00:  # the end of a login
            self._on_ok(data, body, after)
            self._state = _DONE
        else:
            self.awaiting_client = True

    def _result_ended(self) -> None:
        self._state = _FIRST if self.status & _MORE_RESULTS else _DONE

    def _on_first(self, first: int, data: bytes | bytearray, body: int, after: int) -> None:
        if first == 0x00 or (first == 0xFE and after - body > 5):
            self.columns = 0
            self._on_ok(data, body, after)
            self._result_ended()
        elif first == 0xFE:
            self._on_eof(data, body, after)
            self._result_ended()
        elif first == 0xFB:
            self.awaiting_client = self.asked_for_file = True
        elif after - body == 1:
            self.columns = first
            self._expect(first, _ROWS if self._deprecates_eof else _DEFINITIONS_EOF)
        else:
            buffer = PacketBuffer(bytes(data[body:after]))
            self.columns = buffer.lenenc_int()
            definitions = self.columns
            if self._caches_metadata and buffer.remaining and not buffer.uint8():
                definitions = 0
            self._expect(definitions, _ROWS if self._deprecates_eof else _DEFINITIONS_EOF)

    def _expect(self, packets: int, following: int) -> None:
        self._remaining = packets
        self._next = following
        self._state = _COUNTED if packets else following

    def _on_error(self, payload: bytes) -> None:
        if payload[1:3] != b"\xff\xff":  # this number marks MariaDB's progress report, not an error
            self.error = parse_error(payload)
            self._state = _DONE

    def _on_prepared(self, payload: bytes) -> None:
        self._note_prepared(payload)
        eof = 0 if self._deprecates_eof else 1
        packets = sum(count + eof for count in (self.parameters, self.columns) if count)
        self._expect(packets, _DONE)
