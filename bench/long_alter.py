"""This benchmark runs an ALTER of a minute under writers, and kills the leader at three moments of it.

A costly generated column stands for a large table. The three servers share one core, and so have equal speed.
Every run ends with a comparison of all members with a plain server that was given the same statements.
"""

import argparse
import itertools
import os
import statistics
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import trio

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.held_alters import SCHEMA, assert_like_plain, on_server
from tests.support.mariadb import ScratchMariaDB
from wolfscale.demo.accounts import ACCOUNT
from wolfscale.demo.cluster import Part
from wolfscale.mysql.errors import ConnectionLost, ServerError

ROWS = 20_000
FILL = f"INSERT INTO t SELECT seq, seq % 10, seq, MD5(seq), NULL FROM seq_201_to_{ROWS}"
COSTLY = "SHA2(REPEAT(a, {}), 512)"
KINDS = {
    "copy": ("DO 0", f"ALTER TABLE t ADD h CHAR(128) AS ({COSTLY}) PERSISTENT"),
    "index": (f"ALTER TABLE t ADD h CHAR(128) AS ({COSTLY}) VIRTUAL INVISIBLE", "CREATE INDEX by_h ON t (h)"),
}
MOMENTS = {"start": 0.02, "middle": 0.5, "just after the end": 1.0}
PAUSE_SECONDS = 0.05
SHORT_ROUNDS, SHORT_ALTERS = 10, 20


@asynccontextmanager
async def _cluster(*, two_phases: bool) -> AsyncIterator[ClusterUnderTest]:
    cluster = ClusterUnderTest(settings={"database": {"two_phase_alter": two_phases}})
    try:
        await cluster.start()
        await cluster.on_writable([*SCHEMA, f"GRANT ALL ON shop.* TO {ACCOUNT}"])
        yield cluster
    finally:
        await cluster.stop()
        cluster.remove_files()


class Writer:
    """A writer repeats each of its idempotent statements until it succeeds."""

    def __init__(self, statements: Iterator[str]) -> None:
        self.done: list[str] = []
        self.times = [trio.current_time()]
        self.is_over = False
        self._statements = statements

    async def run(self, cluster: ClusterUnderTest, number: int) -> None:
        """Write through a node until `is_over`."""
        statement = next(self._statements)
        while True:
            with suppress(ServerError, ConnectionLost):
                async with await cluster.clients.open(number, "shop") as client:
                    while True:
                        await client.query(statement)
                        self.done.append(statement)
                        self.times.append(trio.current_time())
                        if self.is_over:
                            return
                        statement = next(self._statements)
                        await trio.sleep(PAUSE_SECONDS)
            await trio.sleep(PAUSE_SECONDS)


async def _watch_lag(cluster: ClusterUnderTest, number: int, writer: Writer, lags: list[float]) -> None:
    """Note the age of the oldest acknowledged write that a follower's own server lacks."""
    async with await on_server(cluster, number)() as server:
        while not writer.is_over:
            seen = int((await server.query("SELECT COUNT(*) FROM shop.other")).value or 0)
            lags += [trio.current_time() - at for at in writer.times[seen + 1 : seen + 2]]
            await trio.sleep(PAUSE_SECONDS)


def _share_one_core(cluster: ClusterUnderTest) -> None:
    for number in cluster.numbers:
        for server in cluster.mariadb_process_ids(number):
            for thread in Path(f"/proc/{server}/task").iterdir():
                with suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread.name), {min(os.sched_getaffinity(0))})


async def _run(cluster: ClusterUnderTest, statements: list[str], kill_after: float | None) -> list[float]:
    """Return the ALTER's seconds, and the followers' greatest lag or the longest pause after the kill."""
    prepare, alter = statements
    await cluster.on_writable([*SCHEMA, FILL, prepare])
    await cluster.wait_level()
    _share_one_core(cluster)
    leader = await cluster.wait_writable()
    node, lags, ended = cluster.followers(leader)[0], [0.0], trio.Event()
    other = Writer(f"INSERT IGNORE INTO other VALUES ({n})" for n in itertools.count())
    same = Writer(
        f"UPDATE t SET n = {n} WHERE id = {n * 7 % ROWS}" if n != 50 else "DELETE FROM up WHERE id = 3"
        for n in itertools.count()
    )

    async def kill() -> None:
        with trio.move_on_after(kill_after or 0):
            await ended.wait()
        cluster.kill(leader, Part.BOTH)

    async with await cluster.clients.open(node, "shop") as client, trio.open_nursery() as nursery:
        for writer in (other, same):
            nursery.start_soon(writer.run, cluster, node)
        for number in cluster.followers(leader) if kill_after is None else ():
            nursery.start_soon(_watch_lag, cluster, number, other, lags)
        if kill_after is not None:
            nursery.start_soon(kill)
        began = trio.current_time()
        await client.query(alter)
        seconds, written = trio.current_time() - began, len(other.done)
        ended.set()
        while len(other.done) < written + 20:
            await trio.sleep(PAUSE_SECONDS)
        for number in cluster.followers(leader):
            while not await cluster.query(number, f"SELECT 1 FROM shop.other WHERE id = {written + 10}"):
                await trio.sleep(PAUSE_SECONDS)
        other.is_over = same.is_over = True
    if kill_after is not None:
        cluster.launch(leader)
        await cluster.wait_for(lambda found: all(found.values()), "the old leader to start")
        await cluster.wait_serving()
    with ScratchMariaDB() as plain:
        await assert_like_plain(cluster, plain, FILL, *other.done, *same.done, *statements)
    pause = max(after - before for before, after in itertools.pairwise(other.times))
    return [seconds, max(lags) if kill_after is None else pause]


async def _times(cluster: ClusterUnderTest, seconds: float) -> int:
    """Return the length of the costly expression for which one pass over the table takes this long."""
    await cluster.on_writable(["USE shop", FILL])
    await cluster.wait_level()
    began = trio.current_time()
    await cluster.on_writable([f"SELECT MAX({COSTLY.format(500)}) FROM shop.t"])
    return int(500 * seconds / (trio.current_time() - began))


async def _short(clusters: list[ClusterUnderTest]) -> float:
    """Return the median ratio of the times that instant ALTER statements take on two clusters."""
    ratios = []
    for _ in range(SHORT_ROUNDS):
        seconds = []
        for cluster in clusters:
            async with await cluster.clients.open(await cluster.wait_writable(), "shop") as client:
                began = trio.current_time()
                for number in range(SHORT_ALTERS):
                    await client.query(f"ALTER TABLE kid ALTER t SET DEFAULT {number}")
                seconds.append(trio.current_time() - began)
            await cluster.wait_level()
        ratios.append(seconds[0] / seconds[1])
    print(f"An instant ALTER takes {1000 * seconds[1] / SHORT_ALTERS:.1f} ms in one phase.")
    return statistics.median(ratios)


async def main(seconds: float, only: list[str]) -> None:
    """Print the figures for "A long ALTER" in bench/RESULTS.md."""
    async with _cluster(two_phases=True) as beside, _cluster(two_phases=False) as afterwards:
        if "short" in only:
            print(
                f"In two phases it takes {await _short([beside, afterwards]):.2f} times as long.", flush=True
            )
        times = await _times(beside, seconds)
        for kind, texts in KINDS.items() if "lag" in only else ():
            for name, cluster in (("beside the leader", beside), ("afterwards", afterwards)):
                took, lag = await _run(cluster, [text.format(times) for text in texts], None)
                print(f"{kind}, {name}: {took:.0f} s, followers lag by {lag:.1f} s", flush=True)
        for (moment, share), kind in zip(MOMENTS.items(), itertools.cycle(KINDS)) if "kills" in only else ():
            statements = [text.format(times) for text in KINDS[kind]]
            took, pause = await _run(beside, statements, 3 * seconds * share if share < 1 else 1e9)
            print(f"{kind}, killed at {moment}: {took:.0f} s, no write for {pause:.1f} s", flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=20, help="the ALTER's time with a core to itself")
    parser.add_argument("--only", action="append", choices=("short", "lag", "kills"))
    options = parser.parse_args()
    trio.run(main, options.seconds, options.only or ["short", "lag", "kills"])
