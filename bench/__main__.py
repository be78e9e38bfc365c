"""This program runs all benchmarks and writes bench/RESULTS.md."""

import argparse
import shutil
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path

import trio

from bench import (
    capacity,
    catch_up,
    connections,
    drivers,
    everyday,
    features,
    fresh_reads,
    machine,
    memory,
    outages,
    page,
    results,
    round_trips,
    shapes,
    throughput,
    transactions,
)
from bench.scale import FULL, QUICK, Scale
from bench.systems import Systems, interrupt_at_sigterm

PACKAGES = ("sysbench", "galera-4", "haproxy", "rsync", "gcc", "libc6-dev")
QUICK_ROOT = page.ROOT / "build" / "bench-quick"
"""A quick run writes below this directory, so that its figures cannot reach the manual."""

SECTIONS: dict[str, tuple[str, Callable[[Systems, Scale], Awaitable[page.Values]]]] = {
    "throughput": ("Commits", throughput.commits),
    "consistency": ("Reads beside writers", throughput.reads_beside_writers),
    "disks": ("Slower disks", throughput.slower_disks),
    "everyday": ("Everyday work", everyday.measure),
    # The peaks of memory are to include the load above, but not the thousands of sessions below.
    "memory": ("Memory", memory.measure),
    "drivers": ("Local reads of drivers and ORMs", drivers.measure),
    "shapes": ("Shapes of statements", shapes.measure),
    "connections": ("Connections", connections.measure),
    # These seven stop the shared systems, so they come last.
    "outages": ("Seconds without an acknowledged write", outages.measure),
    "catch-up": ("A follower catches up", catch_up.measure),
    "round-trips": ("Round trips between nodes", round_trips.measure),
    "features": ("DDL, batches, HTTP and commands", features.measure),
    "transactions": ("Transactions through followers", transactions.measure),
    "fresh-reads": ("Fresh reads on every node", fresh_reads.measure),
    "capacity": (results.CAPACITY, capacity.measure),
}
"""This table gives each section's heading in the template and its benchmark, in the order of running."""


async def run_sections(
    names: Iterable[str], directory: Path, scale: Scale, keep: Callable[[str, page.Values], None]
) -> list[str]:
    """Run benchmarks and pass each one's heading and values to `keep`; return the names of failed ones."""
    failed = []
    systems = Systems(directory)
    try:
        for name in names:
            heading, measure = SECTIONS[name]
            began = time.monotonic()
            try:
                keep(heading, await measure(systems, scale))
            except Exception:
                traceback.print_exc()
                failed.append(name)
                # The failure may have left a server broken, so the next section gets new ones.
                await systems.stop()
            outcome = "FAILED after" if name in failed else "took"
            print(f"[{name} {outcome} {time.monotonic() - began:.0f} s]\n", flush=True)
    finally:
        await systems.stop()
    return failed


def run(names: list[str], scale: Scale, found: results.Results, root: Path | None) -> None:
    """Add benchmarks to the results, and write these below `root`; exit with 1 if one of them failed."""
    subprocess.run([page.ROOT / "docker" / "install-packages", *PACKAGES], check=True)
    interrupt_at_sigterm()
    began = time.monotonic()
    directory = Path(tempfile.mkdtemp(prefix="wolfscale-bench-", dir="/tmp"))
    directory.chmod(0o755)
    facts = machine.describe(directory)

    def keep(heading: str, values: page.Values) -> None:
        when = f"{facts['date']}, with WolfScale {facts['wolfscale']}"
        found[heading] = values | {"run": when, "cpu": facts["cpu"]}
        if root:
            results.save(root, found)
        print(f"\n{results.text_of(heading, found)}", flush=True)

    failed = []
    try:
        if results.SET_UP not in found:
            keep(results.SET_UP, facts | {"rounds": scale.rounds})
        failed = trio.run(run_sections, names, directory, scale, keep)
    finally:
        if not failed:
            shutil.rmtree(directory, ignore_errors=True)
    if root:
        results.render(root)
    print(f"[the run took {time.monotonic() - began:.0f} s]")
    if failed:
        again = " ".join(f"--only {name}" for name in failed)
        sys.exit(f"sections failed; the servers' logs are in {directory}. Repeat them with {again} --write")


def main() -> None:
    """Measure or render what the arguments ask for."""
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument("--only", choices=SECTIONS, action="append", help="print this section, write no page")
    parser.add_argument("--write", action="store_true", help="put the sections of --only into the page")
    parser.add_argument("--render", action="store_true", help="only write the page, from the saved results")
    parser.add_argument("--quick", action="store_true", help="only check that the benchmarks work")
    arguments = parser.parse_args()
    scale, root = (QUICK, QUICK_ROOT) if arguments.quick else (FULL, page.ROOT)
    if (arguments.render or arguments.write) and not (root / results.SAVED).exists():
        parser.error(f"{root / results.SAVED} does not exist; run all benchmarks first")
    names = [name for name in SECTIONS if name in (arguments.only or SECTIONS)]
    if arguments.render:
        results.render(root)
    elif not arguments.only:
        run(names, scale, {}, root)
    elif arguments.write:
        run(names, scale, results.load(root), root)
    else:
        run(names, scale, {}, None)


if __name__ == "__main__":
    main()
