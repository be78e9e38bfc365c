"""A node passes these options to a new keeper process, as the first line of its standard input."""

from pathlib import Path

from wolfscale.app.child_process import ChildOptions
from wolfscale.backup.keeper.orders import Schedule


class KeeperOptions(ChildOptions, frozen=True, kw_only=True):
    """These options hold for a keeper's whole life; each further line of its input has `Orders`.

    Attributes:
        target: the store.
        rclone_config: rclone's configuration, if one is named.
        schedule: the times of uploads and expiry.
        spool: the directory for files that wait for their upload.
    """

    target: str
    rclone_config: Path | None
    schedule: Schedule
    spool: Path
