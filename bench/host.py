"""This module divides one host into equal machines, each a control group with its share of a core."""

import os
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from bench import cgroups
from bench.contenders import Contender, Layout

SHARE = 0.48
"""Two machines with this share fit on one core, and leave some of it to the kernel."""
LARGEST_SHARE = 0.5


def _pin(pids: Iterable[int], core: int) -> None:
    for pid in pids:
        # A thread that has not been moved yet may start another, which inherits its cores.
        moved: set[Path] = set()
        with suppress(FileNotFoundError, ProcessLookupError):
            while threads := set(Path(f"/proc/{pid}/task").iterdir()) - moved:
                for thread in threads:
                    with suppress(ProcessLookupError):
                        os.sched_setaffinity(int(thread.name), {core})
                moved |= threads


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """A host runs the machines of all contenders.

    Attributes:
        share: Each machine may use this share of a core. With 0, all may use all cores.
        cores: The machines with a share run on these two cores.
        process_ids: These are the processes of all machines.
    """

    share: float
    cores: Sequence[int]
    process_ids: Sequence[int]

    def arrange(self, layout: Layout, clients: Iterable[int], number: int) -> None:
        """Give one core to a system's second and third machine, and the other core to everything else.

        The cores swap with each round's number, since one of them may be slower.
        """
        if self.share:
            others = [pid for place in range(1, len(layout.machines)) for pid in layout.process_ids(place)]
            _pin({*self.process_ids, *layout.process_ids(0), *clients} - {*others}, self.cores[number % 2])
            _pin(others, self.cores[1 - number % 2])


@asynccontextmanager
async def divided(contenders: Iterable[Contender], share: float) -> AsyncIterator[Host]:
    """Put each machine of the contenders into a group of its own; their processes end with the block.

    Raises:
        NoQuotaError: The host has only one core, or does not allow such groups.
    """
    cores = sorted(os.sched_getaffinity(0))[:2]
    if len(cores) < 2:
        raise cgroups.NoQuotaError("three machines and their clients need two cores; use a larger host")
    hierarchy = cgroups.find_hierarchy()
    layouts = [await contender.settle() for contender in contenders]
    # Contenders that differ only in their sessions have the same machines.
    machines = {tuple(each.process_ids(place)) for each in layouts for place in range(len(each.machines))}
    with ExitStack() as stack:
        for pids in machines:
            cgroups.join(stack.enter_context(cgroups.group(hierarchy, share)), pids)
        yield Host(share=share, cores=cores, process_ids=[pid for pids in machines for pid in pids])
