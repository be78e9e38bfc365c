"""A store has one directory for each cluster, which these blocking functions find and read."""

from collections.abc import Collection

from wolfscale.backup.errors import StoreFailed
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.names import (
    CLUSTER_PREFIX,
    MANIFESTS,
    SUSPICIONS,
    TermMark,
    term_marks,
)
from wolfscale.backup.store.rclone import Remote


def cluster_directories(target: Remote) -> list[Remote]:
    """Return the clusters' directories in a store, or the target itself if it is such a directory.

    Raises:
        StoreFailed: the store cannot be read.
    """
    names = target.names()
    if term_marks(names):
        return [target]
    found = sorted(name for name in names if name.startswith(CLUSTER_PREFIX) and name.endswith("/"))
    return [target.within(name.removesuffix("/")) for name in found]


def own_directory(
    target: Remote, history: Collection[TermMark], known: Remote | None = None
) -> Remote | None:
    """Return the directory whose newest mark is in a cluster's history, or None if the store has none.

    Args:
        target: the store.
        history: the marks of the cluster's terms.
        known: the directory that was found before. It counts without any mark, since a store's own rules may
            delete files by their age.

    Raises:
        StoreFailed: the store cannot be read, or the target is another cluster's directory.
    """
    own: dict[TermMark, Remote] = {}
    unmarked: Remote | None = None
    for directory in cluster_directories(target):
        marks = term_marks(directory.names())
        if not marks and directory == known:
            unmarked = known
        elif marks and marks[-1] in history:
            own[marks[-1]] = directory
        elif directory is target:
            raise StoreFailed(f"{target.path} holds another cluster's backups: name the directory above it")
    return own[max(own)] if own else unmarked


def read_catalog(directory: Remote) -> Catalog:
    """List a cluster's directory, and read its manifests and suspicions.

    Raises:
        StoreFailed: the store cannot be read.
    """
    # A manifest that is read first finds all of its parts in the listing.
    manifests = directory.within(MANIFESTS).text()
    sizes = directory.sizes()
    has_suspicions = any(name.startswith(f"{SUSPICIONS}/") for name in sizes)
    return Catalog.of(sizes, manifests, directory.within(SUSPICIONS).text() if has_suspicions else "")
