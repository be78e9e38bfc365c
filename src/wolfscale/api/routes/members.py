"""`POST /cluster/remove` removes a member from the cluster."""

from typing import Annotated

from fastapi import APIRouter, Request
from pydantic import Field

from wolfscale.api.bodies import Body
from wolfscale.api.problems import ProblemBody, asking
from wolfscale.api.removal import MemberRemoved
from wolfscale.api.services import Services
from wolfscale.api.serving.audit_trail import entry_of
from wolfscale.api.serving.json_body import StrictJsonRoute

_RESPONSES: dict[int | str, dict[str, object]] = {
    400: {"model": ProblemBody, "description": "No JSON."},
    404: {"model": ProblemBody, "description": "No member has this name."},
    409: {"model": ProblemBody, "description": "The cluster could not accept writes without this member."},
    503: {"model": ProblemBody, "description": "There is no leader now; nothing has changed."},
    504: {
        "model": ProblemBody,
        "description": "The request timed out, and its outcome is unknown: see `/cluster`.",
    },
}


class RemovalRequest(Body):
    """This request names the member to remove.

    Attributes:
        member: the member's name or id.
    """

    member: Annotated[str, Field(min_length=1, max_length=255)]


def router(services: Services) -> APIRouter:
    """Return the route that removes members."""
    routes = APIRouter(tags=["cluster"], route_class=StrictJsonRoute)

    @routes.post("/cluster/remove", responses=_RESPONSES)
    async def remove_member(body: RemovalRequest, request: Request) -> MemberRemoved:
        """Remove a member for good; its node stops by itself."""
        entry_of(request).describe(action="removal", member=body.member)
        with asking(services.members, "member") as members:
            return await members.remove(body.member)

    return routes
