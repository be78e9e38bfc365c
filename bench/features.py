"""This program times DDL, batches, HTTP and commands: for commits of this repository, and for one MariaDB.

    python -m bench.features [--only WORD] [--rounds 3] [--tables 2000] REVISION ...

Each revision runs a cluster of its own, and all take turns. `python -m bench` does so for the working tree.
"""

import argparse
import statistics
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from bench import feature_systems, feature_work, page
from bench.connector import Connector
from bench.contenders import SINGLE, WOLFSCALE
from bench.feature_systems import Cluster, System
from bench.feature_work import FEATURES, Feature, Turn
from bench.processor_time import seconds_of
from bench.scale import FULL, Scale
from bench.sources import commit_of
from bench.systems import Systems, interrupt_at_sigterm
from tests.support.releases import source_of

IDLE_PERIODS = 4
"""A system's idle use is its lowest in this many periods, since a cluster has more to do after its start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """A cost is what one piece of work took: the client's wait, and all processes' processor time."""

    elapsed_ms: float
    processor_ms: float


Costs = list[list[Cost]]
"""These are the costs of each system in each round, the single server's first."""


def chosen(words: Sequence[str]) -> dict[str, Feature]:
    """Return the features whose name has one of the words, or all if there is no word."""
    return {
        name: feature
        for name, feature in FEATURES.items()
        if not words or any(word.casefold() in name.casefold() for word in words)
    }


def _idle_cores(systems: Sequence[System], seconds: float) -> list[float]:
    """Return how much of a core each system uses without clients."""
    groups, periods = [system.process_ids() for system in systems], []
    for _ in range(IDLE_PERIODS):
        before = [seconds_of(pids) for pids in groups]
        time.sleep(seconds)
        periods.append(
            [(seconds_of(pids) - used) / seconds for pids, used in zip(groups, before, strict=True)]
        )
    return [min(own) for own in zip(*periods, strict=True)]


def _take_turn(feature: Feature, system: System, idle_cores: float, tenants: int) -> Cost | None:
    work = feature.on_cluster if feature.on_cluster and isinstance(system, Cluster) else feature.work
    if work is None:
        return None
    with Connector(system.port, compress=feature.compress) as client:
        turn = Turn(system=system, client=client, count=feature.count, tenants=tenants)
        # A session's first read and first write open the proxy's connections.
        client.run("SELECT code FROM product WHERE id = 1", "UPDATE product SET sold = sold + 1 WHERE id = 1")
        if feature.before:
            feature.before(turn)
        system.wait_applied()
        before = {pid: seconds_of([pid]) for pid in system.process_ids()}
        commands, began = system.command_seconds, time.perf_counter()
        elapsed = work(turn) or time.perf_counter() - began
        system.wait_applied()
        # A restart replaces processes, and the new ones count from their start.
        used = sum(seconds_of([pid]) - before.get(pid, 0) for pid in system.process_ids())
        used += system.command_seconds - commands - idle_cores * (time.perf_counter() - began)
    return Cost(elapsed_ms=1000 * elapsed / feature.count, processor_ms=1000 * max(0, used) / feature.count)


def _take_turns(features: Mapping[str, Feature], systems: Sequence[System], scale: Scale) -> dict[str, Costs]:
    found, idle = {}, _idle_cores(systems, scale.seconds)
    for name, feature in features.items():
        costs = found[name] = [[] for _ in systems]
        for _ in range(1 if feature.once else scale.rounds):
            for system, cores, own in zip(systems, idle, costs, strict=True):
                if cost := _take_turn(feature, system, cores, scale.small_tables):
                    own.append(cost)
        print(*row(name, costs), sep=" | ", flush=True)
    return found


async def compare(
    features: Mapping[str, Feature], sources: Sequence[Path | None], directory: Path, scale: Scale
) -> dict[str, Costs]:
    """Measure features on the single server and on a cluster of each source; None is the working tree."""
    found = {}
    # The relays that delay the links take time of their own, so the other features run without them.
    for delayed, tables in (
        (False, feature_work.tables(scale.small_tables)),
        (True, [feature_work.PRODUCT_TABLE]),
    ):
        if part := {name: feature for name, feature in features.items() if feature.delayed == delayed}:
            place = directory / ("far" if delayed else "near")
            async with AsyncExitStack() as stack:
                systems: list[System] = [
                    stack.enter_context(feature_systems.single(place / "single", tables))
                ]
                for number, source in enumerate(sources):
                    running = feature_systems.cluster(place / str(number), source, tables, delayed=delayed)
                    systems.append(await stack.enter_async_context(running))
                found |= await trio.to_thread.run_sync(_take_turns, part, systems, scale)
    return {name: found[name] for name in features}


def _cells(figures: Sequence[Sequence[float]]) -> list[str]:
    """Return each system's median, and in brackets its ratio to that of the system before it."""
    medians = [statistics.median(own) if own else None for own in figures]
    return [
        "" if median is None else f"{median:,.2f}" + (f" ({median / before:.2f})" if before else "")
        for before, median in zip([None, *medians], medians, strict=False)
    ]


def row(name: str, costs: Costs) -> list[str]:
    """Return a feature's row: all systems' elapsed times, and then their processor times."""
    elapsed = [[cost.elapsed_ms for cost in own] for own in costs]
    processor = [[cost.processor_ms for cost in own] for own in costs]
    return [name, *_cells(elapsed), *_cells(processor)]


def table(found: Mapping[str, Costs], clusters: Sequence[str]) -> str:
    """Return the table of all features, for clusters of these names."""
    head = [cell for kind in ("elapsed", "processor") for cell in (f"{kind}: {SINGLE}", *clusters)]
    return page.table(["milliseconds", *head], (row(name, costs) for name, costs in found.items()))


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Time all features of the working tree."""
    await systems.stop()
    found = await compare(FEATURES, [None], systems.directory, scale)
    return {"table": table(found, [WOLFSCALE]), "tables": scale.small_tables}


def main() -> None:
    """Compare the revisions that the arguments name, and print the table."""
    parser = argparse.ArgumentParser(prog="python -m bench.features", description=__doc__)
    parser.add_argument("--only", action="append", default=[], metavar="WORD", help="may be repeated")
    parser.add_argument("--rounds", type=int, default=FULL.rounds)
    parser.add_argument("--tables", type=int, default=FULL.small_tables, help="small ones, on each system")
    parser.add_argument("revisions", nargs="+")
    arguments = parser.parse_args()
    for word in arguments.only:
        if not chosen([word]):
            parser.error(f"no row has '{word}' in its name. The rows are:\n" + "\n".join(FEATURES))
    if arguments.rounds < 1 or arguments.tables < feature_work.MODELS:
        parser.error(f"--rounds must be at least 1, and --tables at least {feature_work.MODELS}")
    sources = [source_of(commit_of(revision, parser)) for revision in arguments.revisions]
    scale = replace(FULL, rounds=arguments.rounds, small_tables=arguments.tables)
    interrupt_at_sigterm()
    with tempfile.TemporaryDirectory(prefix="wolfscale-bench-", dir="/tmp") as directory:
        Path(directory).chmod(0o755)
        found = trio.run(compare, chosen(arguments.only), sources, Path(directory), scale)
    print("\nA number in brackets is the ratio to the column before it.\n")
    print(table(found, arguments.revisions))


if __name__ == "__main__":
    main()
