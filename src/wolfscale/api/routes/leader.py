"""`POST /cluster/leader` performs a switchover, and `GET /cluster/history` lists the changes of leader."""

from typing import Annotated

from fastapi import APIRouter, Request
from pydantic import Field

from wolfscale.api.bodies import Body
from wolfscale.api.leader_changes import LeaderChanges
from wolfscale.api.problems import Problem, ProblemBody, asking
from wolfscale.api.services import Services
from wolfscale.api.serving.audit_trail import entry_of
from wolfscale.api.serving.json_body import StrictJsonRoute
from wolfscale.api.switching import SwitchedOver

_RESPONSES: dict[int | str, dict[str, object]] = {
    400: {"model": ProblemBody, "description": "No JSON."},
    404: {"model": ProblemBody, "description": "No member has this name."},
    409: {"model": ProblemBody, "description": "This member cannot lead now; the leader has not changed."},
    503: {
        "model": ProblemBody,
        "description": "There is no leader now, or no member took over; nothing is lost.",
    },
    504: {
        "model": ProblemBody,
        "description": "The request timed out, and its outcome is unknown: see `/cluster`.",
    },
}


class LeaderRequest(Body):
    """This request names the member that is to become the leader.

    Attributes:
        to: the member's name or id; by default the best-placed member.
        accept_damage: whether that member may lead although its data is worse than the leader's.
        wait_seconds: how long to wait for schema changes and other long work, before the request fails with
            `busy`, and for sessions with temporary tables or named locks, before it fails with
            `busy_sessions`; by default such work is interrupted.
    """

    to: Annotated[str | None, Field(min_length=1, max_length=255)] = None
    accept_damage: bool = False
    wait_seconds: Annotated[float | None, Field(ge=0, le=600, strict=True)] = None


def router(services: Services) -> APIRouter:
    """Return the routes that change the leader and list its changes."""
    routes = APIRouter(tags=["cluster"], route_class=StrictJsonRoute)

    @routes.post("/cluster/leader", responses=_RESPONSES)
    async def switch_over(body: LeaderRequest, request: Request) -> SwitchedOver:
        """Transfer leadership to another member, and respond when that member takes writes."""
        entry_of(request).describe(action="switchover", to=body.to, accept_damage=body.accept_damage)
        with asking(services.leader, "to") as leader:
            done = await leader.switch_over(
                body.to, accept_damage=body.accept_damage, wait_seconds=body.wait_seconds
            )
        entry_of(request).add(leader=done.leader)
        return done

    @routes.get("/cluster/history", responses={503: {"model": ProblemBody, "description": "Starting."}})
    async def history() -> LeaderChanges:
        """Return the newest changes of leader with their times and causes; this needs no leader."""
        if services.leader_changes is None:
            raise Problem(503, "starting", "this node is starting, ask again")
        changes = await services.leader_changes()
        return LeaderChanges.model_validate({"changes": changes}, from_attributes=True)

    return routes
