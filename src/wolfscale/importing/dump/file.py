"""A dump is read as a stream, and its first and last lines show whether it is whole."""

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
_PACKERS = {
    rb"\x1f\x8b": "gzip",
    rb"BZh": "bzip2",
    rb"\xfd7zXZ": "xz",
    # pzstd begins with a skippable frame (RFC 8878, 3.1.2).
    rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18": "zstd",
}
_FILTERS = {
    **{magic: ("is compressed", f"{program} -dc") for magic, program in _PACKERS.items()},
    rb"\xff\xfe|\xfe\xff": ("is in UTF-16, which may have damaged its values", "iconv -f UTF-16 -t UTF-8"),
    rb"[^\n]*\r\n": ("has the line ends of Windows", r"sed 's/\r$//'"),
}
"""Text that begins like one of these patterns must first pass through a program."""
# phpMyAdmin ends by restoring a variable, as does mariadb-dump with --skip-comments.
_END = re.compile(
    rb"(\n-- Dump completed[^\n]*|=@OLD_(SQL_NOTES|NOTE_VERBOSITY|COLLATION_CONNECTION) \*/;)\s*\Z"
)
_PHPMYADMIN = b"-- phpMyAdmin SQL Dump"
_END_OF_PHPMYADMIN = re.compile(rb"[;\n](COMMIT|SET FOREIGN_KEY_CHECKS=1);\s*\Z")
"""Without a character set phpMyAdmin ends like this, whereas mariadb-dump may commit after each table."""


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
        if packer := next((each for magic, each in _PACKERS.items() if re.match(magic, head)), None):
            if not shutil.which(packer):
                raise ImportFailed(f"{name} is compressed with {packer}: install that program")
            self._command = [packer, "-dc"]
        else:
            self._check_head(head)
            self._check_tail(head, os.pread(file.fileno(), _EDGE_BYTES, max(0, self.size - _EDGE_BYTES)))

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
        count, head, tail = 0, b"", b""
        try:
            async with trio.lowlevel.FdStream(os.dup(child.stdout.fileno())) as stream:
                async for piece in stream:
                    if count < _EDGE_BYTES:
                        self._check_head(head := (head + piece)[:_EDGE_BYTES])
                    count, tail = count + len(piece), (tail + piece)[-_EDGE_BYTES:]
                    await take(bytes(piece))
                    progress(os.lseek(self._file.fileno(), 0, os.SEEK_CUR) if self.size else count, self.size)
            if await child.wait():
                raise ImportFailed(f"{self._command[0]} cannot read all of {self.name}: take another copy")
        finally:
            await child.end()
        self._check_tail(head, tail)

    def _check_head(self, head: bytes) -> None:
        for pattern, (problem, command) in _FILTERS.items():
            if re.match(pattern, head):
                raise ImportFailed(
                    f"{self.name} {problem}: pipe it through `{command}` into `wolfscale import dump -`"
                )

    def _check_tail(self, head: bytes, tail: bytes) -> None:
        if not (_END.search(tail) or (_PHPMYADMIN in head and _END_OF_PHPMYADMIN.search(tail))):
            raise ImportFailed(
                f"{self.name} is truncated, or is not a dump: it lacks the last line of mariadb-dump or "
                "phpMyAdmin. If you know that it is complete, as with --compact, append the line "
                "`-- Dump completed`"
            )
