"""A dump is read as a stream, and unpacked if it is compressed."""

import os
import re
import shutil
import stat
import subprocess
import zipfile
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import IO

import trio

from wolfscale.host.children import in_own_thread, spawn
from wolfscale.importing.errors import ImportFailed

_HEAD_BYTES = 8
_PIECE_BYTES = 1 << 18
_ZIP = rb"PK\x03\x04"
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
    _ZIP: ("is a ZIP archive", "funzip"),
}
"""Text that begins like one of these patterns must first pass through a program."""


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
        self._member: IO[bytes] | None = None
        if not stat.S_ISREG((status := os.fstat(file.fileno())).st_mode):
            return
        self.size = status.st_size
        head = os.pread(file.fileno(), _HEAD_BYTES, 0)
        if packer := next((each for magic, each in _PACKERS.items() if re.match(magic, head)), None):
            if not shutil.which(packer):
                raise ImportFailed(f"{name} is compressed with {packer}: install that program")
            self._command = [packer, "-dc"]
        elif re.match(_ZIP, head):
            self._member = self._open_member()
        else:
            self._check_head(head)

    async def send(
        self, take: Callable[[bytes], Awaitable[None]], progress: Callable[[int, int], None]
    ) -> None:
        """Pass the dump's text on in pieces, and tell `progress` how much of `size` is read.

        Raises:
            ImportFailed: the file is damaged, or is not text.
        """
        count, head = 0, b""

        async def pass_on(piece: bytes) -> None:
            nonlocal count, head
            if count < _HEAD_BYTES:
                self._check_head(head := (head + piece)[:_HEAD_BYTES])
            count += len(piece)
            await take(piece)
            progress(os.lseek(self._file.fileno(), 0, os.SEEK_CUR) if self.size else count, self.size)

        if self._member is not None:
            while piece := await trio.to_thread.run_sync(self._read_member, self._member):
                await pass_on(piece)
            return
        child = await in_own_thread(
            spawn, self._command, stdin=self._file, stdout=subprocess.PIPE, stderr=None
        )
        assert child.stdout is not None
        try:
            async with trio.lowlevel.FdStream(os.dup(child.stdout.fileno())) as stream:
                async for received in stream:
                    await pass_on(bytes(received))
            if await child.wait():
                raise ImportFailed(f"{self._command[0]} cannot read all of {self.name}: take another copy")
        finally:
            await child.end()

    def _open_member(self) -> IO[bytes]:
        with self._unzipping():
            archive = zipfile.ZipFile(self._file)
            # The Finder of macOS adds a file of attributes for each file.
            names = [each for each in archive.namelist() if not re.search(r"^__MACOSX/|/$", each)]
            if len(names) == 1:
                return archive.open(names[0])
        raise ImportFailed(
            f"{self.name} is a ZIP archive of {len(names)} files: unpack it, and pipe those of the dump "
            "into `wolfscale import dump -` in the order in which they must run"
        )

    def _read_member(self, member: IO[bytes]) -> bytes:
        with self._unzipping():
            return member.read(_PIECE_BYTES)

    @contextmanager
    def _unzipping(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # zipfile passes on the errors of each decompressor, and of struct
            raise ImportFailed(
                f"cannot read all of the ZIP archive {self.name} ({error}): take another copy"
            ) from error

    def _check_head(self, head: bytes) -> None:
        for pattern, (problem, command) in _FILTERS.items():
            if re.match(pattern, head):
                raise ImportFailed(
                    f"{self.name} {problem}: pipe it through `{command}` into `wolfscale import dump -`"
                )
