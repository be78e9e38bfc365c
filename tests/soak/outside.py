"""A plain MariaDB follows the cluster from outside, at whichever node it can reach."""

import itertools
from contextlib import closing
from functools import partial
from typing import NamedTuple

import pymysql.cursors
import trio

from tests.soak.workloads.base import Stage, in_thread, run_on_plain
from tests.support.cluster.outside import ACCOUNT, PASSWORD, copy
from tests.support.contents import Contents, contents
from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import TIMEOUT, until

LOG_IS_GONE = "the log does not have"
"""Error 1236 has these words when the log has dropped what a replica needs next."""
INCIDENT = 1590


class Sample(NamedTuple):
    """A sample is what a server held after the transaction with a sequence number."""

    sequence: int
    contents: Contents


class OutsideReplica:
    """It moves on to the next node when its connection breaks, as it would behind a load balancer."""

    def __init__(self, stage: Stage) -> None:
        self._cluster = stage.cluster
        self._timeline = stage.timeline
        self._count = stage.availability.count
        self._server = self._new_server()
        self._nodes = itertools.cycle(stage.cluster.shape.servers)
        self._in_use = trio.Lock()

    def close(self) -> None:
        """Remove the server."""
        self._server.remove()

    async def start(self) -> None:
        """Copy the cluster's data as the manual says, and begin to follow; no fault is under way."""
        await self._cluster.on_writable(ACCOUNT)
        await self._copy()

    async def keep_following(self) -> None:
        """Watch the replica until cancelled."""
        while True:
            await trio.sleep(2)
            async with self._in_use:
                status = await in_thread(self._status)
                is_excused = status["Last_SQL_Errno"] == INCIDENT and self._cluster.last_resorts()
                assert is_excused or not status["Last_SQL_Errno"], status["Last_SQL_Error"]
                if status["Slave_IO_Running"] != "Yes" and not is_excused:
                    self._timeline.note("outside", status["Last_IO_Error"])
                    await self._follow()

    async def sample(self) -> Sample:
        """Return the contents at whichever position the replica has reached."""
        with trio.CancelScope(shield=True):
            async with self._in_use:
                statements = ["STOP SLAVE SQL_THREAD", "SELECT @@gtid_slave_pos"]
                is_running = (await in_thread(self._status))["Slave_SQL_Running"] == "Yes"
                [_, [(position,)]] = await run_on_plain(self._server, statements)
                found = await contents(partial(run_on_plain, self._server))
                if is_running:
                    await run_on_plain(self._server, ["START SLAVE SQL_THREAD"])
        return Sample(int(position.rpartition("-")[2]), found)

    async def contents_at(self, sequence: int) -> Contents:
        """Return the contents once a transaction is applied. Only the manual's causes excuse a new copy."""
        refused = set()

        async def has_ended() -> bool:
            status = await in_thread(self._status)
            if status["Last_IO_Errno"] == 1236 and LOG_IS_GONE in status["Last_IO_Error"]:
                refused.add(status["Master_Port"])
            [[(position,)]] = await run_on_plain(self._server, ["SELECT @@gtid_slave_pos"])
            return int(position.rpartition("-")[2]) >= sequence or why_left_behind(status)

        def why_left_behind(status: dict) -> str:
            if status["Last_SQL_Errno"] == INCIDENT:
                return "the cluster has gone on with data in doubt"
            is_refused = len(refused) == len(self._cluster.shape.servers)
            return "no member has the log that the replica needs" if is_refused else ""

        await until(
            has_ended, lambda: f"the outside replica: {self._status()}", seconds=2 * TIMEOUT, every=0.2
        )
        if why := why_left_behind(await in_thread(self._status)):
            self._timeline.tell("outside", f"{why}: it is copied anew")
            self._count("a new copy of the outside replica", why)
            async with self._in_use:
                self.close()
                self._server = self._new_server()
                await self._copy()
        return await contents(partial(run_on_plain, self._server))

    @staticmethod
    def _new_server() -> ScratchMariaDB:
        options = ("--server-id=1000001", "--read-only=1", "--slave-net-timeout=6", "--max-allowed-packet=1G")
        return ScratchMariaDB(arguments=options)

    async def _copy(self) -> None:
        await in_thread(self._server.start)
        await self._cluster.wait_at_rest()
        await in_thread(copy, self._cluster, next(self._nodes), self._server)
        await self._follow()

    async def _follow(self) -> None:
        port = self._cluster.node(next(self._nodes)).mysql_port
        change = (
            f"CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT={port}, MASTER_USER='outside', "
            f"MASTER_PASSWORD='{PASSWORD}', MASTER_USE_GTID=slave_pos, MASTER_SSL=0"
        )
        await run_on_plain(self._server, ["STOP SLAVE", change, "START SLAVE"])

    def _status(self) -> dict:
        with closing(self._server.pymysql(cursorclass=pymysql.cursors.DictCursor)) as connection:
            cursor = connection.cursor()
            cursor.execute("SHOW SLAVE STATUS")
            return cursor.fetchone()
