"""This program runs all benchmarks and writes docs/performance.md."""

import argparse
import shlex
import shutil
import signal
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
    fresh_reads,
    machine,
    memory,
    outages,
    page,
    round_trips,
    shapes,
    throughput,
    transactions,
)
from bench.scale import FULL, QUICK, Scale
from bench.systems import Systems

PACKAGES = ("sysbench", "galera-4", "rsync", "gcc", "libc6-dev")

SECTIONS: dict[str, tuple[str, Callable[[Systems, Scale], Awaitable[page.Values]]]] = {
    # This one comes first, since all systems' tables are still of one size then.
    "capacity": ("Capacity", capacity.measure),
    "throughput": ("Reads and commits", throughput.reads_and_commits),
    "consistency": ("Reads beside writers", throughput.reads_beside_writers),
    "disks": ("Slower disks", throughput.slower_disks),
    "everyday": ("Everyday work", everyday.measure),
    # The peaks of memory are to include the load above, but not the thousands of sessions below.
    "memory": ("Memory", memory.measure),
    "drivers": ("Local reads of drivers and ORMs", drivers.measure),
    "shapes": ("Shapes of statements", shapes.measure),
    "connections": ("Connections", connections.measure),
    # These five stop the shared systems, so they come last.
    "outages": ("Seconds without an acknowledged write", outages.measure),
    "catch-up": ("A follower catches up", catch_up.measure),
    "round-trips": ("Round trips between nodes", round_trips.measure),
    "transactions": ("Transactions through followers", transactions.measure),
    "fresh-reads": ("Fresh reads on every node", fresh_reads.measure),
}
"""This table gives each section's heading in the template and its benchmark, in the order of running."""


async def run_sections(names: Iterable[str], directory: Path, scale: Scale) -> dict[str, str]:
    """Run benchmarks and print each result at once; return the text of those that succeeded, by heading."""
    texts = {}
    systems = Systems(directory)
    try:
        for name in names:
            heading, measure = SECTIONS[name]
            began = time.monotonic()
            try:
                texts[heading] = page.section(heading, await measure(systems, scale))
                print(f"\n{texts[heading]}")
            except Exception:
                traceback.print_exc()
                # The failure may have left a server broken, so the next section gets new ones.
                await systems.stop()
            outcome = "took" if heading in texts else "FAILED after"
            print(f"[{name} {outcome} {time.monotonic() - began:.0f} s]\n", flush=True)
    finally:
        await systems.stop()
    return texts


def main() -> None:
    """Run the benchmarks that the arguments ask for; exit with 1 if one of them failed."""
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument("--only", choices=SECTIONS, action="append", help="print this section, write no page")
    parser.add_argument("--quick", action="store_true", help="only check that the benchmarks work")
    parser.add_argument("--write", action="store_true", help="put the section of --only into the page")
    arguments = parser.parse_args()
    if arguments.write and (arguments.quick or arguments.only != ["fresh-reads"]):
        parser.error("--write needs a full run of --only fresh-reads: no other section names its own run")
    names = [name for name in SECTIONS if name in (arguments.only or SECTIONS)]
    scale = QUICK if arguments.quick else FULL
    subprocess.run([page.ROOT / "docker" / "install-packages", *PACKAGES], check=True)
    # SIGTERM is to stop the servers as Ctrl-C does.
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    began = time.monotonic()
    directory = Path(tempfile.mkdtemp(prefix="wolfscale-bench-", dir="/tmp"))
    directory.chmod(0o755)
    failed = 0
    try:
        facts = {
            "command": shlex.join(["python", "-m", "bench", *sys.argv[1:]]),
            "warning": "**This quick run only checks the benchmarks: its figures mean nothing.**"
            if arguments.quick
            else "",
            "rounds": scale.rounds,
        }
        set_up = page.section("Set-up", facts | machine.describe(directory))
        print(set_up, flush=True)
        texts = trio.run(run_sections, names, directory, scale)
        failed = len(names) - len(texts)
        if not arguments.only:
            page.write({"Set-up": set_up, **texts})
        elif arguments.write:
            page.update(texts)
    finally:
        if not failed:
            shutil.rmtree(directory, ignore_errors=True)
    print(f"[the run took {time.monotonic() - began:.0f} s]")
    if failed:
        sys.exit(f"{failed} of {len(names)} sections failed; the servers' logs are kept in {directory}")


if __name__ == "__main__":
    main()
