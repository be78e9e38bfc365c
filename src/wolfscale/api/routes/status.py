"""`GET /status`, `/cluster` and `/health` report what a node knows of itself and of its cluster."""

from typing import Any

from fastapi import APIRouter, Request, Response

from wolfscale.api.health import (
    Preference,
    WantedRole,
    balancer_status,
    cluster_nodes,
    cluster_summary,
    health,
)
from wolfscale.api.models import ClusterNodes, ClusterStatus, HealthStatus, NodeStatus
from wolfscale.api.services import Services
from wolfscale.api.serving.scopes import Scope

_NO_NEW_CLIENTS: dict[int | str, dict[str, Any]] = {
    404: {"model": HealthStatus, "description": "This node should keep its sessions, but get no new ones."},
    503: {
        "model": HealthStatus,
        "description": "This node cannot serve clients, or does not have the requested role.",
    },
}


def router(services: Services) -> APIRouter:
    """Return the routes for the node's status, the cluster's status and the health check."""
    routes = APIRouter(tags=["status"])
    source = services.status

    @routes.get("/status")
    async def status() -> NodeStatus:
        """Return this node's status, including its view of the cluster."""
        return source.status()

    @routes.get("/cluster")
    async def cluster() -> ClusterStatus:
        """Return the cluster's status as this node sees it."""
        return cluster_summary(source.status())

    @routes.get("/cluster/nodes")
    async def nodes() -> ClusterNodes:
        """List the members with their addresses, their roles, and whether they can serve clients."""
        now = source.status()
        return cluster_nodes(now, services.health.look(now))

    @routes.get("/health", response_model_exclude_none=True, responses=_NO_NEW_CLIENTS)
    async def node_health(
        request: Request,
        response: Response,
        role: WantedRole = WantedRole.ANY,
        prefer: Preference | None = None,
    ) -> HealthStatus:
        """Respond with 200 if a client gets writes and fresh reads here in the wanted role, else with 503.

        With `prefer`, 404 means that the node is to keep its sessions but get no new ones, as HAProxy's
        `disable-on-404` expects. A node responds so while it stops or lags, or its leader takes no writes
        yet. With `prefer=followers` the leader does so too, while two followers are healthy.

        The request needs no token. Without one, the response holds only the result and its reason.
        """
        now = source.status()
        past = services.health.look(now)
        result = health(now, role, past)
        if prefer is not None:
            response.status_code = balancer_status(now, role, prefer, past).value
        elif not result.healthy:
            response.status_code = 503
        # A plain check for a member passes during a stop too, so its sender would learn nothing.
        if request.client is not None and (prefer is not None or role is not WantedRole.MEMBER):
            services.balancers.note_check((request.client.host, role, prefer), response.status_code or 200)
            services.count_clients(now)
        if getattr(request.state, "scope", Scope.NOTHING) is Scope.NOTHING:
            return HealthStatus(healthy=result.healthy, reason=result.reason)
        return result

    return routes
