"""These metrics describe the write-ahead log on disk."""

from wolfscale.cluster.metrics.metric import Sample, Samples, counter, gauge, histogram
from wolfscale.node.storage.raft_storage import RaftStorage

WRITABLE = gauge("wal_writable", "1 while the log can be written, 0 while its disk is full or fails.")
APPENDED = counter("wal_appended_bytes", "Bytes written to the log's segments.")
WRITES = counter("wal_writes", "Writes to the log's segments.")
FSYNC = histogram("wal_fsync_seconds", "How long a sync of the log took.")
SEGMENTS = gauge("wal_segments", "Files that the log consists of.")
SIZE = gauge("wal_bytes", "Bytes that the log takes.")
FIRST = gauge(
    "wal_first_index", "The oldest record in the log: a server that needs older ones copies a peer's data."
)

METRICS = (WRITABLE, APPENDED, WRITES, FSYNC, SEGMENTS, SIZE, FIRST)


def wal_samples(storage: RaftStorage, disk_problem: str | None) -> Samples:
    """Yield the metric samples for the writes, syncs and segment files of the write-ahead log."""
    counted, segments = storage.statistics, storage.segments()
    yield Sample(WRITABLE, disk_problem is None)
    yield Sample(APPENDED, counted.appended_bytes)
    yield Sample(WRITES, counted.writes)
    yield Sample(FSYNC, counted.fsync_seconds)
    yield Sample(SEGMENTS, len(segments))
    yield Sample(SIZE, sum(segment.bytes for segment in segments))
    yield Sample(FIRST, storage.first_index)
