"""An operator clears what a last resort reports, which may be only what MariaDB leaves no evidence of."""

from contextlib import suppress

import pymysql
import trio

from tests.soak.node_logs import repeated_revokes
from tests.soak.timeline import log_events
from tests.soak.workloads.base import Stage
from wolfscale.api.errors import ApiError
from wolfscale.api.models import SkippedStatus
from wolfscale.api.verify_client import VerifyClient

RENEWALS = {
    "demo.visits": ["TRUNCATE demo.visits"],
    "demo.paused": ["TRUNCATE demo.paused", "INSERT INTO demo.paused VALUES (0, 0), (1, 0)"],
}
"""These tables have neither transactions nor a key. The statements make all their copies equal."""


async def keep_clearing(stage: Stage) -> None:
    """Judge and accept each report, until cancelled."""
    cluster = stage.cluster
    while True:
        await trio.sleep(2)
        for number, status in (await cluster.statuses()).items():
            if status is not None and status.verification is not None and status.verification.skipped:
                with suppress(pymysql.MySQLError, OSError, ApiError):
                    await _clear(stage, number, status.verification.skipped)
                break


async def _clear(stage: Stage, number: int, reports: tuple[SkippedStatus, ...]) -> None:
    cluster = stage.cluster
    for report in reports:
        lines = log_events(report.member, cluster.logs()[report.member])
        assert report.tables is not None, report
        assert set(report.tables) <= set(RENEWALS), report
        assert not report.definitions or any(repeated_revokes(lines)), report
        for table in report.tables:
            await cluster.on_writable(RENEWALS[table])
    for report in await VerifyClient(cluster.node(number).endpoint).accept_skipped():
        stage.timeline.tell("operator", f"accepted: {report}")
