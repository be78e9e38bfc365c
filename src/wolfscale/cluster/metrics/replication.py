"""These metrics describe the capture of the primary's binlog, and the binlog server for the replica."""

from wolfscale.cluster.metrics.metric import Sample, Samples, counter, gauge, histogram
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.capture.groups import CaptureStatistics

GROUPS = counter("capture_groups", "Transactions that were captured from the primary.")
NON_TRANSACTIONAL = counter(
    "capture_not_plain_groups", "Captured groups that are non-transactional (DDL, accounts)."
)
FRAGMENTS = counter("capture_fragments", "Log entries that captured transactions became.")
BYTES = counter("capture_bytes", "Bytes of binlog events in captured transactions.")
RESENT = counter("capture_resent_groups", "Transactions that the primary sent again after a reconnect.")
CONNECTIONS = counter("capture_connections", "Connections to the primary's binlog.")
ACKS = counter("capture_acknowledgements", "Acknowledgements sent; one serves many transactions.")
PAUSES = counter("capture_pauses", "Times that capturing waited for this node's disk.")
HELD = counter(
    "flow_control_seconds", "Seconds for which the leader kept commits waiting, so that followers catch up."
)
ACK_SECONDS = histogram(
    "capture_ack_seconds", "From a transaction's end on the wire to its acknowledgement: what a commit waits."
)

FED_GROUPS = counter("feed_groups", "Transactions that were served to this node's MariaDB.")
FED_NON_TRANSACTIONAL = counter(
    "feed_not_plain_groups", "Groups served apart, as they are non-transactional."
)
FED_BYTES = counter("feed_bytes", "Bytes that were sent to this node's MariaDB.")
FEED_CONNECTED = gauge("feed_connected", "1 while MariaDB's replica threads are connected.")
FEED_CONNECTIONS = counter("feed_connections", "Connections of MariaDB's replica threads.")
FEED_REFUSED = counter(
    "feed_refused_dumps", "Requests of MariaDB's replica threads that the log could not serve."
)

METRICS = (
    *(GROUPS, NON_TRANSACTIONAL, FRAGMENTS, BYTES, RESENT, CONNECTIONS, ACKS, PAUSES, HELD, ACK_SECONDS),
    *(FED_GROUPS, FED_NON_TRANSACTIONAL, FED_BYTES, FEED_CONNECTED, FEED_CONNECTIONS, FEED_REFUSED),
)


def capture_samples(counted: CaptureStatistics) -> Samples:
    """Yield the metric samples for binlog capture, summed over all of this node's terms as primary."""
    yield Sample(GROUPS, counted.groups)
    yield Sample(NON_TRANSACTIONAL, counted.non_transactional)
    yield Sample(FRAGMENTS, counted.fragments)
    yield Sample(BYTES, counted.bytes)
    yield Sample(RESENT, counted.resent)
    yield Sample(CONNECTIONS, counted.connections)
    yield Sample(ACKS, counted.acknowledgements)
    yield Sample(PAUSES, counted.pauses)
    yield Sample(HELD, counted.held_seconds)
    yield Sample(ACK_SECONDS, counted.ack_seconds)


def binlog_server_samples(binlog_server: BinlogServer) -> Samples:
    """Yield the metric samples for the binlog server that this node's MariaDB replicates from."""
    counted = binlog_server.statistics
    yield Sample(FED_GROUPS, counted.groups)
    yield Sample(FED_NON_TRANSACTIONAL, counted.non_transactional)
    yield Sample(FED_BYTES, counted.bytes)
    yield Sample(FEED_CONNECTED, binlog_server.connected)
    yield Sample(FEED_CONNECTIONS, counted.connections)
    yield Sample(FEED_REFUSED, counted.refused)
