"""The HTTP API reaches its node through these narrow interfaces, one for each group of routes."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from prometheus_client import CollectorRegistry

from wolfscale.api.backups import BackupTaker
from wolfscale.api.balancers import Balancers
from wolfscale.api.dashboard_models import Event, History
from wolfscale.api.data.messages import DataService
from wolfscale.api.health_watch import HealthWatch
from wolfscale.api.models import NodeStatus
from wolfscale.api.problems import Problem
from wolfscale.api.removal import MemberRemover
from wolfscale.api.serving.data_requests import DataRequests
from wolfscale.api.serving.requests import RequestCounts
from wolfscale.api.switching import LeaderSwitch
from wolfscale.api.verification import DataVerifier
from wolfscale.common.reports.statements import StatementSource
from wolfscale.common.tasks.side_tasks import SideTasks


class StatusSource(Protocol):
    """A status source provides the node's status at any time, without waiting."""

    def status(self) -> NodeStatus:
        """Return the node's current status; this is called once per request and must not block."""


class IdSource(Protocol):
    """An id source issues snowflake ids that are unique in the whole cluster."""

    async def take(self, count: int) -> list[int]:
        """Return `count` new ids in ascending order.

        The call is a trio checkpoint, and waits while the ids run too far ahead of the clock.

        Raises:
            WolfScaleError: this node cannot issue ids now; the message says why and what to do.
        """


class HistorySource(Protocol):
    """A history source provides the node's recent measurements and events at any time, without waiting."""

    def history(self) -> History:
        """Return the recent history, with one value per second in each series."""

    def events(self) -> tuple[Event, ...]:
        """Return the recent notable events, newest first."""


class NoHistory:
    """This history source is for a node that records nothing."""

    def history(self) -> History:
        """Return a history whose series are empty."""
        return History()

    def events(self) -> tuple[Event, ...]:
        """Return an empty tuple of events."""
        return ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Services:
    """The routes use only these services of the node, which `wolfscale.app` supplies.

    Attributes:
        status: the source of the node's own status.
        health: the watch that remembers the last seconds for health checks.
        balancers: the load balancers that check this node.
        data_requests: the applications' requests that are under way.
        side_tasks: runs the tasks whose failure must not end the server.
        ids: the source of snowflake ids; None if there is none.
        history: the last minutes, for the dashboard.
        metrics: the Prometheus registry.
        requests: the counters of HTTP requests.
        data: runs the requests of the data API outside this process; None if nothing does.
        leader: performs switchovers; None if there is no cluster.
        leader_changes: returns objects with the fields of `LeaderChange`; None if there is no cluster.
        members: removes members; None if there is no cluster.
        verifier: compares and repairs the members' data; None if there is no cluster.
        backups: takes backups on request; None if there is no cluster.
        statements: the source of the statistics by digest; None if there is no cluster.
        refusal: returns why a replaced node serves no data, or else None; None if there is no cluster.
    """

    status: StatusSource
    health: HealthWatch = field(default_factory=HealthWatch)
    balancers: Balancers = field(default_factory=Balancers)
    data_requests: DataRequests = field(default_factory=DataRequests)
    side_tasks: SideTasks = field(default_factory=SideTasks)
    ids: IdSource | None = None
    history: HistorySource = field(default_factory=NoHistory)
    metrics: CollectorRegistry = field(default_factory=CollectorRegistry)
    requests: RequestCounts = field(default_factory=RequestCounts)
    data: DataService | None = None
    leader: LeaderSwitch | None = None
    members: MemberRemover | None = None
    verifier: DataVerifier | None = None
    backups: BackupTaker | None = None
    statements: StatementSource | None = None
    leader_changes: Callable[[], Awaitable[Sequence[object]]] | None = None
    refusal: Callable[[], Awaitable[str | None]] | None = None

    async def check_serving(self) -> None:
        """Refuse a request for data or ids if a takeover has replaced this node."""
        if self.refusal is not None and (reason := await self.refusal()):
            raise Problem(503, "replaced", reason)

    def count_clients(self, status: NodeStatus) -> None:
        """Tell the record of load balancers how many clients the node has over MySQL and HTTP."""
        proxy, requests = status.proxy, self.data_requests
        self.balancers.note_clients(
            total=requests.total + (proxy.counters.get("sessions_total", 0) if proxy else 0),
            connected=requests.open + (proxy.sessions if proxy else 0),
        )
