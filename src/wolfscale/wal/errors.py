"""These errors report failures of the write-ahead log, and their messages name the remedy."""

import errno
from pathlib import Path

from wolfscale.errors import WolfScaleError


class WalError(WolfScaleError):
    """All errors of the write-ahead log derive from this class."""


class WalCorrupt(WalError):
    """Synced bytes of the log are missing or damaged. The failed call changed nothing."""

    def __init__(self, file: Path, offset: int, why: str) -> None:
        self.file = file
        self.offset = offset
        self.why = why
        super().__init__(
            f"{file}, byte {offset}: {why}. This log cannot be trusted: check the disk, then give this node "
            "a new identity and an empty data directory, so that it is filled from the other nodes"
        )


class WalFull(WalError):
    """The disk is full. Nothing was appended, and the call may be retried once space is free."""

    def __init__(self, file: Path, cause: OSError) -> None:
        self.file = file
        super().__init__(
            f"{file}: {cause.strerror or cause}: nothing was appended; free some space on this file system"
        )


class WalWriteFailed(WalError):
    """A write failed for a reason other than disk space. Nothing was appended, and the log is unchanged."""

    def __init__(self, file: Path, cause: OSError) -> None:
        self.file = file
        super().__init__(f"{file}: {cause.strerror or cause}: nothing was appended; check the disk")


class WalSyncFailed(WalError):
    """An fsync failed, so the log refuses all further changes.

    A second fsync may succeed without writing anything, since the kernel forgets the pages that it failed to
    write (LWN 752063, "PostgreSQL's fsync() surprise"). Only reopening the log shows which records are
    durable.
    """

    def __init__(self, file: Path, cause: OSError) -> None:
        self.file = file
        super().__init__(
            f"{file}: {cause.strerror or cause}: what the disk holds is unknown, so nothing more is "
            "written; check the disk and start this node again"
        )


class WalBusy(WalError):
    """Another process has the log open."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        super().__init__(f"{directory} is in use by another process: two nodes cannot share a data directory")


class WalOutOfRange(WalError):
    """The requested record is not in the log."""

    def __init__(self, index: int, first_index: int, last_index: int) -> None:
        self.index = index
        self.first_index = first_index
        self.last_index = last_index
        super().__init__(f"record {index} is not in the log, which holds {first_index} to {last_index}")


def is_full(cause: OSError) -> bool:
    """Return whether an error reports a full disk, an exceeded quota or a file size limit."""
    return cause.errno in {errno.ENOSPC, errno.EDQUOT, errno.EFBIG}
