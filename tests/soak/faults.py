"""Faults and operations come from one list, in waves whose members overlap."""

import itertools
import random
import shutil
import signal
import time
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import replace
from functools import partial

import pymysql
import trio

from tests.soak import unsafe_ddl
from tests.soak.cluster import RECOVERY_SECONDS
from tests.soak.cut_migration import CutMigration
from tests.soak.damage import DAMAGED_ROWS, Damage
from tests.soak.injections import Harm
from tests.soak.workloads.base import Stage, in_thread
from tests.support.cluster.commands import run
from tests.support.waiting import TIMEOUT, until
from wolfscale.api.client import switch_over
from wolfscale.api.errors import ApiError
from wolfscale.api.switching import BUSY, BUSY_SESSIONS, NOT_CAUGHT_UP, SwitchOverFailed
from wolfscale.demo.cluster import Part
from wolfscale.demo.conditions import writable_node
from wolfscale.demo.processes import send_signal

MISTYPED = "--mistyped"
BULK_ROWS = 9000
"""So many rows of a kilobyte are more than the members keep of their log."""
SLOW_WRITE_SECONDS = 5
"""Meanwhile the leader takes checkpoints that are later than the statement's first row."""
PAUSED_TABLE = "CREATE OR REPLACE TABLE demo.paused ENGINE=MyISAM SELECT seq id, 0 n FROM demo.seq_0_to_1"


class Faults:
    """Each fault ends by itself. Two that overlap never take the same node, nor both destroy a copy.

    Attributes:
        emptied: These members have lost their disk, once for each entry.
        damage: This owns the table whose rows are damaged.
    """

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        self.stage = stage
        self._cluster = stage.cluster
        self._shape = stage.cluster.shape
        self._chance = chance
        self._deck = self._dealt()
        self._taken: set[int] = set()
        self._cuts: list[Callable[[], object]] = []
        self._copies = trio.Lock()
        self._store = trio.Lock()
        self.emptied: list[int] = []
        self.damage = Damage(stage)

    async def wave(self) -> None:
        """Begin two to four faults within seconds of each other, and return when all have ended."""
        async with trio.open_nursery() as nursery:
            for fault in itertools.islice(self._deck, self._chance.randint(2, 4)):
                # With a generator of its own, a fault's timing cannot change what follows it.
                nursery.start_soon(fault, self, random.Random(self._chance.getrandbits(64)))
                await trio.sleep(self._chance.choice((0.3, 3)) * self._chance.random())

    async def cut_all_power(self, chance: random.Random, migration: CutMigration) -> None:
        """Cut the power of all machines, in a migration or just after it; no wave is under way."""
        cluster = self._cluster
        async with trio.open_nursery() as nursery:
            nursery.start_soon(migration.run, at_last_statement := trio.Event())
            pids = [pid for number in cluster.numbers for pid in cluster.process_ids(number)]
            await at_last_statement.wait()
            await trio.sleep(chance.choice((0.02, 0.1, 1)) * chance.random())
            fault = self.stage.faults.add("a power cut of all", Harm.ENDED, *cluster.numbers, at=time.time())
            # The search for a node's processes takes longer than most statements.
            send_signal(pids, signal.SIGSTOP)
            self._tell("cut the power of all machines")
            cluster.check_processes()
            self._switch_off(*cluster.numbers)
        for disk in cluster.disks.values():
            await in_thread(disk.remount)
        for number in chance.sample(cluster.numbers, len(cluster.numbers)):
            await trio.sleep(chance.choice((0, 3)) * chance.random())
            self._tell(f"start node-{number}")
            cluster.launch(number)
        fault.lifted = time.time()

    def _dealt(self) -> Iterator[Callable]:
        """Yield the whole list in a random order, again and again, so that a short run has every kind."""
        while True:
            yield from self._chance.sample(FAULTS, len(FAULTS))

    def _tell(self, text: str) -> None:
        self.stage.timeline.tell("fault", text)

    async def _pick(self, chance: random.Random, among: list[int]) -> int:
        """Return a free node; the leader and the member that takes backups are the most likely."""
        order, part = chance.sample(among, len(among)), chance.choice(("leader", "leader", "keeper", "any"))
        found = await self._cluster.statuses()
        if (leader := writable_node(found)) is not None:
            uploader = backup.keeper if (backup := found[leader].backup) else ""
            name = {"leader": f"node-{leader}", "keeper": uploader}.get(part)
            order.sort(key=lambda number: f"node-{number}" != name)
        return await until(lambda: next((n for n in order if n not in self._taken), None), "a free node")

    @asynccontextmanager
    async def taking(self, chance: random.Random, among: list[int]) -> AsyncIterator[int]:
        """Yield a node that no other fault takes meanwhile, and start it afterwards if it has been ended."""
        self._taken.add(number := await self._pick(chance, among))
        self._cluster.check_processes()
        yield number
        self._start(number)
        self._taken.remove(number)

    def _start(self, number: int) -> None:
        self._cluster.check_processes()
        if not self._cluster.is_running(number):
            self._tell(f"start node-{number}")
            self._cluster.launch(number)

    def _mortal(self, among: list[int]) -> list[int]:
        return [number for number in among if number != self._shape.veteran]

    # Processes

    async def kill(self, chance: random.Random) -> None:
        mortal = self._mortal(list(self._cluster.numbers))
        async with trio.open_nursery() as nursery, self.taking(chance, mortal) as number:
            part = chance.choice(list(Part) if number in self._shape.servers else [Part.NODE])
            if chance.random() < 0.3:
                nursery.start_soon(self._write_slowly, chance.choice(self._shape.entrances))
                await trio.sleep(SLOW_WRITE_SECONDS - 1)
            async with self.killed(number, part):
                await _a_while(chance)

    @asynccontextmanager
    async def killed(self, number: int, part: Part = Part.BOTH) -> AsyncIterator[None]:
        """Kill a node, its MariaDB or both, and start the node after the block."""
        self._tell(f"kill node-{number}: {part.value}")
        with self.stage.injecting("a kill", Harm.NO_SERVER if part is Part.MARIADB else Harm.ENDED, number):
            self._cluster.kill(number, part)
            yield
            self._start(number)

    async def _write_slowly(self, number: int) -> None:
        self._tell(f"write slowly to a MyISAM table through node-{number}")
        update = f"UPDATE paused SET n = n + 1 + SLEEP(id * {SLOW_WRITE_SECONDS}) ORDER BY id"
        with suppress(pymysql.MySQLError):
            await run(self._cluster, number, [update])

    async def freeze(self, chance: random.Random) -> None:
        async with self.taking(chance, list(self._cluster.numbers)) as number:
            part = chance.choice(list(Part) if number in self._shape.servers else [Part.NODE])
            async with self.frozen(number, part):
                await _a_while(chance)

    @asynccontextmanager
    async def frozen(self, number: int, part: Part = Part.BOTH) -> AsyncIterator[None]:
        """Freeze a node, its MariaDB or both during the block."""
        self._tell(f"freeze node-{number}: {part.value}")
        with self.stage.injecting("a freeze", Harm.FROZEN, number):
            self._cluster.pause(number, part)
            yield
            self._tell(f"thaw node-{number}")
            self._cluster.resume(number)

    # Disks

    async def cut_power(self, chance: random.Random) -> None:
        async with self.taking(chance, self._mortal(self._shape.members)) as number:
            self._tell(f"cut the power of node-{number}")
            with self.stage.injecting("a power cut", Harm.ENDED, number):
                self._switch_off(number)
                await _a_while(chance)
                await in_thread(self._cluster.disks[number].remount)

    def _switch_off(self, *numbers: int) -> None:
        for number in numbers:
            self._cluster.pause(number)  # so that nothing reacts to the disk's errors
            if disk := self._cluster.disks.get(number):
                disk.fail()
        for number in numbers:
            self._cluster.kill(number)

    async def fill_disk(self, chance: random.Random) -> None:
        async with self.taking(chance, self._shape.members) as number:
            # A node does not start on a full disk, and this one may just have been launched.
            await self._cluster.wait_listening(number)
            self._tell(f"fill the disk of node-{number}")
            with self.stage.injecting("a full disk", Harm.FULL, number):
                # A few free blocks let the node write its record, and are too few for a tablespace.
                await in_thread(self._cluster.disks[number].fill, chance.choice((0, 32 << 10)))
                await _a_while(chance)
                self._tell(f"make room on node-{number}")
                await in_thread(self._cluster.disks[number].make_room)

    async def empty_disk(self, chance: random.Random) -> None:
        cluster = self._cluster
        async with self._copies:
            async with self.taking(chance, self._mortal(self._shape.members)) as number:
                self._tell(f"empty the disk of node-{number}")
                with self.stage.injecting("an empty disk", Harm.ENDED, number):
                    cluster.kill(number)
                    for path in cluster.node(number).data_dir.iterdir():
                        shutil.rmtree(path) if path.is_dir() else path.unlink()
                    self.emptied.append(number)
                    await _a_while(chance)
            await self._wait_back(number)

    async def _wait_back(self, number: int) -> None:
        cluster = self._cluster
        await cluster.wait_for(
            lambda found: cluster.plays_its_part(number, found[number]),
            f"node-{number} to join again",
            RECOVERY_SECONDS,
        )

    async def run_unsafe_ddl(self, chance: random.Random) -> None:
        """Leave the leader with the only right copy of a table for a moment, so that no copy may be lost."""
        await trio.sleep(3 * chance.random())
        async with self._copies:
            await unsafe_ddl.migrate(self.stage, is_alone=False)

    async def damage_rows(self, chance: random.Random) -> None:
        async with self._copies:
            number = await self._pick(chance, self._shape.servers)
            with self.stage.injecting(DAMAGED_ROWS, Harm.NO_SERVER, number):
                await self.damage.do(number, chance)
                await trio.sleep(chance.uniform(2, 20))
                await self.damage.repair()

    # The network and the store

    async def partition(self, chance: random.Random) -> None:
        network, nodes = self._cluster.network, list(self._cluster.numbers)
        one = await self._pick(chance, nodes)
        others = [number for number in nodes if number != one]
        other, percent = chance.choice(others), chance.choice((5, 20, 50))
        kinds = {
            f"isolate node-{one}": lambda: network.isolate(one),
            f"isolate node-{one} with node-{other}": lambda: network.isolate(one, other),
            f"cut node-{one} from node-{other}": lambda: network.cut(one, other),
            "cut all links": network.cut_all,
            f"node-{one} cannot dial": lambda: network.block_dialling(one),
            f"node-{one} cannot dial node-{other}": lambda: network.block_dialling(one, other),
            f"node-{one} cannot be dialled": lambda: [network.block_dialling(each, one) for each in others],
            f"drop packets from node-{one}": lambda: network.drop_packets(one),
            f"drop packets from node-{other} to node-{one}": lambda: network.drop_packets(other, one),
            f"lose {percent} % of all packets": lambda: network.lose(percent),
        }
        description, cut = chance.choice(list(kinds.items()))
        named = [number for number in nodes if f"node-{number}" in description]
        async with self._partitioned(named or nodes, description, cut):
            await _a_while(chance)

    def isolated(self, number: int) -> AbstractAsyncContextManager[None]:
        """Cut a node from all others during the block."""
        return self._partitioned(
            [number], f"isolate node-{number}", partial(self._cluster.network.isolate, number)
        )

    @asynccontextmanager
    async def _partitioned(
        self, nodes: list[int], description: str, cut: Callable[[], object]
    ) -> AsyncIterator[None]:
        self._tell(description)
        self._cuts.append(cut)
        with self.stage.injecting("a partition", Harm.CUT_OFF, *nodes):
            with self._cluster.pace.hurried():
                cut()
            yield
        self._tell(f"heal: {description}")
        self._cuts.remove(cut)
        self._cluster.network.heal()
        for lasting in self._cuts:
            lasting()

    async def lose_store(self, chance: random.Random) -> None:
        async with self._store:
            self._tell("the store is down")
            self._cluster.set_store(reachable=False)
            await trio.sleep(chance.uniform(2, 15))
            self._tell("the store is back")
            self._cluster.set_store(reachable=True)

    # Operations

    async def restart(self, chance: random.Random) -> None:
        async with self.taking(chance, self._mortal(list(self._cluster.numbers))) as number:
            await self._cluster.wait_listening(number)
            async with self.stopped(number):
                pass

    @asynccontextmanager
    async def stopped(self, number: int) -> AsyncIterator[None]:
        """Stop a node in good order, and start it after the block."""
        self._tell(f"stop node-{number}")
        with self.stage.injecting("a restart", Harm.ENDED, number):
            if code := await self._cluster.terminate(number, 2 * TIMEOUT):
                self.stage.timeline.problem(f"node-{number} has stopped with the exit code {code}")
            yield
            self._start(number)

    async def mistype_option(self, chance: random.Random) -> None:
        """Run a node whose MariaDB cannot start, while the logs outgrow their limit."""
        cluster = self._cluster
        # Without its log the member's data must be cloned, so this destroys a copy.
        async with self._copies:
            async with self.taking(chance, self._mortal(self._shape.servers)) as number:
                self._tell(f"start node-{number} with a mistyped option of MariaDB")
                node = cluster.node(number)
                with self.stage.injecting("a mistyped option", Harm.ENDED, number):
                    cluster.kill(number)
                    cluster.plan.write_node(
                        replace(node, settings={**node.settings, "database": {"options": [MISTYPED]}})
                    )
                    cluster.launch(number)
                    await cluster.wait_listening(number)
                    await self.load_in_bulk(chance)
                    await _a_while(chance)
                    cluster.kill(number)
                    cluster.plan.write_node(node)
            await self._wait_back(number)

    async def switch_over(self, chance: random.Random) -> None:
        asked = chance.choice(self._shape.members)
        to = chance.choice([None, *(f"node-{n}" for n in self._shape.servers if n != self._shape.learner)])
        refusals = (BUSY, BUSY_SESSIONS, NOT_CAUGHT_UP)
        await self.ask_for_switchover(asked, to, chance.choice([None, None, 3]), refusals)

    async def ask_for_switchover(
        self, asked: int, to: str | None, wait: float | None, refusals: Collection[str]
    ) -> bool:
        """Return whether a switchover succeeds. Only these refusals, or another fault, may prevent it."""
        self._tell(f"ask node-{asked} for a switchover to {to or 'any member'}, wait_seconds={wait}")
        stage, endpoint = self.stage, self._cluster.node(asked).endpoint
        with stage.injecting("a switchover", Harm.DEPOSED, stage.faults.leader) as own:
            try:
                await switch_over(endpoint, to, timeout_seconds=TIMEOUT + (wait or 0), wait_seconds=wait)
            except ApiError as error:
                self._tell(f"no switchover: {error}")
                if isinstance(error, SwitchOverFailed) and error.word in refusals:
                    stage.availability.count("a refused switchover", error.word)
                else:
                    others = [each for each in stage.faults.during(own) if each is not own]
                    # Beside a stall a switchover may be asked for again, but must succeed in the end.
                    is_late = refusals and stage.faults.stalled_seconds(own)
                    stage.availability.demand(others or is_late, "a failed switchover", error)
                return False
        return True

    async def load_in_bulk(self, chance: random.Random) -> None:
        number = chance.choice(self._shape.entrances)
        self._tell(f"load in bulk through node-{number}")
        statements = [
            "CREATE TABLE IF NOT EXISTS bulk (id INT PRIMARY KEY, noise VARBINARY(1000))",
            # The leader compresses these rows, and the next ones fill the log.
            "REPLACE INTO bulk SELECT -CAST(seq AS INT), REPEAT(MD5(seq), 31) FROM seq_1_to_3000",
            f"REPLACE INTO bulk SELECT seq, RANDOM_BYTES(1000) FROM seq_1_to_{BULK_ROWS}",
            "TRUNCATE TABLE bulk",
        ]
        # The workloads judge the errors of clients.
        with self.stage.injecting("a bulk load", Harm.LOG_FILLED), suppress(pymysql.MySQLError):
            await run(self._cluster, number, statements)


async def _a_while(chance: random.Random) -> None:
    await trio.sleep(_some_seconds(chance))


def _some_seconds(chance: random.Random) -> float:
    """Return less than an election's timeout, about as much, or several."""
    return chance.choice((1, 4, 12)) * chance.uniform(0.3, 1)


FAULTS = (
    *(Faults.kill, Faults.partition) * 3,
    *(Faults.freeze, Faults.switch_over) * 2,
    Faults.cut_power,
    Faults.fill_disk,
    Faults.empty_disk,
    Faults.damage_rows,
    Faults.lose_store,
    Faults.restart,
    Faults.mistype_option,
    Faults.load_in_bulk,
)
