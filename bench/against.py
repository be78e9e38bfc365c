"""This program measures the capacity of the working tree beside that of a commit, in ten minutes."""

import argparse
import json
import os
import sys
import tempfile
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import trio

from bench import capacity_figures, cgroups, contenders, host, page, ratios, rounds
from bench.contenders import SINGLE
from bench.scale import FULL, QUICK, Scale
from bench.sources import commit_of
from bench.systems import Systems, interrupt_at_sigterm
from bench.workloads import MIX, PACED, WORKLOADS
from tests.support.releases import source_of

TREE = "working tree"
SAVED = page.ROOT / "build" / "against.json"
PACED_ROUNDS = 4
"""So many short rounds at a moderate rate go with each at the limit: a host's speed changes in seconds."""


async def measure(
    commit: str, directory: Path, works: Sequence[str], share: float, scale: Scale
) -> page.Values:
    """Let the single server and both clusters take turns, and return every turn."""
    ours, theirs = Systems(directory), Systems(directory)
    full: dict[str, rounds.Turns] = {}
    paced: dict[str, rounds.Turns] = {}
    rates: dict[str, float] = {}
    found: page.Values = {"share": share, "full": full, "paced": paced, "rates": rates}
    async with AsyncExitStack() as stack:
        stack.push_async_callback(ours.stop)
        stack.push_async_callback(theirs.stop)
        with patch.dict(os.environ, PYTHONPATH=str(source_of(commit))):
            await theirs.start()
        theirs.single_server.kill()
        await ours.start()
        single = contenders.single(ours.single_server)
        clusters = [contenders.wolfscale(ours.cluster, TREE), contenders.wolfscale(theirs.cluster, commit)]
        divided = await stack.enter_async_context(host.divided([single, *clusters], share))
        take = rounds.Rounds(host=divided, scale=scale)
        await take.prepare([single, *clusters])
        for work in works:
            full[work] = await take.at_limit(single, clusters, work)
            if work in PACED:
                rate = rates[work] = rounds.moderate_rate(full[work])
                paced[work] = await take.at_rate(clusters, work, rate, PACED_ROUNDS * scale.capacity_rounds)
            if work == MIX:
                found["stale"] = await take.stale_reads(clusters, rates[MIX])
    return found


def _capacity_table(full: dict[str, rounds.Turns], commit: str) -> str:
    body = []
    for work, turns in full.items():
        both = (turns[TREE], turns[commit])
        body.append(
            [
                work,
                ratios.of_rounds(*map(ratios.rates, both)),
                *(ratios.capacity(each, turns[SINGLE]) for each in both),
                ", ".join(filter(None, map(ratios.local_share, both))),
                *(
                    ", ".join(str(sum(turn[count] for turn in each)) for each in both)
                    for count in ("failed", "leader_changes")
                ),
            ]
        )
    head = ["capacity", f"tree / {commit}", "tree / one server", f"{commit} / one server"]
    return page.table([*head, "local reads", "failed", "leader changes"], body)


def report(found: page.Values, commit: str) -> str:
    """Return the use of the processors, and the tree's capacities and times against the commit's."""
    parts = [
        capacity_figures.use_table(found["full"], found["share"]),
        "Brackets hold the lowest and the highest round. In a pair, the tree's figure comes first.",
        _capacity_table(found["full"], commit),
    ]
    if "stale" in found:
        parts.append(capacity_figures.stale_table(found["stale"]))
    for work, paced in found["paced"].items():
        median, high = (ratios.of_percentiles(paced[TREE], paced[commit], percent) for percent in (50, 95))
        parts += [
            capacity_figures.latency_table({work: paced}, found["rates"]),
            f"tree / {commit}, with 90 % confidence intervals: median {median}, 95th percentile {high}",
        ]
    return "\n\n".join(parts)


def main() -> None:
    """Measure, save every turn, and print the tables; exit with 1 if a read of the tree was stale."""
    parser = argparse.ArgumentParser(prog="python -m bench.against", description=__doc__)
    parser.add_argument("revision")
    parser.add_argument("--work", nargs="+", action="extend", choices=WORKLOADS, help="all by default")
    parser.add_argument("--rounds", type=int, help=f"of each workload; {FULL.capacity_rounds} by default")
    parser.add_argument(
        "--share", type=float, default=host.SHARE, help="of a core for each machine; 0 is no quota"
    )
    parser.add_argument("--quick", action="store_true", help="only check that the benchmark works")
    arguments = parser.parse_args()
    scale = QUICK if arguments.quick else FULL
    if arguments.rounds is not None:
        if arguments.rounds < 1:
            parser.error("--rounds must be at least 1")
        scale = replace(scale, capacity_rounds=arguments.rounds)
    if arguments.share and not cgroups.SMALLEST_SHARE <= arguments.share <= host.LARGEST_SHARE:
        parser.error(f"--share must be 0, or from {cgroups.SMALLEST_SHARE} to {host.LARGEST_SHARE}")
    commit = commit_of(arguments.revision, parser)
    works = [work for work in WORKLOADS if work in (arguments.work or WORKLOADS)]
    interrupt_at_sigterm()
    with tempfile.TemporaryDirectory(prefix="wolfscale-bench-", dir="/tmp") as directory:
        Path(directory).chmod(0o755)
        try:
            found = trio.run(measure, commit, Path(directory), works, arguments.share, scale)
        except cgroups.NoQuotaError as error:
            sys.exit(str(error))
    SAVED.parent.mkdir(exist_ok=True)
    SAVED.write_text(json.dumps(found), encoding="utf-8")
    print(f"\n{report(found, commit)}")
    if "stale" in found and found["stale"][TREE][0]:
        sys.exit("reads of the working tree were stale")


if __name__ == "__main__":
    main()
