"""The response to a lone GET_LOCK() or RELEASE_LOCK() often shows whether the session holds a lock (pure).

Otherwise the proxy asks the server, which takes a round trip and a scan of all sessions' metadata locks. Any
other command may run a stored program that takes or releases a lock, so it makes their number unknown.
"""

import re

from wolfscale.proxy.backend.connection import BackendConnection

_CONSTANT = rb"\s*(?:'[ -&(-\[\]-~]*'|-?[\d.]+|\?)\s*"
"""Printable ASCII without a quote or a backslash means the same in each sql_mode and character set."""
_CALL = re.compile(
    rb"\s*SELECT\s+(GET|RELEASE|IS_FREE)_LOCK\(%s(?:,%s)?\)(?:\s+AS\s+(?:\w+|`\w+`))?\s*(?:;\s*)?"
    % (_CONSTANT, _CONSTANT),
    re.IGNORECASE,
)
_MAX_CALL_BYTES = 512
_STEPS = {b"GET": 1, b"RELEASE": -1, b"IS_FREE": 0}
"""A function that returns 1 has changed the number by this. A lock counts each time that it is taken."""
_LAST_ROW = re.compile(
    rb"(?:\x02\0\0.\x01([01])|\x06\0\0.\0\0([\0\x01])\0\0\0)(?:\x05\0\0.\xfe.{4}|\x07\0\0.\xfe.{6})\Z",
    re.DOTALL,
)
"""A text row or a binary row with 0 or 1 precedes an EOF packet, or the OK packet that takes its place."""


def lock_call(sql: bytes) -> bytes | None:
    """Return GET, RELEASE or IS_FREE if a statement does nothing but call that function with constants."""
    call = _CALL.fullmatch(sql) if len(sql) <= _MAX_CALL_BYTES else None
    return None if call is None else call[1].upper()


class NamedLocks:
    """This class counts one session's named locks while it runs nothing but lone calls with constants."""

    __slots__ = ("_before", "_count", "_counted_at")

    def __init__(self) -> None:
        self._count: int | None = None
        self._counted_at = 0.0
        """The count holds if the connection was last used at this time."""
        self._before: int | None = None
        """The session had this many locks when the current statement was sent."""

    def before(self, writer: BackendConnection) -> None:
        """Note that a statement which uses named locks is the connection's next command."""
        self._before = self._count if writer.used == self._counted_at else None

    def after(self, writer: BackendConnection, sql: bytes, end: bytes | bytearray) -> bool | None:
        """Return whether the session holds a lock, given a response's last bytes; None if that is unknown."""
        count, response = self._before, writer.tracker
        self._before = self._count = None
        call = lock_call(sql)
        if call is None or response.error or response.changes or not (row := _LAST_ROW.search(end)):
            return None
        step = _STEPS[call] if (row[1] or row[2]) in (b"1", b"\x01") else 0
        if count is None:
            return True if step > 0 else None
        self._count, self._counted_at = count + step, writer.used
        return self._count > 0

    def on_asked(self, writer: BackendConnection, *, holds: bool) -> None:
        """Note the server's report, which does not say how often each lock was taken."""
        self._count, self._counted_at = None if holds else 0, writer.used
