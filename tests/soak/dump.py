"""An operator imports a dump of all databases while the faults strike; the dumped server is the oracle."""

import random
import re
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import trio

from tests.soak.injections import Period
from tests.soak.move import check_imported, run_import
from tests.soak.workloads.base import Stage, run_on_plain
from tests.support.cluster.moving import SHOP
from tests.support.contents import Contents, contents
from tests.support.mariadb import ScratchMariaDB

ATTEMPTS = 12
LATEST_START_SECONDS = 20
_DATA = (
    *(re.sub(r"\bshop\b", "loaded", each).replace("shopper", "dumper") for each in SHOP),
    "INSERT INTO loaded.orders (id, price) SELECT seq, seq % 100 FROM loaded.seq_1_to_20000",
    "INSERT INTO loaded.items SELECT seq FROM loaded.seq_1_to_2000",
    "CREATE DEFINER=dumper VIEW loaded.dear AS SELECT id FROM loaded.orders WHERE price > 90",
)


class Dump:
    """The command runs on the host of the member that is never ended alone."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        self._stage, self._cluster, self._chance = stage, stage.cluster, chance
        self._file = stage.cluster.plan.directory / "all.sql"
        self._wanted: Contents = {}

    async def prepare(self) -> None:
        """Make the dump, and drop what an earlier one has brought; no fault is under way."""
        await self._cluster.on_writable(["DROP DATABASE IF EXISTS loaded", "DROP USER IF EXISTS dumper"])
        async with ScratchMariaDB() as old:
            await run_on_plain(old, _DATA)
            login = "--no-defaults", "-uroot", f"-S{old.socket_path}"
            await trio.run_process(["mariadb-dump", *login, "--all-databases", f"-r{self._file}"])
            self._wanted = await contents(partial(run_on_plain, old))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Import during the block, which ends without faults; then compare."""
        async with trio.open_nursery() as operator:
            operator.start_soon(self._load)
            yield
        await check_imported(self._stage, "loaded", self._wanted)

    async def _load(self) -> None:
        await trio.sleep(self._chance.uniform(0, LATEST_START_SECONDS))
        options = "--directory", str(self._file.parent), "--buffer-pool-mb", "32"
        for attempt in range(ATTEMPTS):
            since = Period(began=time.time())
            code, said = await run_import(self._stage, "dump", str(self._file), *options)
            # An attempt may have failed only to hear of its end.
            if code == 0 or (attempt and "are not empty" in said):
                return
            self._stage.availability.demand(
                self._stage.faults.during(since), "a failed import of a dump", said
            )
            await trio.sleep(5)
            await run_import(self._stage, "cancel", "--yes")
        self._stage.timeline.problem("the import of a dump does not get to its end")
