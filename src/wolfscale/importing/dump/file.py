"""A dump is read as a stream, in which only a few fixed lines of mariadb-dump are recognized."""

import os
import re
import shutil
import stat
import subprocess
from collections.abc import Awaitable, Callable
from typing import IO

import trio

from wolfscale.host.children import in_own_thread, spawn
from wolfscale.importing.errors import ImportFailed

_EDGE_BYTES = 256
_PACKERS = {b"\x1f\x8b": "gzip", b"BZh": "bzip2", b"\xfd7zXZ": "xz", b"\x28\xb5\x2f\xfd": "zstd"}
_FILTERS = {
    **{re.escape(magic): ("is compressed", f"{program} -dc") for magic, program in _PACKERS.items()},
    rb"\xff\xfe|\xfe\xff": ("is in UTF-16, which may have damaged its values", "iconv -f UTF-16 -t UTF-8"),
    rb"[^\n]*\r\n": ("has the line ends of Windows", r"sed 's/\r$//'"),
}
"""Text that begins like one of these patterns must first pass through a program."""
# With --skip-comments, a dump ends by restoring a variable.
_END = re.compile(rb"(\n-- Dump completed[^\n]*|=@OLD_(SQL_NOTES|NOTE_VERBOSITY) \*/;)\s*\Z")
_MARKS = re.compile(
    rb"\n(?:DELIMITER (;;?)\n|/\*!50001 SET @saved_cs_client {1,20}= @@character_set_client \*/;)"
)
"""These lines enclose a stored program, or begin the final definition of a view."""


class FlushBeforeViews:
    """This filter puts a dump's accounts into effect before its views, which come last and need definers."""

    def __init__(self) -> None:
        self._tail = b""
        self._is_in_program = self._is_done = False

    def add_to(self, piece: bytes) -> bytes:
        """Return the dump's next piece, with FLUSH PRIVILEGES if the first view begins there."""
        text, seen, start = self._tail + piece, len(self._tail), 0
        self._tail = text[-_EDGE_BYTES:]
        while not self._is_done and (mark := _MARKS.search(text, start)):
            start = mark.end() - 1
            if start < seen:
                continue
            if mark[1]:
                self._is_in_program = mark[1] == b";;"
            elif not self._is_in_program:
                self._is_done = True
                return text[seen : mark.end()] + b" FLUSH PRIVILEGES;" + text[mark.end() :]
        return piece


class DumpFile:
    """A dump file is a plain or compressed file, or a pipe.

    Attributes:
        name: the name that messages give it.
        size: its length in bytes; 0 for a pipe.

    Raises:
        ImportFailed: it is already clear that the dump cannot be loaded.
    """

    def __init__(self, file: IO[bytes], name: str) -> None:
        self.name, self.size = name, 0
        self._file = file
        self._command = ["cat"]
        if not stat.S_ISREG((status := os.fstat(file.fileno())).st_mode):
            return
        self.size = status.st_size
        head = os.pread(file.fileno(), _EDGE_BYTES, 0)
        if packer := next((each for magic, each in _PACKERS.items() if head.startswith(magic)), None):
            if not shutil.which(packer):
                raise ImportFailed(f"{name} is compressed with {packer}: install that program")
            self._command = [packer, "-dc"]
        else:
            self._check_head(head)
            self._check_tail(os.pread(file.fileno(), _EDGE_BYTES, max(0, self.size - _EDGE_BYTES)))

    async def send(
        self, take: Callable[[bytes], Awaitable[None]], progress: Callable[[int, int], None]
    ) -> None:
        """Pass the dump's text on in pieces, and tell `progress` how much of `size` is read.

        Raises:
            ImportFailed: the dump is damaged or incomplete.
        """
        child = await in_own_thread(
            spawn, self._command, stdin=self._file, stdout=subprocess.PIPE, stderr=None
        )
        assert child.stdout is not None
        count, tail = 0, b""
        try:
            async with trio.lowlevel.FdStream(os.dup(child.stdout.fileno())) as stream:
                async for piece in stream:
                    if count < _EDGE_BYTES:
                        self._check_head((tail + piece)[:_EDGE_BYTES])
                    count, tail = count + len(piece), (tail + piece)[-_EDGE_BYTES:]
                    await take(bytes(piece))
                    progress(os.lseek(self._file.fileno(), 0, os.SEEK_CUR) if self.size else count, self.size)
            if await child.wait():
                raise ImportFailed(f"{self._command[0]} cannot read all of {self.name}: take another copy")
        finally:
            await child.end()
        self._check_tail(tail)

    def _check_head(self, head: bytes) -> None:
        for pattern, (problem, command) in _FILTERS.items():
            if re.match(pattern, head):
                raise ImportFailed(
                    f"{self.name} {problem}: pipe it through `{command}` into `wolfscale import dump -`"
                )

    def _check_tail(self, tail: bytes) -> None:
        if not _END.search(tail):
            raise ImportFailed(
                f"{self.name} is truncated, or is not a dump: it does not end with the line `-- Dump "
                "completed`. If you know that it is complete, as with --compact, append that line"
            )
