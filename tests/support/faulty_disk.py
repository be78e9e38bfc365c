"""A disk in memory that keeps only what it must: `wolfscale.wal.files.Files` with faults.

Everything not yet synced is a list of small steps: the part of a write in one sector, a file's growth, a
truncation, a name made, moved or removed. A power cut keeps any subset of them. A failed sync forgets the
steps: what it should have written stays readable and is gone after a power cut, as Linux does it.
"""

import copy
import errno
import os
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path

SECTOR_BYTES = 512


class PowerCut(Exception):
    """The operation was not executed, and none will be: take `FaultyDisk.after_power_cut`."""


@dataclass(slots=True, eq=False)
class _Inode:
    content: bytearray = field(default_factory=bytearray)
    """What is read."""
    durable: bytearray = field(default_factory=bytearray)
    locked: bool = False


@dataclass(slots=True)
class _Step:
    """One thing that has happened to a file, or to its name in a directory, and is not durable yet."""

    apply: Callable[[FaultyDisk, _Inode], None]
    inode: _Inode
    directory: Path | None = None


@dataclass(slots=True, kw_only=True)
class Fault:
    """An error that an operation meets."""

    operation: str
    """`write`, `sync`, `truncate`, `create`, `rename`, `remove`, `list` or `sync_directory`."""
    number: int = errno.EIO
    skip: int = 0
    """So many of these operations succeed first."""
    times: int = 1
    written: int = 0
    """So many bytes of the write are written nevertheless."""


class FaultyDisk:
    """A file system that loses what was not synced.

    Attributes:
        capacity_bytes: what all files may take together; None for no bound.
        stop_after: after so many more changing operations, `PowerCut` is raised; None for never.
        operations: how many changing operations there were.
        faults: the errors still to be met.
    """

    def __init__(self, *, sector_bytes: int = SECTOR_BYTES) -> None:
        self.sector_bytes = sector_bytes
        self.capacity_bytes: int | None = None
        self.stop_after: int | None = None
        self.operations = 0
        self.faults: list[Fault] = []
        self._directories: set[Path] = set()
        self._names: dict[Path, _Inode] = {}
        self._durable_names: dict[Path, _Inode] = {}
        self._steps: list[_Step] = []

    @property
    def unsynced(self) -> int:
        """How many steps a power cut may lose."""
        return len(self._steps)

    def after_power_cut(self, keep: Callable[[int], bool]) -> FaultyDisk:
        """The disk as it is found when the power is back; this one is not changed.

        Args:
            keep: whether the step of that number, from 0 to `unsynced - 1` in order, has reached the disk.
        """
        other = self.copy()
        for place, step in enumerate(other._steps):
            if keep(place):
                step.apply(other, step.inode)
        other._steps.clear()
        other._names = dict(other._durable_names)
        for inode in other._names.values():
            inode.content = bytearray(inode.durable)
            inode.locked = False
        other._repair()
        return other

    def after_kill(self) -> FaultyDisk:
        """The disk as another process finds it after this one was killed; this one is not changed."""
        other = self.copy()
        for inode in other._names.values():
            inode.locked = False
        other._repair()
        return other

    def _repair(self) -> None:
        self.faults.clear()
        self.stop_after = None
        self.capacity_bytes = None

    def copy(self) -> FaultyDisk:
        """Another disk in the same state."""

        # Not by `copy.deepcopy`: a test makes thousands of copies, of hundreds of steps each.
        @cache
        def twin(inode: _Inode) -> _Inode:
            return _Inode(inode.content.copy(), inode.durable.copy(), inode.locked)

        other = copy.copy(self)
        other.faults = [copy.copy(fault) for fault in self.faults]
        other._directories = set(self._directories)
        other._names = {path: twin(inode) for path, inode in self._names.items()}
        other._durable_names = {path: twin(inode) for path, inode in self._durable_names.items()}
        other._steps = [_Step(step.apply, twin(step.inode), step.directory) for step in self._steps]
        return other

    def content(self, path: Path) -> bytes:
        """What is read from a file."""
        return bytes(self._names[path].content)

    def set_content(self, path: Path, content: bytes) -> None:
        """Change a file behind everybody's back, durably."""
        inode = self._names[path]
        inode.content = bytearray(content)
        inode.durable = bytearray(content)

    def delete(self, path: Path) -> None:
        """Remove a file behind everybody's back, durably."""
        del self._names[path]
        self._durable_names.pop(path, None)

    def paths(self) -> list[Path]:
        """All files, sorted."""
        return sorted(self._names)

    def _begin(self, operation: str, *, written: Callable[[int], None] | None = None) -> None:
        if self.stop_after is not None:
            if self.stop_after <= 0:
                raise PowerCut(operation)
            self.stop_after -= 1
        self.operations += 1
        for fault in self.faults:
            if fault.operation != operation:
                continue
            if fault.skip:
                fault.skip -= 1
                continue
            fault.times -= 1
            if not fault.times:
                self.faults.remove(fault)
            if written is not None:
                written(fault.written)
            raise OSError(fault.number, os.strerror(fault.number))

    def make_directory(self, path: Path) -> None:
        """See `Files`; durable at once."""
        self._directories.add(path)

    def list(self, directory: Path) -> list[str]:
        """See `Files`."""
        return sorted(path.name for path in self._names if path.parent == directory)

    def create(self, path: Path) -> FaultyFile:
        """See `Files`."""
        if path in self._names:
            raise FileExistsError(errno.EEXIST, "File exists", str(path))
        self._begin("create")
        inode = self._names[path] = _Inode()
        self._steps.append(_Step(partial(_link, path), inode, path.parent))
        return FaultyFile(self, inode)

    def open(self, path: Path, *, writable: bool = False) -> FaultyFile:
        """See `Files`."""
        if path not in self._names:
            raise FileNotFoundError(errno.ENOENT, "No such file", str(path))
        return FaultyFile(self, self._names[path])

    def rename(self, source: Path, target: Path) -> None:
        """See `Files`."""
        self._begin("rename")
        inode = self._names.pop(source)
        self._names[target] = inode
        self._steps.append(_Step(partial(_rename, source, target), inode, target.parent))

    def remove(self, path: Path) -> None:
        """See `Files`."""
        self._begin("remove")
        self._steps.append(_Step(partial(_unlink, path), self._names.pop(path), path.parent))

    def sync_directory(self, directory: Path) -> None:
        """See `Files`."""
        try:
            self._begin("sync_directory")
        except OSError:
            self._settle(lambda step: step.directory == directory, apply=False)
            raise
        self._settle(lambda step: step.directory == directory, apply=True)

    def _settle(self, chosen: Callable[[_Step], bool], *, apply: bool) -> None:
        for step in self._steps:
            if apply and chosen(step):
                step.apply(self, step.inode)
        self._steps = [step for step in self._steps if not chosen(step)]


class FaultyFile:
    """A file of a `FaultyDisk`."""

    def __init__(self, disk: FaultyDisk, inode: _Inode) -> None:
        self._disk = disk
        self._inode = inode
        self._has_lock = False

    def read_at(self, offset: int, size: int) -> bytes:
        """See `File`."""
        return bytes(self._inode.content[offset : offset + size])

    def write_at(self, offset: int, data: bytes) -> None:
        """See `File`."""
        disk = self._disk
        disk._begin("write", written=lambda count: self._write(offset, data[:count]))
        room = len(data)
        if disk.capacity_bytes is not None:
            used = sum(len(inode.content) for inode in disk._names.values())
            room = max(0, len(self._inode.content) - offset) + max(0, disk.capacity_bytes - used)
        self._write(offset, data[:room])
        if room < len(data):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def _write(self, offset: int, data: bytes) -> None:
        if not data:
            return
        inode, steps = self._inode, self._disk._steps
        if offset + len(data) > len(inode.content):
            steps.append(_Step(partial(_write, offset + len(data), b""), inode))
        _put(inode.content, offset, data)
        at = 0
        while at < len(data):
            size = self._disk.sector_bytes - (offset + at) % self._disk.sector_bytes
            steps.append(_Step(partial(_write, offset + at, data[at : at + size]), inode))
            at += size

    def write_zeros(self, offset: int, size: int) -> None:
        """See `File`."""
        self.write_at(offset, bytes(size))

    def size(self) -> int:
        """See `File`."""
        return len(self._inode.content)

    def truncate(self, size: int) -> None:
        """See `File`."""
        self._disk._begin("truncate")
        _resize(self._inode.content, size)
        self._disk._steps.append(_Step(partial(_truncate, size), self._inode))

    def sync(self) -> None:
        """See `File`."""
        try:
            self._disk._begin("sync")
        except OSError:
            self._disk._settle(self._is_of_content, apply=False)
            raise
        self._disk._settle(self._is_of_content, apply=True)

    def _is_of_content(self, step: _Step) -> bool:
        return step.inode is self._inode and step.directory is None

    def lock(self) -> bool:
        """See `File`."""
        if self._inode.locked:
            return False
        self._inode.locked = self._has_lock = True
        return True

    def close(self) -> None:
        """See `File`."""
        if self._has_lock:
            self._inode.locked = False


def _put(content: bytearray, offset: int, data: bytes) -> None:
    if len(content) < offset:
        content.extend(bytes(offset - len(content)))
    content[offset : offset + len(data)] = data


def _resize(content: bytearray, size: int) -> None:
    del content[size:]
    content.extend(bytes(size - len(content)))


def _write(offset: int, data: bytes, _disk: FaultyDisk, inode: _Inode) -> None:
    _put(inode.durable, offset, data)


def _truncate(size: int, _disk: FaultyDisk, inode: _Inode) -> None:
    _resize(inode.durable, size)


def _link(path: Path, disk: FaultyDisk, inode: _Inode) -> None:
    disk._durable_names[path] = inode


def _unlink(path: Path, disk: FaultyDisk, _inode: _Inode) -> None:
    disk._durable_names.pop(path, None)


def _rename(source: Path, target: Path, disk: FaultyDisk, inode: _Inode) -> None:
    if disk._durable_names.get(source) is inode:
        del disk._durable_names[source]
    disk._durable_names[target] = inode
