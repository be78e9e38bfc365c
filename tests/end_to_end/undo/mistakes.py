"""Tests make mistakes on a cluster, and undo them in their own process."""

from contextlib import asynccontextmanager

from tests.support.cluster.commands import config_of, run, wolfscale
from wolfscale.app.undo import open_cluster
from wolfscale.backup.undo.selection import Selection
from wolfscale.backup.undo.spool import open_spool
from wolfscale.backup.undo.undo import Task, Undo
from wolfscale.cli.common.configuration import read
from wolfscale.mysql.binlog.gtid import parse_gtid

LENIENT = "SET sql_mode = 'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO'"


async def commit(cluster, *statements):
    """Run a transaction as a client, and return its GTID, or "" if it has changed nothing."""
    *_, ((gtid,),) = await run(cluster, 1, [LENIENT, "BEGIN", *statements, "COMMIT", "SELECT @@last_gtid"])
    return gtid


async def undo(cluster, *arguments):
    """Run the command, and return its exit code and all that it has said."""
    code, told, words = await wolfscale("undo", *arguments, *config_of(cluster, 1))
    assert "Traceback" not in words, words
    return code, told.decode() + words


@asynccontextmanager
async def undoing(cluster, *gtids, progress=lambda _line: None, **options):
    """Yield an undo of some transactions, before its preview."""
    task = Task(selection=Selection(gtids=frozenset(map(parse_gtid, gtids))), **options)
    with open_spool() as spool:
        async with (
            open_cluster(read(cluster.node(2).config_path)) as reached,
            Undo(reached, task, spool, progress) as begun,
        ):
            yield begun


async def undo_all(cluster, *gtids, **options):
    """Undo what is not in conflict; return the pieces, and the conflicts after the preview and in the end."""
    async with undoing(cluster, *gtids, **options) as begun:
        await begun.preview()
        foreseen = begun.conflicts
        await begun.run(leaves_conflicts=True)
        await begun.list_conflicts(print, 10)
        return begun.pieces, foreseen, begun.conflicts
