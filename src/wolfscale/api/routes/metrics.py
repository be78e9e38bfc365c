"""`GET /metrics` serves the node's metrics to Prometheus."""

from typing import Annotated

from fastapi import APIRouter, Header, Response
from prometheus_client.exposition import choose_encoder

from wolfscale.api.services import Services


def router(services: Services) -> APIRouter:
    """Return the route that serves the metrics registry."""
    routes = APIRouter(tags=["status"])

    @routes.get(
        "/metrics",
        response_class=Response,
        responses={200: {"content": {"text/plain": {"schema": {"type": "string"}}}}},
    )
    async def metrics(accept: Annotated[str, Header()] = "") -> Response:
        """Return all metrics of this node in Prometheus' text format, or as OpenMetrics if accepted."""
        encode, content_type = choose_encoder(accept)
        return Response(encode(services.metrics), media_type=content_type)

    return routes
