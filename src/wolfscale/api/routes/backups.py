"""`/cluster/backup` takes a backup into the target of the automatic backups."""

from typing import Annotated

from fastapi import APIRouter, Query, Request

from wolfscale.api.backups import BackupReport, BackupRequest
from wolfscale.api.problems import ProblemBody, asking
from wolfscale.api.services import Services
from wolfscale.api.serving.audit_trail import entry_of
from wolfscale.api.serving.json_body import StrictJsonRoute

_RESPONSES: dict[int | str, dict[str, object]] = {
    400: {"model": ProblemBody, "description": "No JSON."},
    409: {"model": ProblemBody, "description": "The cluster has no target, or its uploader is too old."},
    503: {"model": ProblemBody, "description": "The uploader is missing or has changed; ask again."},
}


def router(services: Services) -> APIRouter:
    """Return the routes that begin a backup and follow it."""
    routes = APIRouter(tags=["cluster"], route_class=StrictJsonRoute, responses=_RESPONSES)

    @routes.post("/cluster/backup")
    async def start_backup(body: BackupRequest, request: Request) -> BackupReport:
        """Have the uploader take a backup into the store. It goes on whether or not its report is fetched."""
        entry_of(request).describe(action="backup")
        with asking(services.backups, "id") as backups:
            return await backups.start(is_full=body.full)

    @routes.get("/cluster/backup/report")
    async def backup_report(id: Annotated[str, Query(min_length=1, max_length=255)]) -> BackupReport:
        """Return a backup's progress, and at last its outcome."""
        with asking(services.backups, "id") as backups:
            return await backups.report(id)

    return routes
