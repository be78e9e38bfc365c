"""A copy between two plain servers, which a test can disturb after any statement on the target."""

import time

import trio

from tests.support.followed import SECRET, Followed, plain_cluster
from tests.support.importing import PlainTarget, as_source, watched
from wolfscale.importing.commands.controls import resume
from wolfscale.importing.commands.copying import copy
from wolfscale.importing.follow.follower import follow
from wolfscale.importing.keys import sealed
from wolfscale.importing.records import TABLE, Copying, Phase, Plan, storing


class Interrupted(PlainTarget):
    """A target that awaits `after` with the connection and the text of each statement that has run."""

    def __init__(self, server, after):
        super().__init__(server)
        self.after = after

    async def connect(self):
        return watched(await super().connect(), self.after)


def once(start, action):
    """Return an `after` that calls `action` after the first statement that starts with these words."""
    left = [action]

    async def after(_, sql):
        if left and sql.startswith(start):
            left.pop()()

    return after


async def copied(source, target, databases=("app",), jobs=3):
    """Begin an import, and return what its copy has said of interruptions."""
    secret = sealed(as_source(source), SECRET)
    plan = Plan(id="1", phase=Phase.COPYING, address="", databases=databases, sealed=secret)
    target.server.execute(f"DELETE FROM {TABLE}", storing(plan), storing(Copying(at=time.time())))
    return await _copy(target, plan, jobs)


async def resumed(target, instead=None, jobs=3):
    """Do what `wolfscale import resume` does."""
    cluster = plain_cluster(PlainTarget(target.server))
    plan = await resume(cluster, instead=instead, password=None, same_server=True)
    return await _copy(target, plan, jobs) if plan.phase is Phase.COPYING else []


async def _copy(target, plan, jobs):
    said = []
    await copy(plain_cluster(target), plan, jobs=jobs, report=lambda _: None, say=said.append)
    return said


async def follow_to_end(source, target_server):
    scene = Followed(source, as_source(source), target_server)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow, scene.cluster.target, SECRET)
        assert await scene.stop_or_end() is None
        nursery.cancel_scope.cancel()
