"""The command line beside a cluster, and a new cluster from a backup."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.forked_nodes import run_command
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
