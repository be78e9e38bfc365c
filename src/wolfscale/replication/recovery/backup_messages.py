"""The messages of a running mariadb-backup tell how far it has copied InnoDB's redo log, and why it fails."""

import os
import re
from collections import deque
from pathlib import Path

import trio

from wolfscale.mysql.redaction import MAX_LINES
from wolfscale.replication.mariadb.server.process import excerpt
from wolfscale.replication.server_errors import CloneFailed, FileCorrupt

_LINE_BYTES = 1 << 20
_SCANNED = re.compile(r"\[\d+\] \S+ \S+ >> log scanned up to \((\d{1,20})\)")
_CORRUPT = re.compile(r"retries\. File (.+?) seems to be corrupted")
_LOG_OVERRUN = "Was only able to copy log"
_LOG_ADVICE = (
    "\nMore was written meanwhile than InnoDB's log on this server holds. Try again while less is written, "
    "or enlarge that log: add --innodb-log-file-size=1G to [database] options, and restart the node"
)


class Messages:
    """This class follows the standard error of `mariadb-backup --verbose`.

    The program's log-copying thread reports its log sequence number (LSN) after each pass over the log. It is
    silent while it waits for the output, and repeats one LSN if the log has been overwritten there.

    Args:
        descriptor: the pipe from the program's standard error.

    Attributes:
        copied_lsn: the LSN of the last report; 0 before the first.
        reported_at: the time of the last report, or of the program's start.
        ended: whether the program has closed the pipe.
    """

    def __init__(self, descriptor: int) -> None:
        os.set_blocking(descriptor, False)
        self.copied_lsn = 0
        self.reported_at = trio.current_time()
        self.ended = False
        self._descriptor = descriptor
        self._oldest_lsn = 0
        self._rest = b""
        # One line more tells `excerpt` that the first may be part of a value.
        self._lines: deque[str] = deque(maxlen=MAX_LINES + 1)
        self._corrupt = ""

    async def receive(self) -> None:
        """Wait for messages or for their end, and read them.

        Raises:
            CloneFailed: the server has overwritten log that the program has yet to copy.
        """
        await trio.lowlevel.wait_readable(self._descriptor)
        self._read()

    def overwritten_before(self, lsn: int) -> None:
        """Note that the server's log no longer has anything before an LSN.

        Raises:
            CloneFailed: as for `receive`.
        """
        # The program may have gone on since the reports that are still in the pipe.
        self._read()
        self._oldest_lsn = lsn

    def failure(self, code: int, data_directory: Path) -> CloneFailed:
        """Return the error for a program that has ended with an exit code other than 0."""
        self._read()
        if self._corrupt:
            return FileCorrupt(data_directory / self._corrupt)
        text = "\n".join([*self._lines, self._rest.decode(errors="replace")])
        advice = _LOG_ADVICE if _LOG_OVERRUN in text else ""
        return CloneFailed(f"mariadb-backup failed (exit code {code}):\n{excerpt(text)}{advice}")

    def _read(self) -> None:
        while not self.ended:
            try:
                data = os.read(self._descriptor, _LINE_BYTES)
            except BlockingIOError:
                return
            self.ended = not data
            *lines, rest = (self._rest + data).split(b"\n")
            self._rest = rest[:_LINE_BYTES]
            for line in lines:
                self._note(line.decode(errors="replace"))

    def _note(self, line: str) -> None:
        if scanned := _SCANNED.fullmatch(line):
            self.copied_lsn, self.reported_at = int(scanned[1]), trio.current_time()
            if self.copied_lsn < self._oldest_lsn:
                raise CloneFailed(f"InnoDB's log was overwritten before it was copied.{_LOG_ADVICE}")
        else:
            self._lines.append(line)
            if corrupt := _CORRUPT.search(line):
                self._corrupt = self._corrupt or corrupt[1]
