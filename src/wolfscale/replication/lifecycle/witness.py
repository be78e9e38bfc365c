"""A witness has no MariaDB, so its whole lifecycle is to get a vote and to report its status."""

from collections.abc import Callable

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.errors import WolfScaleError
from wolfscale.replication.lifecycle.leader_choice import PUBLISH_SECONDS
from wolfscale.replication.mariadb.waits import Waits
from wolfscale.replication.members.cluster import Cluster

log = logs.logger("wolfscale.app.member")

RETRY_SECONDS = 1.0


async def run_witness(cluster: Cluster, waits: Waits, publish: Callable[[], None]) -> None:
    """Get this witness its vote, and publish its notice until cancelled."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_ask_for_vote, cluster, waits)
        while True:
            publish()
            await sleep_aligned(PUBLISH_SECONDS)


async def _ask_for_vote(cluster: Cluster, waits: Waits) -> None:
    """Ask the leader for a vote until this witness gets one; a witness has no data to catch up on."""
    refusals = logs.Repetition()
    with waits.on() as wait:
        while not cluster.is_voter:
            try:
                await cluster.report_ready()
            except WolfScaleError as error:
                wait.say(f"the leader has not made it a voter: {error}")
                if times := refusals.times(str(error)):
                    log.info(
                        "the leader has not made this witness a voter yet", reason=str(error), times=times
                    )
                await trio.sleep(RETRY_SECONDS)
