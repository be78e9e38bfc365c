"""These exceptions report failures of backups, binlog archives and restores."""

from wolfscale.errors import WolfScaleError, first_leaf


class BackupError(WolfScaleError):
    """All errors of backups and restores derive from this class."""


class BackupUnreadable(BackupError):
    """The given file is not a backup, or is incomplete or damaged.

    Attributes:
        name: the backup at fault, which may be the base of the one that was wanted.
    """

    def __init__(self, name: str, why: str) -> None:
        self.name = name
        super().__init__(f"{name} {why}")


class BackupNotWritten(BackupError):
    """A backup failed, and any part of it that was written is useless."""


class FullBackupNeeded(BackupNotWritten):
    """A differential backup was given up, since it is impossible or a full one is better."""


class ArchiveUnusable(BackupError):
    """The directory is not a binlog archive, or the archive does not match the backup or the cluster."""


class LogBroken(ArchiveUnusable):
    """An archive is damaged or has a gap; the transactions before that place are good."""


class StoreFailed(BackupError):
    """The store of the automatic backups cannot be reached, or has refused a request."""


class RestoreRefused(BackupError):
    """A backup cannot be restored here; nothing was changed."""


def first_error(error: BaseException) -> BaseException:
    """Return an error, or the first of a group, in which a broken pipe is only the consequence of another."""
    if isinstance(error, BaseExceptionGroup):
        error = error.split(BrokenPipeError)[1] or error
    return first_leaf(error)
