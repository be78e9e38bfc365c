"""`/cluster/verify` compares the members' data, and `/cluster/repair` makes a follower's equal."""

from typing import Annotated

from fastapi import APIRouter, Query, Request

from wolfscale.api.problems import ProblemBody, asking
from wolfscale.api.services import Services
from wolfscale.api.serving.audit_trail import entry_of
from wolfscale.api.serving.json_body import StrictJsonRoute
from wolfscale.api.verification import (
    AcceptReport,
    AcceptRequest,
    Named,
    RepairReport,
    RepairRequest,
    VerifyReport,
    VerifyRequest,
)

_RESPONSES: dict[int | str, dict[str, object]] = {
    400: {"model": ProblemBody, "description": "No JSON."},
    404: {"model": ProblemBody, "description": "No member has this name."},
    409: {"model": ProblemBody, "description": "Not possible now; the message says why."},
    503: {"model": ProblemBody, "description": "The leader or the member cannot be reached."},
    504: {"model": ProblemBody, "description": "No response in time."},
}
_Word = Annotated[str, Query(min_length=1, max_length=255)]


def router(services: Services) -> APIRouter:
    """Return the routes that compare and repair the members' data."""
    routes = APIRouter(tags=["cluster"], route_class=StrictJsonRoute, responses=_RESPONSES)

    @routes.post("/cluster/verify")
    async def start_comparison(body: VerifyRequest, request: Request) -> VerifyReport:
        """Begin to compare the members' data. The comparison ends if nobody asks for its report for 15 s."""
        entry_of(request).describe(action="verify", tables=_name(body))
        with asking(services.verifier, "member") as verifier:
            return await verifier.start(body)

    @routes.get("/cluster/verify/report")
    async def comparison_report(id: _Word) -> VerifyReport:
        """Return a comparison's progress and findings."""
        with asking(services.verifier, "member") as verifier:
            return await verifier.report(id)

    @routes.post("/cluster/repair")
    async def start_repair(body: RepairRequest, request: Request) -> RepairReport:
        """Begin to make tables of a follower equal to the leader's; it serves no reads meanwhile."""
        tables = ", ".join(map(_name, body.tables))
        entry_of(request).describe(action="repair", member=body.member, source=body.source, tables=tables)
        with asking(services.verifier, "member") as verifier:
            return await verifier.repair(body)

    @routes.get("/cluster/repair/report")
    async def repair_report(member: _Word) -> RepairReport:
        """Return what a member's newest repair did."""
        with asking(services.verifier, "member") as verifier:
            return await verifier.repair_report(member)

    @routes.post("/cluster/accept-skipped")
    async def accept_skipped(body: AcceptRequest, request: Request) -> AcceptReport:
        """Clear the error about what a forced recovery has skipped; copies may then be replaced again."""
        entry_of(request).describe(action="accept-skipped", ids=", ".join(body.ids))
        with asking(services.verifier, "member") as verifier:
            return await verifier.accept(body)

    return routes


def _name(named: Named) -> str:
    return f"{named.database or '*'}.{named.table or '*'}"
