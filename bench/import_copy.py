"""This benchmark compares the processor time of an import's copy with that of `mariadb-dump | mariadb`."""

import argparse
import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from bench.processor_time import processes, seconds_of
from tests.support.cluster.commands import config_of
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.importing import PASSWORD, USER, as_source, source_server
from tests.support.mariadb import ScratchMariaDB

_ORDERS = (
    "(id INT PRIMARY KEY, customer INT NOT NULL, price DECIMAL(9,2), at DATETIME NOT NULL, "
    "remark VARCHAR(99), KEY (customer)) SELECT seq AS id, CRC32(seq) % 9999 AS customer, "
    "seq % 999 AS price, NOW() - INTERVAL seq SECOND AS at, IF(seq % 9, SHA2(seq, 256), NULL) AS remark"
)
_FILES = "(id INT PRIMARY KEY, body BLOB) SELECT seq AS id, RANDOM_BYTES(1000) AS body"
_PARTS = ("commands", "source", "MariaDB", "node", "proxy")
_OPTIONS = ("--innodb-buffer-pool-size=256M", "--innodb-log-file-size=96M")


def _shapes(scale: int) -> dict[str, list[str]]:
    return {
        "short": [f"CREATE TABLE t {_ORDERS} FROM seq_1_to_{scale * 100_000}"],
        "long": [f"CREATE TABLE t {_FILES} FROM seq_1_to_{scale * 20_000}"],
        "tables": [f"CREATE TABLE t{n} {_ORDERS} FROM seq_1_to_100" for n in range(scale * 20)],
    }


async def _pipe(source: ScratchMariaDB, database: str, login: str) -> None:
    dump = f"mariadb-dump --no-defaults -uroot -S{source.socket_path} --single-transaction -B {database}"
    command = f"{dump} | mariadb --no-defaults {login}"
    await trio.run_process(["bash", "-o", "pipefail", "-c", command], stdin=subprocess.DEVNULL)


async def _compare(
    cluster: ClusterUnderTest,
    machines: list[dict[str, list[int]]],
    source: ScratchMariaDB,
    plain: ScratchMariaDB,
    shape: str,
) -> None:
    leader = await cluster.wait_writable()
    password = cluster.plan.directory / "password"
    password.write_text(PASSWORD)

    async def run_import(*arguments: str) -> None:
        command = [sys.executable, "-m", "wolfscale", "import", *arguments, *config_of(cluster, leader)]
        await trio.run_process(command, capture_stdout=True)

    @asynccontextmanager
    async def measured(way: str, targets: list[dict[str, list[int]]]) -> AsyncIterator[None]:
        def used() -> Counter[str]:
            seconds = Counter(commands=sum(os.times()[2:4]), source=seconds_of([source.pid]))
            for parts in targets:
                seconds.update({part: seconds_of(pids) for part, pids in parts.items()})
            return seconds

        before, began = used(), time.monotonic()
        yield
        await cluster.wait_level()
        spent = used() - before
        cells = [*(spent[part] for part in _PARTS), spent.total(), time.monotonic() - began]
        print(f"| {shape} | {way} | {' | '.join(f'{cell:.1f}' for cell in cells)} |", flush=True)

    async with measured("pipe, one server", [{"MariaDB": [plain.pid]}]):
        await _pipe(source, shape, f"-uroot -S{plain.socket_path}")
    async with measured("pipe, cluster", machines):
        await _pipe(source, shape, f"-h127.0.0.1 -P{cluster.node(leader).mysql_port} -upipe -ppipe")
    await cluster.query(leader, f"DROP DATABASE `{shape}`")
    await cluster.wait_level()
    async with measured("import", machines):
        arguments = f"{USER}@127.0.0.1:{source.port}", shape, "--password-file", str(password)
        await run_import("start", *arguments)
        # The comparison would begin now, and is no part of the copy.
        source.pause()
    await run_import("cancel", "--yes")
    source.resume()


async def main() -> None:
    """Print the seconds of each kind of process, for short rows, long rows and many small tables."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scale", type=int, default=20, help="the number of short rows, in 100,000")
    shapes = _shapes(parser.parse_args().scale)
    cluster = ClusterUnderTest(settings={"cluster": {"verify_percent": 0}})
    with source_server(*_OPTIONS) as source, source_server(*_OPTIONS) as plain:
        as_source(source)
        try:
            await cluster.start()
            await cluster.on_writable(["GRANT ALL ON *.* TO pipe IDENTIFIED BY 'pipe'"])
            machines = [processes(cluster, number) for number in cluster.numbers]
            print(f"| data | way | {' | '.join(_PARTS)} | all | elapsed |\n|---|---|{'--:|' * 7}")
            for shape, statements in shapes.items():
                source.execute(f"CREATE DATABASE `{shape}`", f"USE `{shape}`", *statements)
                await _compare(cluster, machines, source, plain, shape)
        finally:
            await cluster.stop()
    cluster.remove_files()


if __name__ == "__main__":
    trio.run(main)
