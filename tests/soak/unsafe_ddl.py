"""A procedure gives each row a UUID, so that all followers must fetch the table from the leader."""

from contextlib import suppress
from functools import partial

import pymysql
import trio

from tests.soak.cluster import RECOVERY_SECONDS
from tests.soak.injections import Harm, Period
from tests.soak.workloads.base import Stage
from tests.soak.workloads.built_ddl import procedures
from tests.support.cluster.commands import run
from tests.support.waiting import until
from wolfscale.demo.conditions import Statuses

KIND = "unsafe DDL"
TABLE = "tokens"
SCHEMA = (
    f"CREATE OR REPLACE TABLE demo.{TABLE} (id INT PRIMARY KEY) SELECT seq AS id FROM demo.seq_1_to_500",
    *procedures("demo"),
)
FETCH_SECONDS = 20.0
"""Beside other faults the followers get this long, since the leader's result may be lost."""
_ADD = f"CALL add_column('{TABLE}', 'token', 'CHAR(36) NOT NULL DEFAULT UUID()')"
_DROP = f"CALL drop_column('{TABLE}', 'token')"
_TOKENS = f"SELECT BIT_XOR(CRC32(CONCAT(id, token))) FROM {TABLE}"


async def migrate(stage: Stage, *, is_alone: bool) -> None:
    """Add the column, read it through every node, and drop it, which makes all copies equal again."""
    cluster, shape = stage.cluster, stage.cluster.shape
    if shape.released is not None:
        return  # that member would keep its own values
    followers = [number for number in shape.servers if number != stage.faults.leader]
    stage.timeline.tell("fault", f"a procedure fills demo.{TABLE} with UUIDs")
    with stage.injecting(KIND, Harm.NO_SERVER, *followers) as fault:
        fault.deposes &= not is_alone
        await _until_done(stage, _ADD)
        seen = set()
        with trio.move_on_after(RECOVERY_SECONDS if is_alone else FETCH_SECONDS):
            while not _are_sound(stage, await cluster.statuses()) or not seen:
                seen |= await _read(stage)
                await trio.sleep(0.2)
            seen |= await _read(stage)
        others = [each for each in stage.faults.on_leader(Period(began=fault.began)) if each is not fault]
        if len(seen) > 1 and not others:
            stage.timeline.problem(f"the nodes have shown {len(seen)} results of one ALTER TABLE")
        await _until_done(stage, _DROP)
        await cluster.wait_for(partial(_are_sound, stage), f"{TABLE} to be equal", RECOVERY_SECONDS)


def _are_sound(stage: Stage, found: Statuses) -> bool:
    servers = [found[number] for number in stage.cluster.shape.servers]
    return stage.cluster.is_whole(found) and all(
        status.database.data == "sound" and (status.applied.lag_seconds or 0) < 1 for status in servers
    )


async def _read(stage: Stage) -> set[tuple]:
    seen = set()
    for number in stage.cluster.shape.entrances:
        with suppress(pymysql.MySQLError, OSError):  # the probes judge availability
            seen.update(await run(stage.cluster, number, [_TOKENS]))
    return seen


async def _until_done(stage: Stage, call: str) -> None:
    async def is_done() -> bool:
        with suppress(pymysql.MySQLError, OSError):
            return bool(await run(stage.cluster, stage.faults.leader, [call]))
        return False

    await until(is_done, call, seconds=RECOVERY_SECONDS, every=0.5)
