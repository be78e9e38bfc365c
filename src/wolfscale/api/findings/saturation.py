"""These checks examine whether a member's process or one of its proxy workers has no time to spare."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.texts.machines import Machines
from wolfscale.api.models import LoadStatus
from wolfscale.common.reports.wording import counted

SATURATED_SHARE = 0.9
WAITING_SHARE = 0.3
"""A process that waits for a core for this share of the time lacks a core, and another process would too."""


def saturated_processes(seen: Seen) -> Iterator[Finding]:
    """Report each member whose own process is saturated."""
    for member in seen.alive:
        if (load := member.host.process_load).busy >= SATURATED_SHARE:
            lacks_core = load.waiting >= WAITING_SHARE
            alert = Machines.PROCESS_WITHOUT_CORE if lacks_core else Machines.PROCESS_SATURATED
            yield alert.finding(node=member.name, load=_shown(load))


def saturated_workers(seen: Seen) -> Iterator[Finding]:
    """Report each member that has saturated proxy workers, with the load of the busiest."""
    for member in seen.alive:
        loads = member.host.worker_loads
        saturated = [load for load in loads if load.busy >= SATURATED_SHARE]
        if not saturated:
            continue
        busiest = max(saturated, key=lambda load: load.busy)
        if busiest.waiting >= WAITING_SHARE:
            alert = Machines.WORKER_WITHOUT_CORE
        elif 2 * len(saturated) < len(loads):
            alert = Machines.FEW_WORKERS_SATURATED
        else:
            alert = Machines.WORKERS_SATURATED
        yield alert.finding(
            node=member.name,
            saturated_workers=counted(len(saturated), "saturated proxy worker"),
            number=len(loads),
            load=_shown(busiest),
        )


def _shown(load: LoadStatus) -> str:
    waits = f", and waiting for a core for {load.waiting:.0%}" if load.waiting >= WAITING_SHARE else ""
    return f"busy for {load.busy:.0%} of the time{waits}"
