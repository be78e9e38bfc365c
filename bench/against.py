"""This program measures the capacity of the working tree beside that of a commit, in eight minutes."""

import argparse
import json
import os
import subprocess
import tempfile
import time
from pathlib import Path
from unittest.mock import patch

import trio

from bench import capacity, costs, page, saturation
from bench.capacity import FOLLOWERS, SCRIPTS, SPREAD
from bench.scale import FULL, QUICK, Scale
from bench.systems import Systems, interrupt_at_sigterm
from tests.support.releases import source_of

SECONDS = 8 * 60
SAVED = page.ROOT / "build" / "against.json"


async def measure(commit: str, directory: Path, scale: Scale) -> costs.Found:
    """Let the machines of the single server and of both clusters take turns."""
    deadline = time.monotonic() + SECONDS
    ours, theirs = Systems(directory), Systems(directory)
    try:
        with patch.dict(os.environ, PYTHONPATH=str(source_of(commit))):
            await theirs.start()
        await ours.start()
        placements = [
            capacity.single_placement(ours),
            *capacity.cluster_placements(ours),
            *capacity.cluster_placements(theirs, commit),
        ]
        return await saturation.take_rounds(placements, SCRIPTS, scale, deadline)
    finally:
        await ours.stop()
        await theirs.stop()


def report(found: costs.Found, commit: str) -> None:
    """Print the processor times, and the tree's capacities against the single server and the commit."""
    print("\n| workload | machine | proxy | node | MariaDB | in all, µs | a second | busy | other cores |")
    print(capacity.time_rows(found))
    for name in (SPREAD, FOLLOWERS):
        table = [[name, "as a multiple of one server", f"of {commit}"]]
        for script, machines in found.items():
            ours = capacity.cluster_costs(machines)[name]
            baselines = (capacity.single_cost(machines), capacity.cluster_costs(machines, commit)[name])
            table.append([capacity.label(script), *(costs.capacity(ours, each) for each in baselines)])
        print(f"\n{page.rows(table)}")


def main() -> None:
    """Measure, save every turn, and print the tables."""
    parser = argparse.ArgumentParser(prog="python -m bench.against", description=__doc__)
    parser.add_argument("revision")
    parser.add_argument("--quick", action="store_true", help="only check that the benchmark works")
    arguments = parser.parse_args()
    resolve = ["git", "rev-parse", "--short=8", arguments.revision]
    commit = subprocess.check_output(resolve, cwd=page.ROOT, text=True).strip()
    interrupt_at_sigterm()
    with tempfile.TemporaryDirectory(prefix="wolfscale-bench-", dir="/tmp") as directory:
        Path(directory).chmod(0o755)
        found = trio.run(measure, commit, Path(directory), QUICK if arguments.quick else FULL)
        SAVED.parent.mkdir(exist_ok=True)
        SAVED.write_text(json.dumps(found), encoding="utf-8")
        report(found, commit)


if __name__ == "__main__":
    main()
