"""A response from a connection that lacks the session's transaction gets the session's status flags (pure).

Only diagnostics run on such a connection. Drivers skip a COMMIT if the newest flags show no transaction.
"""

from msgspec.structs import replace

from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD, Status
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import EOF_HEADER, OK_HEADER, build_ok, parse_ok

_OF_TRANSACTION = Status.IN_TRANS | Status.IN_TRANS_READONLY | Status.AUTOCOMMIT
_HEADER, _EOF_BYTES = 4, 5


class StatusRewriter:
    """This object sets the transaction's flags in a response with one result, however it is chunked."""

    def __init__(self, status: int, capabilities: int, *, prepares: bool) -> None:
        self._status = status & _OF_TRANSACTION
        self._capabilities = capabilities
        self._may_be_ok = not prepares
        self._is_continued = False
        self._rest = bytearray()

    def feed(self, data: bytes | bytearray) -> bytes:
        """Return the complete packets with their new flags, and keep an incomplete one for the next call."""
        rest, parts = self._rest, []
        rest += data
        while len(rest) >= (end := _HEADER + int.from_bytes(rest[:3], "little")):
            raw, is_full = bytes(rest[:end]), end - _HEADER == MAX_PACKET_PAYLOAD
            del rest[:end]
            is_row = is_full or self._is_continued
            parts.append(raw if is_row else packet(self._rewritten(raw[_HEADER:]), raw[3]))
            self._may_be_ok, self._is_continued = False, is_full
        return b"".join(parts)

    def _rewritten(self, payload: bytes) -> bytes:
        if payload[0] == EOF_HEADER and len(payload) == _EOF_BYTES:
            return payload[:3] + self._flags(int.from_bytes(payload[3:], "little")).to_bytes(2, "little")
        if payload[0] == EOF_HEADER or (payload[0] == OK_HEADER and self._may_be_ok):
            ok = parse_ok(payload, self._capabilities)
            return build_ok(replace(ok, status=self._flags(ok.status)), self._capabilities)
        return payload

    def _flags(self, status: int) -> int:
        return status & ~_OF_TRANSACTION | self._status
