"""This program measures the capacity of the working tree beside that of a commit, in eight minutes."""

import argparse
import json
import os
import subprocess
import tempfile
from pathlib import Path
from unittest.mock import patch

import trio

from bench import capacity, costs, page, turns
from bench.capacity import FOLLOWERS, SCRIPTS, SINGLE, SPREAD
from bench.scale import FULL, QUICK, Scale
from bench.systems import Systems, interrupt_at_sigterm
from tests.support.releases import source_of

SECONDS = 8 * 60
SAVED = page.ROOT / "build" / "against.json"


async def measure(commit: str, directory: Path, scale: Scale) -> capacity.Found:
    """Let the single server and both clusters take turns; the commit's has clients on all nodes."""
    ours, theirs = Systems(directory), Systems(directory)
    try:
        with patch.dict(os.environ, PYTHONPATH=str(source_of(commit))):
            await theirs.start()
        await ours.start()
        setups = capacity.own_setups(ours) | {commit: turns.wolfscale(theirs)}
        work = dict.fromkeys(capacity.RUNNING_ORDER, setups)
        return await turns.take_rounds(work, scale, ours.began + SECONDS)
    finally:
        await ours.stop()
        await theirs.stop()


def report(found: capacity.Found, commit: str) -> None:
    """Print the processor times, and the capacities against each baseline."""
    print("\n| workload | busiest machine, µs | proxy | node | MariaDB | in all | a second | retried |")
    print(capacity.time_rows(found))
    names = [SINGLE, commit, SPREAD, FOLLOWERS]
    for place, base in enumerate(names[:-1], 1):
        heading = [f"as a multiple of {base}", *map(capacity.label, SCRIPTS)]
        table = [
            [name, *(costs.capacity(found[script][name], found[script][base]) for script in SCRIPTS)]
            for name in names[place:]
        ]
        print(f"\n{page.rows([heading, *table])}")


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
        SAVED.write_text(json.dumps(found), encoding="utf-8")
        report(found, commit)


if __name__ == "__main__":
    main()
