"""This benchmark lets an import and a native replica work off the same backlogs, one after the other.

The replica writes a binary log as the leader does, and syncs nothing, which is the hardest comparison.
"""

import argparse
import os
import signal
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import trio

from bench.processor_time import seconds_of
from tests.support.cluster.moving import run_import, wait_ready
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.importing import PASSWORD, USER, as_source, source_server
from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import until
from wolfscale.mysql.client import Connection

_UNSYNCED = "--sync-binlog=0", "--innodb-flush-log-at-trx-commit=0"
_TABLES = (
    "CREATE DATABASE {0}",
    "CREATE TABLE {0}.orders (id INT AUTO_INCREMENT PRIMARY KEY, item INT, note TEXT, KEY (item))",
    "CREATE TABLE {0}.stock (id INT PRIMARY KEY, sold INT) SELECT seq id, 0 sold FROM {0}.seq_0_to_999",
    "CREATE TABLE {0}.done (id INT PRIMARY KEY)",
)
_ORDER = "INSERT INTO orders (item, note) VALUES (i % 1000, SHA2(i, 512));"
_SELL = "UPDATE stock SET sold = sold + 1 WHERE id = i % 1000;"
_BACKLOGS = (
    ("two statements", "shop", _ORDER + _SELL),
    ("with a savepoint", "shop", f"{_ORDER} SAVEPOINT s; {_SELL}"),
    ("left out by the import", "other", _ORDER + _SELL),
)


async def _work_off(
    start: Callable[[], object], is_done: Callable[[], Awaitable[object]], *parts: Sequence[int]
) -> list[float]:
    """Return the seconds that a backlog takes, and then the processor time of each group of processes."""
    before = [time.monotonic(), *map(seconds_of, parts)]
    start()
    await until(is_done, seconds=600, every=0.02)
    return [now - then for now, then in zip([time.monotonic(), *map(seconds_of, parts)], before, strict=True)]


async def _compare(
    cluster: ClusterUnderTest, source: ScratchMariaDB, replica: ScratchMariaDB, count: int
) -> None:
    leader = await cluster.wait_writable()
    socket, user, password = cluster.access(cluster.node(leader).data_dir)
    pids = cluster.process_ids(leader)
    [follower] = [
        pid for pid in pids if b"importing.process" in await trio.Path(f"/proc/{pid}/cmdline").read_bytes()
    ]
    print("| transactions | replica, 1/s | import, 1/s | ratio | replica, µs | leader, µs | its import, µs |")
    print("|---|--:|--:|--:|--:|--:|--:|")
    for number, (name, database, sql) in enumerate(_BACKLOGS):
        replica.execute("STOP SLAVE")
        os.kill(follower, signal.SIGSTOP)
        loop = f"FOR i IN 1..{count} DO START TRANSACTION; {sql} COMMIT; END FOR"
        await trio.to_thread.run_sync(
            source.execute, f"USE {database}", loop, f"INSERT INTO shop.done VALUES ({number})"
        )
        done = f"SELECT 1 FROM shop.done WHERE id = {number}"
        async with (
            await replica.connect() as native,
            await Connection.connect(user=user, password=password, socket_path=socket) as ours,
        ):
            theirs, used = await _work_off(
                partial(replica.execute, "START SLAVE"), partial(native.value, done), [replica.pid]
            )
            seconds, *parts = await _work_off(
                partial(os.kill, follower, signal.SIGCONT), partial(ours.value, done), pids, [follower]
            )
        await cluster.wait_level()
        times = " | ".join(f"{each * 1e6 / count:.0f}" for each in (used, *parts))
        print(
            f"| {name} | {count / theirs:,.0f} | {count / seconds:,.0f} | {theirs / seconds:.2f} | {times} |"
        )


async def main(count: int) -> None:
    """Print the rates, and the processor time for each transaction."""
    cluster = ClusterUnderTest(settings={"cluster": {"verify_percent": 0}})
    password = cluster.plan.directory / "password"
    password.write_text(PASSWORD)
    with (
        source_server(*_UNSYNCED) as source,
        source_server(*_UNSYNCED, "--server-id=2", "--log-slave-updates") as replica,
    ):
        as_source(source)
        source.execute(*(sql.format(name) for name in ("shop", "other") for sql in _TABLES))
        replica.execute(
            f"CHANGE MASTER TO master_host='127.0.0.1', master_port={source.port}, master_user='root'",
            "START SLAVE",
        )
        try:
            await cluster.start()
            code, said = await run_import(
                cluster,
                1,
                "start",
                f"{USER}@127.0.0.1:{source.port}",
                "shop",
                "--password-file",
                str(password),
            )
            assert code == 0, said
            await wait_ready(cluster, 1)
            await _compare(cluster, source, replica, count)
        finally:
            await cluster.stop()
    cluster.remove_files()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--transactions", type=int, default=100_000)
    trio.run(main, parser.parse_args().transactions)
