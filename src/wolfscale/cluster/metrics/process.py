"""These metrics describe the node's own process, disk and HTTP API."""

import os
import resource
from pathlib import Path

from wolfscale import __version__
from wolfscale.api.models import ProcessStatus
from wolfscale.api.serving.requests import RequestCounts
from wolfscale.cluster.metrics.metric import Sample, Samples, counter, gauge, histogram, info
from wolfscale.replication.members.notice import HostNotice
from wolfscale.replication.members.slowness import Resource, SlownessNotice

NODE = info("node", "Name, identity and version of this node.")
UPTIME = gauge("process_uptime_seconds", "How long the node's process has run.")
CPU = counter("process_cpu_seconds", "Processor time that the node's process has used.")
BUSY = gauge(
    "process_busy_ratio",
    "Share of the last 30 s in which a process (`node`, `worker-0`, ...) ran or waited for a core; near 1 it "
    "is saturated.",
    "process",
)
WAITING = gauge("process_waiting_ratio", "Share of the last 30 s in which it waited for a core.", "process")
DELAY = gauge(
    "delay_seconds",
    "Usual duration of a recent sync of the log (`disk`), or time by which the node runs late (`processor`).",
    "resource",
)
SLOW = gauge("slow", "1 while the node is far slower than the others because of that resource.", "resource")
RSS = gauge("process_resident_bytes", "Memory that the node's process holds.")
FDS = gauge("process_open_fds", "Files, sockets and pipes that the node's process has open.")
FDS_LIMIT = gauge("process_max_fds", "Files, sockets and pipes that the node's process may have open.")
DISK_TOTAL = gauge(
    "disk_total_bytes",
    "Size of the node's fullest file system: the data directory's, the log's or MariaDB's.",
)
DISK_FREE = gauge("disk_free_bytes", "Free space in that file system.")
CERTIFICATE_END = gauge(
    "certificate_expiry_timestamp_seconds",
    "When the first of the certificates that the configuration names expires; absent without any.",
)
IDS = counter("ids_given", "Snowflake ids that this node has given, by SQL and HTTP.")
REQUESTS = counter("api_requests", "HTTP requests that were answered.", "method", "route", "status")
REQUEST_SECONDS = histogram("api_request_seconds", "How long an HTTP request took.")

METRICS = (
    *(NODE, UPTIME, CPU, BUSY, WAITING, DELAY, SLOW, RSS, FDS, FDS_LIMIT, DISK_TOTAL, DISK_FREE),
    CERTIFICATE_END,
    *(IDS, REQUESTS, REQUEST_SECONDS),
)


def process_samples(name: str, id: str, process: ProcessStatus, host: HostNotice) -> Samples:
    """Yield the metric samples for the node's process, disk space and certificate expiry."""
    used = resource.getrusage(resource.RUSAGE_SELF)
    yield Sample(NODE, {"name": name, "id": id, "version": __version__})
    yield Sample(UPTIME, process.uptime_seconds)
    yield Sample(CPU, used.ru_utime + used.ru_stime)
    workers = {f"worker-{number}": load for number, load in enumerate(host.worker_loads)}
    for label, load in {"node": host.process_load, **workers}.items():
        yield Sample(BUSY, load.busy, (label,))
        yield Sample(WAITING, load.waiting, (label,))
    yield Sample(RSS, process.rss_bytes)
    yield Sample(FDS, len(os.listdir(Path("/proc/self/fd"))))
    yield Sample(FDS_LIMIT, resource.getrlimit(resource.RLIMIT_NOFILE)[0])
    if host.disk_total_bytes:
        yield Sample(DISK_TOTAL, host.disk_total_bytes)
        yield Sample(DISK_FREE, host.disk_free_bytes)
    if host.certificate_ends:
        yield Sample(CERTIFICATE_END, host.certificate_ends)


def slowness_samples(slowness: SlownessNotice) -> Samples:
    """Yield the metric samples for the node's delays, and for whether they make it slow."""
    for cause in Resource:
        yield Sample(SLOW, int(slowness.cause == cause), (cause.value,))
    for name, measured in slowness.measured.items():
        yield Sample(DELAY, measured.delay_seconds, (name,))


def request_samples(counts: RequestCounts) -> Samples:
    """Yield the metric samples for the number and duration of HTTP requests."""
    for (method, route, status), count in sorted(counts.responses.items()):
        yield Sample(REQUESTS, count, (method, route, str(status)))
    yield Sample(REQUEST_SECONDS, counts.seconds)
