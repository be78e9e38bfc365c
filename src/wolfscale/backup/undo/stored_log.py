"""The store of backups supplies the part of the log that the members have dropped. These calls block."""

from collections.abc import Callable, Generator, Sequence
from contextlib import closing
from itertools import dropwhile

from wolfscale.backup.archive import events_of, reading
from wolfscale.backup.store.clusters import cluster_directories, read_catalog
from wolfscale.backup.store.download import opened
from wolfscale.backup.store.names import LogFile
from wolfscale.backup.store.rclone import Remote
from wolfscale.mysql.binlog.events import gtid_of


def stored_events(
    store: Remote, oldest: bytes, is_wanted: Callable[[LogFile], bool], after: float
) -> Generator[bytes]:
    """Yield the events from the first wanted file to the one in which a member's log begins, without a gap.

    Args:
        store: the store, which may hold other clusters with the same GTIDs.
        oldest: the member's first Gtid event. With its time and position, only this cluster's files have it.
        is_wanted: says whether a file is late enough.
        after: a GTID sequence number that the first file must continue or include.

    Raises:
        StoreFailed, LogBroken: the store or a file cannot be read.
    """
    sequence = gtid_of(oldest).sequence
    for directory in cluster_directories(store):
        for span in read_catalog(directory).spans():
            files = [file for file in span.files if file.after < sequence]
            files = list(dropwhile(lambda file: not is_wanted(file), files))
            if files and files[0].after <= after and files[-1].last.sequence >= sequence:
                with closing(_events(directory, files[-1:])) as last:
                    is_own = oldest in last
                if is_own:
                    yield from _events(directory, files)
                    return


def _events(directory: Remote, files: Sequence[LogFile]) -> Generator[bytes]:
    with closing(opened(directory, {file.name: file.size for file in files}, None)) as downloads:
        for file in downloads:
            with reading(file) as log:
                yield from events_of(log)
