"""The command line beside a cluster, and a new cluster from a backup."""

import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.forked_nodes import run_command
from tests.support.waiting import until
from wolfscale.cli.common.exits import Exit


async def wolfscale(*arguments: str) -> tuple[int, bytes, str]:
    """Run a command, and return its exit code and what it wrote to standard output and standard error."""
    return await run_command(*arguments)


def config_of(cluster: ClusterUnderTest, number: int) -> tuple[str, str]:
    return "--config", str(cluster.node(number).config_path)


async def run(
    cluster: ClusterUnderTest, number: int, statements: Sequence[str]
) -> list[tuple[tuple[object, ...], ...]]:
    """Run statements as an application does, through one node's proxy."""

    def execute() -> list[tuple[tuple[object, ...], ...]]:
        results = []
        with cluster.clients.connect(number) as connection, connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
                results.append(tuple(cursor.fetchall()))
        return results

    return await trio.to_thread.run_sync(execute)


@asynccontextmanager
async def cluster_from(
    backup: Path, *options: str, database: Mapping[str, object] | None = None
) -> AsyncIterator[ClusterUnderTest]:
    """Two nodes: the first is restored from a backup, the second joins it.

    Args:
        backup: the backup.
        options: for `wolfscale restore`.
        database: keys of the section `[database]` for the first; the second has the same password.
    """
    database = database or {}
    shared = {key: value for key, value in database.items() if key == "password"}
    cluster = ClusterUnderTest(
        nodes=2, settings={"database": shared}, node_settings={1: {"database": database}}
    )
    try:
        cluster.plan.write()
        code, told, words = await wolfscale("restore", str(backup), *options, *config_of(cluster, 1))
        assert code == Exit.OK, words
        assert b"start --bootstrap" in told
        await cluster.start()
        yield cluster
    finally:
        await cluster.stop()
        cluster.remove_files()


@asynccontextmanager
async def archiving(cluster: ClusterUnderTest, number: int, archive: Path) -> AsyncIterator[None]:
    """The command, as a service runs it."""
    command = [sys.executable, "-m", "wolfscale", "archive", str(archive), *config_of(cluster, number)]
    process = await trio.lowlevel.open_process(command, stderr=subprocess.PIPE)
    try:
        yield
        process.send_signal(signal.SIGTERM)
        assert await process.wait() == 0
    finally:
        with trio.CancelScope(shield=True):
            if process.returncode is None:
                process.kill()
            await process.wait()
            assert process.stderr is not None
            async with process.stderr:
                async for words in process.stderr:
                    print(words.decode(errors="replace"), end="")


async def find(archive: Path, text: str) -> list[str]:
    """Times and GTIDs of statements, as soon as the archive has one."""

    async def found() -> list[str]:
        code, told, _ = await wolfscale("archive", "find", str(archive), text)
        return told.decode().splitlines() if code == Exit.OK else []

    return await until(found, f"the archive to have {text!r}", every=0.2)
