"""These exceptions report failures to start, stop, adopt or clone a node's MariaDB server."""

from collections.abc import Sequence
from pathlib import Path

from wolfscale.replication.errors import ReplicationError


class ServerUnsupported(ReplicationError):
    """The server's program is missing, is not MariaDB, or is too old."""


class ServerStartFailed(ReplicationError):
    """The MariaDB server did not start.

    Attributes:
        log: the server's error log since this start; may be empty.
    """

    data_may_be_why = True
    """The flag is true if the data may be the cause, so that a clone may help."""

    def __init__(self, what: str, log: str = "") -> None:
        super().__init__(what)
        self.log = log


class ServerHindered(ServerStartFailed):
    """The server cannot start because of its options, a port, memory or the disk, not because of its data."""

    data_may_be_why = False


class AccountRefused(ServerStartFailed):
    """The server runs but refuses the login of the node's account."""

    data_may_be_why = False


class ServerElsewhere(ServerStartFailed):
    """The running server does not use the configured socket or data directory."""

    data_may_be_why = False


class ServerFilesRefused(ReplicationError):
    """The server's program rejects its option files."""


class OptionsRejected(ServerFilesRefused):
    """The server would certainly not start with its options, whichever user has asked."""


class TakeOverRefused(ReplicationError):
    """The node cannot take an external server over yet; the server keeps running as before."""


class SettingsRefused(ReplicationError):
    """An external server's configuration lacks lines that only a restart brings into effect.

    Attributes:
        missing: the lines to add, each with its reason.
    """

    def __init__(self, lines: Sequence[tuple[str, str]], where: str = "[mariadbd] in my.cnf") -> None:
        self.missing = tuple(lines)
        text = "".join(f"\n    {line}    # {reason}" for line, reason in lines)
        super().__init__(
            f"the MariaDB server cannot be used with its present configuration. Add to {where}; the node "
            f"then continues by itself:{text}"
        )


class ServerCommandFailed(ReplicationError):
    """A command that starts, stops or kills an external server failed."""


class DataDirectoryUnusable(ReplicationError):
    """The data directory cannot be created, reached or replaced."""


class RecordDamaged(ReplicationError):
    """The node's state file for its database cannot be read."""

    def __init__(self, path: Path, why: str) -> None:
        super().__init__(
            f"{path} is damaged ({why}), so this node cannot know whether its data is whole. Delete it: "
            "the node then replaces its data by a clone of a peer's."
        )
        self.path = path


class CloneFailed(ReplicationError):
    """A clone from a peer failed; it may be retried."""


class FileCorrupt(CloneFailed):
    """mariadb-backup has found a corrupt page in a file of the server that it copies.

    Attributes:
        path: the file's path.
    """

    def __init__(self, path: Path) -> None:
        super().__init__(f"mariadb-backup found a corrupt page in {path}: check that disk")
        self.path = path
