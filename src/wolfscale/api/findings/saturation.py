"""These checks examine whether a member's process or one of its proxy workers has no time to spare."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.wording import warning
from wolfscale.api.models import LoadStatus
from wolfscale.common.reports.wording import counted

SATURATED_SHARE = 0.9
WAITING_SHARE = 0.3
"""A process that waits for a core for this share of the time lacks a core, and another process would too."""

_MORE_CORES = "give the node more cores, raise its CPU limit, or move other programs off the machine"


def saturated_processes(seen: Seen) -> Iterator[Finding]:
    """Report each member whose own process is saturated."""
    for member in seen.alive:
        if (load := member.host.process_load).busy >= SATURATED_SHARE:
            yield warning(
                f"the process of {member.name} is saturated: it is {_shown(load)}",
                _MORE_CORES
                if load.waiting >= WAITING_SHARE
                else "it handles every commit and HTTP request on one core. Write more rows in each "
                "transaction, send HTTP requests to other nodes, or use faster cores",
            )


def saturated_workers(seen: Seen) -> Iterator[Finding]:
    """Report each member that has saturated proxy workers, with the load of the busiest."""
    for member in seen.alive:
        loads = member.host.worker_loads
        saturated = [load for load in loads if load.busy >= SATURATED_SHARE]
        if not saturated:
            continue
        busiest = max(saturated, key=lambda load: load.busy)
        if busiest.waiting >= WAITING_SHARE:
            next_step = _MORE_CORES
        elif 2 * len(saturated) < len(loads):
            next_step = "let the busiest clients use more connections, since a session stays with its worker"
        else:
            next_step = (
                "if the machine has idle cores, raise workers in [proxy] and restart the node. Otherwise "
                "give it more cores, or send clients to other nodes"
            )
        yield warning(
            f"{member.name} has {counted(len(saturated), 'saturated proxy worker')} out of {len(loads)}, so "
            f"statements queue: the busiest is {_shown(busiest)}",
            next_step,
        )


def _shown(load: LoadStatus) -> str:
    waits = f", and waiting for a core for {load.waiting:.0%}" if load.waiting >= WAITING_SHARE else ""
    return f"busy for {load.busy:.0%} of the time{waits}"
