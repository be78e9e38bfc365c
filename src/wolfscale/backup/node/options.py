"""A node passes these options to a new uploader process, as the first line of its standard input."""

from pathlib import Path

from wolfscale.cluster.child_process import ChildOptions


class UploaderOptions(ChildOptions, frozen=True, kw_only=True):
    """These options hold for an uploader's whole life; each further line of its input has `Orders`.

    Attributes:
        target: the store.
        rclone_config: rclone's configuration, if one is named.
        spool: the directory for files that wait for their upload.
    """

    target: str
    rclone_config: Path | None
    spool: Path
