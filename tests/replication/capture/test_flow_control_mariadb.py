"""A real primary whose groups flow control keeps waiting."""

import pytest
import trio

from tests.support.single_server import fresh_node
from tests.support.waiting import until
from wolfscale.replication.capture.flow_control import POLL_SECONDS, FlowControl
from wolfscale.replication.mariadb.held_up import HeldUp
from wolfscale.replication.mariadb.watchdog import Progress

pytestmark = pytest.mark.mariadb

TERM = 5
WATCHDOG_SECONDS = 1.0
WRITERS = 5


class Switched(FlowControl):
    """Keeps every group waiting while `holds` is set."""

    holds = False

    def wait_seconds(self, now: float) -> float:
        return POLL_SECONDS if self.holds else super().wait_seconds(now)


async def test_held_commits_stay_out_of_the_log_and_survive_the_watchdog_and_a_reconnect() -> None:
    flow_control = Switched(lambda: 5.0, lambda: None, now=trio.current_time(), sequence=0)
    async with fresh_node() as node:
        await node.boot()
        async with node.primary(TERM, flow_control) as primary, trio.open_nursery() as watching:
            database, capture = node.database, primary.capture
            await primary.execute("CREATE DATABASE app", "CREATE TABLE app.t (id INT PRIMARY KEY)")
            watch = Progress(
                database, capture, term=TERM, node="node-1", seconds=WATCHDOG_SECONDS, held_up=HeldUp()
            )
            flow_control.holds, before = True, node.log.commit_index

            async def is_held_for_long() -> bool:
                return capture.statistics.held_seconds > 4 * WATCHDOG_SECONDS

            async with trio.open_nursery() as writing:
                for number in range(WRITERS):
                    writing.start_soon(primary.execute, f"INSERT INTO app.t VALUES ({number})")
                watching.start_soon(watch.run)
                await until(is_held_for_long)
                assert node.log.commit_index == before
                assert await database.value("SELECT COUNT(*) FROM app.t") == "0"
                await database.query(f"KILL {await capture.wait_registered()}")
                flow_control.holds = False
            assert await database.value("SELECT COUNT(*) FROM app.t") == str(WRITERS)
            assert capture.acknowledged is not None
            assert capture.acknowledged.sequence == capture.statistics.groups, "each is in the log once"
            watching.cancel_scope.cancel()
