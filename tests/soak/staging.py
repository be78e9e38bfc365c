"""A stage gets its cluster and its judges here, and a failure its report."""

import traceback
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from tests.soak.availability import Availability
from tests.soak.cluster import soak_cluster
from tests.soak.injections import Injections
from tests.soak.shape import Shape
from tests.soak.timeline import Event, Timeline
from tests.soak.workloads.base import Stage
from tests.support.mariadb import ScratchMariaDB

SHOWN_EVENTS = 600


class SoakFailed(AssertionError):
    """The run has found a problem; its timeline has been printed.

    Attributes:
        directory: The timeline, the store and the logs stay here.
    """

    def __init__(self, name: str, path: Path, failures: Sequence[Event]) -> None:
        heading = f"{name} has found a problem; all of the timeline is in {path}"
        super().__init__("\n".join([heading, *map(str, failures)]))
        self.directory = path.parent


@asynccontextmanager
async def staged(
    name: str, shape: Shape, timeline: Timeline, *, limits_pauses: bool, replays: bool = True
) -> AsyncIterator[Stage]:
    """Yield a stage whose cluster is not started yet. An exception of the block is a problem.

    Args:
        name: a failure calls the run so.
        shape: this is the cluster's shape.
        timeline: this gets the events.
        limits_pauses: each pause is held against its promise, and not only their median.
        replays: this is the nodes' `transaction_replay`.

    Raises:
        SoakFailed: there was a problem or a finding.
    """
    async with ScratchMariaDB(tcp=True) as oracle, soak_cluster(shape, replays=replays) as cluster:
        faults = Injections(shape)
        faults.last_resorts = cluster.last_resorts
        availability = Availability(faults, timeline, limits_pauses=limits_pauses)
        try:
            yield Stage(
                cluster=cluster, timeline=timeline, oracle=oracle, faults=faults, availability=availability
            )
        except Exception as error:
            while isinstance(error, ExceptionGroup):
                error = error.exceptions[0]
            timeline.problem("".join(traceback.format_exception(error, limit=-6)))
        availability.conclude()
    if not (failures := [*timeline.problems[:1], *timeline.findings]):
        cluster.remove_files()
        return
    events = timeline.merged(cluster.logs())
    path = cluster.plan.directory / "timeline.txt"
    path.write_text("".join(f"{event}\n" for event in events))
    print(f"\nthe timeline of {name}, up to its first problem:")
    print(*events[: events.index(failures[0]) + 1][-SHOWN_EVENTS:], sep="\n")
    raise SoakFailed(name, path, failures)
