"""A follower between two plain servers, and the source as the oracle for what the target must have."""

import re
import time
from contextlib import asynccontextmanager

import trio

from tests.support.importing import PlainTarget
from tests.support.waiting import until
from wolfscale.importing.commands.cluster import Cluster
from wolfscale.importing.follow.follower import follow
from wolfscale.importing.keys import sealed
from wolfscale.importing.records import TABLE, Applied, Phase, Plan, storing
from wolfscale.importing.source import end_of_binlog

SECRET = b"a secret of sufficient length"


def plain_cluster(target):
    """A `Cluster` that has no proxies."""

    async def nothing(*_):
        pass

    return Cluster(
        target=target, owner=target, secret=SECRET, reserved=(), check_closable=nothing, wait_closed=nothing
    )


class Followed:
    """An import of databases that the source has yet to make."""

    def __init__(self, server, source, target_server):
        self.server, self.source, self.target_server = server, source, target_server
        self.cluster = plain_cluster(PlainTarget(target_server))

    async def on_source(self, *statements):
        return await trio.to_thread.run_sync(self.server.execute, *statements)

    async def until(self, condition):
        """Wait for a state of the import, and return it."""

        async def wanted_state():
            state = await self.cluster.state()
            return state if condition(state) else None

        return await until(wanted_state)

    async def stop_or_end(self):
        """Wait until all of the source's log is applied, or the import has stopped; return that stop."""
        async with await self.source.connect() as connection:
            end = await end_of_binlog(connection)
        state = await self.until(lambda s: s.applied.position >= end or (s.trouble and s.trouble.has_stopped))
        return state.trouble if state.applied.position < end else None


@asynccontextmanager
async def followed(server, source, target_server, databases):
    scene = Followed(server, source, target_server)
    drops = [f"DROP DATABASE IF EXISTS `{name}`" for name in (*databases, "other")]
    server.execute(*drops)
    async with await source.connect() as connection:
        applied = Applied(position=await end_of_binlog(connection), current_at=time.time())
    plan = Plan(id="1", phase=Phase.FOLLOWING, address="", databases=databases, sealed=sealed(source, SECRET))
    target_server.execute(*drops, f"DELETE FROM {TABLE}", storing(plan), storing(applied))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow, scene.cluster.target, SECRET)
        yield scene
        nursery.cancel_scope.cancel()


def contents(execute, database):
    """All definitions and rows of a MariaDB's database, but for events and the values of counters."""
    found = {"": execute(f"SHOW CREATE DATABASE `{database}`")}
    for name, kind in execute(f"SHOW FULL TABLES FROM `{database}`"):
        table = f"`{database}`.`{name.replace('`', '``')}`"
        definition = execute(f"SHOW CREATE TABLE {table}")[0][1:]
        found[name] = [re.sub(r" AUTO_INCREMENT=\d+", "", part) for part in definition]
        if kind == "BASE TABLE":
            found[f"rows of {name}"] = sorted(map(repr, execute(f"SELECT * FROM {table}")))
    settings = "definer, sql_mode, character_set_client, collation_connection, database_collation"
    for kind, text in (("routine", "routine_definition"), ("trigger", "action_statement")):
        where = f"information_schema.{kind}s WHERE {kind}_schema = '{database}'"
        found[f"{kind}s"] = sorted(execute(f"SELECT {kind}_name, {text}, {settings} FROM {where}"))
    return found
