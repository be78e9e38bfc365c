"""The recorder samples a node's performance once a second, and keeps the node's notable events."""

import math
import os
import time
from array import array
from collections import deque
from collections.abc import Callable, Mapping, Sequence

import trio

from wolfscale.api.dashboard_models import Event, History, HistorySeries
from wolfscale.api.models import ProxyStatus
from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.status.events import EventLog
from wolfscale.cluster.status.loads import Loads
from wolfscale.common import logs
from wolfscale.common.reports.histogram import counts_between, quantile
from wolfscale.common.tasks.timers import next_aligned, sleep_aligned
from wolfscale.node.node import Node
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.members.notice import CommitLatency, Load, decode_notice

REFUSALS_SECONDS = 10.0
"""Refused statements are counted and reported as one event at most this often."""
FLOW_CONTROL_SAMPLES = 10
"""Flow control is reported as the mean over this many seconds, since it may delay a few commits for long."""
KEPT_SAMPLES = 600
INTERVAL_SECONDS = 1
NAMES = tuple(HistorySeries.model_fields)


class Samples:
    """A ring buffer stores a node's most recent samples in a fixed 8 bytes per value.

    Args:
        kept: the number of samples to keep.
    """

    def __init__(self, kept: int = KEPT_SAMPLES) -> None:
        self._kept = kept
        self._series = {name: array("d", [math.nan]) * kept for name in NAMES}
        self._taken = 0
        self._end_time = 0.0

    def add(self, time: float, values: Mapping[str, float | None]) -> None:
        """Add a sample taken at `time` (Unix time); record any missing value as unknown."""
        place = self._taken % self._kept
        for name, series in self._series.items():
            value = values.get(name)
            series[place] = math.nan if value is None else round(value, 3)
        self._taken += 1
        self._end_time = time

    def add_gap(self, samples: int) -> None:
        """Record a gap for the given number of samples that could not be taken."""
        for _ in range(min(samples, self._kept)):
            self.add(self._end_time, {})

    def history(self) -> History:
        """Return all stored samples, oldest first."""
        if self._taken < self._kept:
            ordered = {name: values[: self._taken] for name, values in self._series.items()}
        else:
            oldest = self._taken % self._kept
            ordered = {name: values[oldest:] + values[:oldest] for name, values in self._series.items()}
        # Only NaN differs from itself.
        series = {
            name: tuple([None if value != value else value for value in values])  # noqa: PLR0124
            for name, values in ordered.items()
        }
        # Skip validation: checking thousands of floats would cost more than building them.
        return History.model_construct(
            interval_seconds=INTERVAL_SECONDS,
            end_time=self._end_time,
            series=HistorySeries.model_construct(None, **series),
        )


class Recorder:
    """The recorder keeps the samples and events of a node's last minutes, as a `HistorySource`.

    Args:
        node: the Raft node.
        storage: the storage of the node's log.
        lifecycle: the lifecycle of the node's MariaDB; None on a witness.
        proxy: a function that returns the proxy's status, or None if the node has no proxy.
        worker_ids: a function that returns the process id of each proxy worker, or None while it has none.
        announcement: the object that publishes the measured commit latency and loads.
    """

    def __init__(
        self,
        *,
        node: Node,
        storage: RaftStorage,
        lifecycle: Lifecycle | None,
        proxy: Callable[[], ProxyStatus | None],
        worker_ids: Callable[[], Sequence[int | None]],
        announcement: Announcement,
    ) -> None:
        self._node = node
        self._storage = storage
        self._lifecycle = lifecycle
        self._proxy = proxy
        self._worker_ids = worker_ids
        self._loads = Loads()
        self._announcement = announcement
        self._samples = Samples()
        self._events = EventLog()
        self._rates = Rates()
        self._commit_counts: Sequence[int] = tuple(node.statistics.commit_seconds.counts)
        self._held = Rates()
        self._held_shares: deque[float] = deque(maxlen=FLOW_CONTROL_SAMPLES)
        self._refused_seen = 0
        self._refused_reported_at = float("-inf")
        self._diverged_seen = 0

    def history(self) -> History:
        """Return the node's samples of the last minutes."""
        return self._samples.history()

    def events(self) -> tuple[Event, ...]:
        """Return the node's most recent events, newest first."""
        return self._events.newest_first()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Record samples and events until cancelled; report the task as started once events are captured."""
        with logs.subscription(self._events.receive):
            task_status.started()
            async with trio.open_nursery() as nursery:
                self._announcement.side_tasks.start(
                    nursery, "performance samples", self._sample, after_failure=self._withdraw
                )
                while True:
                    # The choice of a leader rests on this, so it is no part of the side task.
                    self._announcement.log_problem = self._node.status().disk_problem or ""
                    await sleep_aligned(INTERVAL_SECONDS)

    async def _sample(self) -> None:
        self._samples = Samples()  # samples have no times of their own, so a pause would misdate older ones
        await take_regularly(self._take, self._samples.add_gap)

    def _withdraw(self) -> None:
        self._announcement.show(commit_latency=CommitLatency(), sessions=None)
        self._announcement.show_of_host(process_load=Load(), worker_loads=())

    def _take(self) -> None:
        node, lifecycle = self._node, self._lifecycle
        latency = self._commit_latency()
        proxy = self._proxy()
        sessions = proxy.sessions if proxy is not None else None
        self._announcement.show(pace=latency if node.is_leader else CommitLatency(), sessions=sessions)
        counters = proxy.counters if proxy is not None else {}
        now = time.monotonic()
        own, *workers = self._loads.measure(now, [os.getpid(), *self._worker_ids()])
        self._announcement.show_of_host(process_load=own, worker_loads=tuple(workers))
        committed = lifecycle.committed_sequence if lifecycle is not None else node.commit_index
        rates = self._rates.since(
            now,
            {
                # Treat 0 as unknown, or all earlier commits would count as one second's after the start.
                "commits_per_second": committed or None,
                "local_per_second": counters.get("local_statements"),
                "leader_per_second": counters.get("leader_statements"),
                "log_bytes_per_second": self._storage.statistics.appended_bytes,
            },
        )
        lag = lag_groups(committed, lifecycle.applied_sequence) if lifecycle is not None else None
        self._samples.add(
            time.time(),
            {
                **rates,
                "commit_p50_ms": latency.commit_p50_ms,
                "commit_p99_ms": latency.commit_p99_ms,
                "sessions": sessions,
                "lag_groups": lag,
                "lag_seconds": _lag_seconds(lifecycle) if lifecycle is not None else None,
            },
        )
        self._report_refusals(counters.get("refused_statements", 0), now)
        self._report_diverged(counters.get("programs_cut_loose", 0))

    def _commit_latency(self) -> CommitLatency:
        """Return the commit latency of the last second, measured here or taken from the leader's notice."""
        node = self._node
        measured = node.statistics.commit_seconds
        counts = tuple(measured.counts)
        fresh = counts_between(self._commit_counts, counts)
        self._commit_counts = counts
        held = self._lifecycle.statistics.capture.held_seconds if self._lifecycle is not None else None
        self._held_shares.append(self._held.since(time.monotonic(), {"held": held})["held"] or 0.0)
        if node.is_leader:
            return CommitLatency(
                commit_p50_ms=_milliseconds(quantile(measured.bounds, fresh, 0.5)),
                commit_p99_ms=_milliseconds(quantile(measured.bounds, fresh, 0.99)),
                flow_control_share=round(min(1.0, sum(self._held_shares) / len(self._held_shares)), 2),
            )
        leader = node.leader
        notice = node.notices.get(leader.id) if leader is not None else None
        return decode_notice(notice.data).pace if notice is not None else CommitLatency()

    def _report_refusals(self, refused: int, now: float) -> None:
        count = refused - self._refused_seen
        if count < 0:
            self._refused_seen = refused
        elif count and now - self._refused_reported_at >= REFUSALS_SECONDS:
            self._refused_seen, self._refused_reported_at = refused, now
            event = Event(
                time=time.time(), kind="refusal", text="statements refused", fields={"count": str(count)}
            )
            self._events.add(event)

    def _report_diverged(self, total: int) -> None:
        count, self._diverged_seen = total - self._diverged_seen, total
        if count > 0:
            event = Event(
                time=time.time(),
                kind="divergence",
                text="a stored program has set a protected variable, so data may differ: "
                "run `wolfscale verify`",
                fields={"count": str(count)},
            )
            self._events.add(event)


async def take_regularly(take: Callable[[], None], miss: Callable[[int], None]) -> None:
    """Call `take` once a second until cancelled, and call `miss` with the number of any skipped seconds.

    Seconds are skipped when the process is stopped or starved, or the clock jumps. `miss` is called before
    the next `take`.
    """
    take()
    due = next_aligned(INTERVAL_SECONDS)
    while True:
        await trio.sleep_until(due)
        missed = int((trio.current_time() - due) // INTERVAL_SECONDS)
        if missed > 0:
            miss(missed)
            due += missed * INTERVAL_SECONDS
        take()
        due += INTERVAL_SECONDS


class Rates:
    """This class converts growing counters into rates per second."""

    def __init__(self) -> None:
        self._at = 0.0
        self._values: dict[str, float] = {}

    def since(self, now: float, values: Mapping[str, float | None]) -> dict[str, float | None]:
        """Return each counter's growth per second since the last call, or None if either value is unknown."""
        seconds, self._at = now - self._at, now
        rates: dict[str, float | None] = {}
        for name, value in values.items():
            before = self._values.pop(name, None)
            known = value is not None and before is not None and seconds > 0
            # A total can drop slightly when a worker exits and some of its counts are lost.
            rates[name] = max(0, value - before) / seconds if known else None  # type: ignore[operator]
            if value is not None:
                self._values[name] = value
        return rates


def lag_groups(committed: int, applied: int) -> int | None:
    """Return a server's lag in event groups, or None before its first poll, as at the start of each role."""
    return max(0, committed - applied) if applied or not committed else None


def _lag_seconds(lifecycle: Lifecycle) -> float | None:
    return 0.0 if lifecycle.writable else lifecycle.notice().lag_seconds


def _milliseconds(seconds: float | None) -> float | None:
    return None if seconds is None else seconds * 1000
