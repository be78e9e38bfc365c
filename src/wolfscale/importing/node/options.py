"""A node passes these options to the process that follows an import's source, on its standard input."""

from wolfscale.cluster.child_process import ChildOptions


class ImportOptions(ChildOptions, frozen=True, kw_only=True):
    """These options hold for the whole life of the process.

    Attributes:
        addresses: the peer addresses of the members.
        temporary_directory: a directory on disk, since /tmp may be in memory.
    """

    addresses: tuple[str, ...]
    temporary_directory: str | None = None
