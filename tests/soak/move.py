"""An operator moves a database in while the faults strike, and the source is the oracle."""

import itertools
import random
import re
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import trio

from tests.soak.injections import Harm, Period
from tests.soak.workloads.base import Stage, in_thread, run_on_plain
from tests.support.cluster.commands import config_of
from tests.support.cluster.moving import SHOP
from tests.support.contents import Contents, contents, differences
from tests.support.forked_nodes import run_command
from tests.support.importing import PASSWORD, SOURCE_ARGUMENTS, USER, as_source
from tests.support.mariadb import ScratchMariaDB
from tests.support.network import host_address
from tests.support.waiting import TIMEOUT, until

ATTEMPTS = 12
KILLED_ATTEMPTS = 4
TRUNCATED_AT = frozenset(50 * n * n for n in range(1, 20))
"""The copy gives way to DDL on the source, so that gets rarer until even a busy machine fits in between."""
_DATA = (
    *(re.sub(r"\bshop\b", "moved", each) for each in SHOP),  # The workloads have a shop of their own.
    "ALTER TABLE moved.orders MODIFY price DOUBLE",  # the dump for an outside replica would round a FLOAT
    "CREATE TABLE moved.cache (n INT)",
    "INSERT INTO moved.orders (id, price) SELECT seq, RAND() FROM moved.seq_1_to_50000",
    "INSERT INTO moved.items SELECT seq FROM moved.seq_1_to_5000",
)


class Move(ScratchMariaDB):
    """The source and the commands run on the host of the member that is never ended alone."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(arguments=[*SOURCE_ARGUMENTS, "--innodb-use-native-aio=OFF"], tcp=True)
        self._cluster, self._timeline, self._chance = stage.cluster, stage.timeline, chance
        self._stage, self._resumed_at = stage, time.time()
        self._host = stage.cluster.shape.veteran
        self._restart = Period(began=0, ended=0)
        self._network = stage.cluster.network.namespace(self._host)

    def command(self, *extra: str) -> list[str]:
        options = f"--bind-address={host_address(self._host)}", "--skip-name-resolve"
        return ["nsenter", f"--net={self._network}", *super().command(*extra), *options]

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Copy and follow during the block, which begins and ends without faults; then finish and compare."""
        await self._cluster.on_writable(["DROP DATABASE IF EXISTS moved", "DROP USER IF EXISTS shopper"])
        async with self:
            as_source(self)
            await run_on_plain(self, _DATA)
            async with trio.open_nursery() as writer:
                writer.start_soon(self._write, over := trio.Event())
                async with trio.open_nursery() as operator:
                    operator.start_soon(self._copy)
                    yield
                over.set()
            await until(self._is_ready, "the import to be ready", seconds=4 * TIMEOUT, every=2)
            code, said = await run_import(self._stage, "finish")
            assert code == 0, said
            await check_imported(self._stage, "moved", await contents(partial(run_on_plain, self)))

    async def _write(self, over: trio.Event) -> None:
        restart = self._chance.randrange(50, 300)
        for key in itertools.takewhile(lambda _: not over.is_set(), itertools.count(1)):
            cache = "TRUNCATE moved.cache" if key in TRUNCATED_AT else f"INSERT moved.cache VALUES ({key})"
            await run_on_plain(self, [f"CALL moved.buy({-key})", cache])
            if key == restart:
                self._restart = Period(began=time.time())
                await in_thread(self.restart)
                self._restart.ended = time.time()
            await trio.sleep(0.1)

    async def _copy(self) -> None:
        """Kill the command, later each time, and resume until the cluster follows the source."""
        (password := self.directory / "password").write_text(PASSWORD)
        source = f"{USER}@{host_address(self._host)}:{self.port}", "moved", "--password-file", str(password)
        for attempt in range(1, ATTEMPTS):
            since = Period(began=time.time())
            killed_after = attempt * self._chance.uniform(5, 15)
            with trio.move_on_after(killed_after if attempt <= KILLED_ATTEMPTS else 3 * TIMEOUT):
                code, said = await run_import(self._stage, "start", *source)
                if "under way: run `wolfscale import resume`" in said:
                    code, said = await run_import(self._stage, "resume")
                if code == 0 or "under way: run `wolfscale import finish`" in said:
                    return
                cause = self._stage.faults.during(since) or self._restart.overlaps(since)
                self._stage.availability.demand(cause, "a failed copy of an import", said)
                await trio.sleep(5)
        self._timeline.problem("the import's copy does not get to its end")

    async def _is_ready(self) -> bool:
        code, said = await run_import(self._stage, "status")
        if "stopped:" in said:
            causes = self._stage.faults.during(Period(began=self._resumed_at), Harm.FULL)
            self._stage.availability.demand(causes, "a stopped import", said)
            self._resumed_at = time.time()
            await run_import(self._stage, "resume")
        return code == 0


async def check_imported(stage: Stage, database: str, source: Contents) -> None:
    """Compare a database on the leader with the contents of the server that it came from."""
    found = await contents(partial(stage.cluster.run_on, await stage.cluster.wait_writable()))
    for label in differences({"cluster": found, "source": source}):
        if f"`{database}`." in label:
            stage.timeline.problem(f"the import differs from its source in the {label}")


async def run_import(stage: Stage, *arguments: str) -> tuple[int, str]:
    """Run `wolfscale import` beside the veteran, and return its exit code and all that it has said."""
    host = stage.cluster.shape.veteran
    config, network = config_of(stage.cluster, host), stage.cluster.network.namespace(host)
    stage.timeline.note("import", arguments[0])
    code, output, errors = await run_command("import", *arguments, *config, network=network)
    said = output.decode() + errors
    stage.timeline.tell("import", f"{arguments[0]} exited with {code}: {' '.join(said.split())[-300:]}")
    assert "Traceback" not in said, said
    return code, said
