"""A Prometheus registry collects all metrics of one running node."""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import accumulate
from typing import cast

import prometheus_client.core as prometheus
from prometheus_client import CollectorRegistry
from prometheus_client.registry import Collector
from prometheus_client.utils import floatToGoString

from wolfscale.api.health import cluster_summary, spare_voters
from wolfscale.api.services import StatusSource
from wolfscale.api.serving.requests import RequestCounts
from wolfscale.cluster.metrics.backups import backup_samples
from wolfscale.cluster.metrics.database import (
    database_samples,
    lifecycle_samples,
    verification_samples,
)
from wolfscale.cluster.metrics.imports import import_samples
from wolfscale.cluster.metrics.metric import Kind, Metric, Sample
from wolfscale.cluster.metrics.process import IDS, process_samples, request_samples, slowness_samples
from wolfscale.cluster.metrics.proxy import proxy_samples
from wolfscale.cluster.metrics.raft import failover_samples, peer_samples, raft_samples
from wolfscale.cluster.metrics.replication import binlog_server_samples, capture_samples
from wolfscale.cluster.metrics.table import METRICS
from wolfscale.cluster.metrics.wal import wal_samples
from wolfscale.common.reports.histogram import Histogram
from wolfscale.node.node import Node
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.members.notice import MemberNotice


class SampleCollector(Collector):
    """This Prometheus collector reads all samples afresh at each scrape.

    Args:
        samples: the function that reads the live objects; it must be fast.
    """

    def __init__(self, samples: Callable[[], Iterable[Sample]]) -> None:
        self._samples = samples

    def collect(self) -> Iterator[prometheus.Metric]:
        """Yield a metric family for each metric that has samples, in the order of `METRICS`."""
        found: dict[Metric, list[Sample]] = {}
        for sample in self._samples():
            found.setdefault(sample.metric, []).append(sample)
        for metric in METRICS:
            if metric in found:
                yield _family(metric, found[metric])


def registry_of(samples: Callable[[], Iterable[Sample]]) -> CollectorRegistry:
    """Return a private Prometheus registry that contains only the given samples."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(SampleCollector(samples))
    return registry


def _family(metric: Metric, samples: Iterable[Sample]) -> prometheus.Metric:
    name, meaning, labels = metric.name, metric.meaning, metric.labels
    match metric.kind:
        case Kind.GAUGE:
            gauge = prometheus.GaugeMetricFamily(name, meaning, labels=labels)
            for sample in samples:
                gauge.add_metric(sample.labels, float(cast(float, sample.value)))
            return gauge
        case Kind.COUNTER:
            counter = prometheus.CounterMetricFamily(name, meaning, labels=labels)
            for sample in samples:
                counter.add_metric(sample.labels, float(cast(float, sample.value)))
            return counter
        case Kind.HISTOGRAM:
            histogram = prometheus.HistogramMetricFamily(name, meaning, labels=labels)
            for sample in samples:
                value = cast(Histogram, sample.value)
                histogram.add_metric(sample.labels, _buckets(value), value.total)
            return histogram
        case Kind.INFO:
            info = prometheus.InfoMetricFamily(name, meaning)
            for sample in samples:
                info.add_metric((), dict(cast(Mapping[str, str], sample.value)))
            return info
        case Kind.STATES:
            states = prometheus.StateSetMetricFamily(name, meaning)
            for sample in samples:
                states.add_metric((), dict(cast(Mapping[str, bool], sample.value)))
            return states


def _buckets(histogram: Histogram) -> list[tuple[str, float]]:
    """Return a histogram's buckets with cumulative counts, as Prometheus expects them."""
    bounds = [*map(floatToGoString, histogram.bounds), "+Inf"]
    return [(bound, float(count)) for bound, count in zip(bounds, accumulate(histogram.counts), strict=True)]


def build_registry(
    *,
    node: Node,
    storage: RaftStorage,
    database: tuple[Lifecycle, BinlogServer] | None,
    notice: Callable[[], MemberNotice],
    status: StatusSource,
    requests: RequestCounts,
    ids_given: Callable[[], int],
) -> CollectorRegistry:
    """Return a Prometheus registry that reads the given parts of a node at each scrape.

    Args:
        node: the Raft node.
        storage: the storage of the node's log.
        database: the lifecycle and the binlog server of the node's MariaDB; None on a witness.
        notice: a function that returns the node's own notice (member status).
        status: the source of the node status that the HTTP API shows.
        requests: the counters of HTTP requests.
        ids_given: a function that returns how many ids the node has generated.
    """

    def samples() -> Iterator[Sample]:
        seen, shown, own_notice = node.status(), status.status(), notice()
        yield from raft_samples(seen, node.statistics, spare_voters(cluster_summary(shown)))
        if shown.failover is not None:
            yield from failover_samples(shown.failover)
        if shown.verification is not None:
            yield from verification_samples(shown.verification)
        if shown.backup is not None:
            yield from backup_samples(shown.backup, time.time())
        if shown.importing is not None:
            yield from import_samples(shown.importing)
        yield from peer_samples(seen)
        yield from wal_samples(storage, seen.disk_problem)
        yield from database_samples(own_notice, shown.applied.lag_seconds)
        if database is not None:
            lifecycle, binlog_server = database
            yield from lifecycle_samples(lifecycle.statistics)
            yield from capture_samples(lifecycle.statistics.capture)
            yield from binlog_server_samples(binlog_server)
        if shown.proxy is not None:
            yield from proxy_samples(shown.proxy)
        yield from process_samples(node.name, node.id, shown.process, own_notice.host)
        yield from slowness_samples(own_notice.slowness)
        yield Sample(IDS, ids_given())
        yield from request_samples(requests)

    return registry_of(samples)
