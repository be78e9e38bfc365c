"""This program times pages of WordPress, MediaWiki and a Django site, through a follower and on one MariaDB.

A second follower serves the same pages untimed, and logs which commands leave its relay, and why.
"""

import argparse
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import traceback
from collections import Counter
from pathlib import Path
from unittest.mock import patch

import trio

from bench import page, servers, sites
from bench.probe.sitecustomize import LOG_VARIABLE
from bench.sysbench import DATABASE, Endpoint
from tests.compat.compat_environment import python_drivers
from wolfscale.demo import ClusterPlan, DemoCluster
from wolfscale.demo.plan import NodePlan, free_ports
from wolfscale.demo.processes import NodeProcess
from wolfscale.mysql.constants import Command

TIMED, PROBED = 2, 3
"""These nodes follow, since the one that bootstraps a cluster is its first leader."""
WARM_UP_VISITS = 3
SHOWN_COMMANDS, SHOWN_LENGTH = 6, 90
_LITERALS = re.compile(r"'(?:[^'\\]|\\.)*+'|\b\d+\b", re.DOTALL)
_COMMENTS = re.compile(r"/\*(?!!).*?\*/", re.DOTALL)


class ProbedCluster(DemoCluster):
    """A probed cluster has one node whose proxy worker logs the verdicts of its relay."""

    @property
    def log_path(self) -> Path:
        return self.plan.directory / "relay.jsonl"

    def start_process(self, node: NodePlan, *, bootstrap: bool) -> NodeProcess:
        probe = {"PYTHONPATH": str(Path(__file__).with_name("probe")), LOG_VARIABLE: str(self.log_path)}
        with patch.dict(os.environ, probe if node.number == PROBED else {}):
            return super().start_process(node, bootstrap=bootstrap)


def _shown(command: str) -> str:
    """Return a command's beginning without literals and comments, so that its repetitions are equal."""
    code = Command(ord(command[0]))
    if code not in (Command.QUERY, Command.STMT_PREPARE):
        return f"COM_{code.name}"
    text = " ".join(_COMMENTS.sub("", _LITERALS.sub("?", command[1:])).split())
    text = re.sub(r"\?(, ?\?)+", "?", text)
    if len(text) > SHOWN_LENGTH:
        text = re.sub(r"^(SELECT (?:SQL_\w+ )*).*? FROM ", r"\1… FROM ", text)
    return text[:SHOWN_LENGTH]


def _by(entries: list[dict[str, str]], key: str) -> list[tuple[str, str]]:
    """Return the reason and the command of each entry of the log that has a reason under this key."""
    return [(entry[key], _shown(entry["command"])) for entry in entries if entry[key]]


def _counters(endpoint: Endpoint) -> Counter[str]:
    with endpoint.connect() as connection, connection.cursor() as cursor:
        cursor.execute("SHOW WOLFSCALE STATUS")
        rows = cursor.fetchall()
    return Counter({name.removeprefix("Wolfscale_"): int(value) for name, value in rows if value.isdigit()})


def _report(site: sites.Site, single: Endpoint, cluster: ProbedCluster, directory: Path, visits: int) -> None:
    timed, probed = (Endpoint(f"node {n}", (cluster.node(n).mysql_port,)) for n in (TIMED, PROBED))
    alone, shared = directory / f"{site.name}-single", directory / f"{site.name}-cluster"
    sites.install(site, alone, single)
    sites.install(site, shared, timed)
    table, wakes, on_leader = [], Counter[tuple[str, str]](), Counter[tuple[str, str]]()
    with contextlib.ExitStack() as stack:
        plain, through, watched = (
            stack.enter_context(sites.serving(site, *where))
            for where in ((alone, single), (shared, timed), (shared, probed))
        )
        for each in site.pages:
            # The single server gets the second follower's visits too, so that both have the same rows.
            for visitor in (plain, through, watched, plain) * WARM_UP_VISITS:
                visitor.visit(each)
            before, logged = _counters(probed), cluster.log_path.stat().st_size
            for visitor in (watched, plain) * visits:
                visitor.visit(each)
            entries = [json.loads(line) for line in cluster.log_path.read_bytes()[logged:].splitlines()]
            counts = _counters(probed) - before
            # The client's goodbye is no statement, and the session's task has to end anyway.
            entries = [entry for entry in entries if entry["command"] != chr(Command.QUIT)]
            if not entries:
                raise RuntimeError("bench/probe has logged no command; adapt it to the relay's source")
            woken = _by(entries, "why")
            wakes.update(woken)
            on_leader.update(_by(entries, "on_leader"))
            commands = sum(entry["is_new"] for entry in entries)
            local = counts["local_statements"] / (counts["local_statements"] + counts["leader_statements"])
            times = [[1000 * visitor.visit(each) for visitor in (plain, through)] for _ in range(visits)]
            cells = page.compared(list(zip(*times, strict=True)), ".1f")
            shares = (f"{local:.0%}", f"{len(woken) / commands:.0%}")
            table.append([each.name, *cells, f"{commands / visits:.0f}", *shares])
    print(f"\n## {site.name}")
    print("| page | single MariaDB, ms | through a follower, ms | commands | ran locally | left the relay |")
    print("|---|--:|--:|--:|--:|--:|", page.rows(table), sep="\n")
    print(f"\nThese commands left the relay in {visits} visits of each page. Each login wakes a task too.")
    _print_by_reason(wakes)
    print("\nThe relay chose the leader for these.")
    _print_by_reason(on_leader)


def _print_by_reason(commands: Counter[tuple[str, str]]) -> None:
    for reason, total in Counter(why for why, _ in commands.elements()).most_common():
        print(f"{total:6}  {reason}")
        own = [(command, count) for (why, command), count in commands.most_common() if why == reason]
        for command, count in own[:SHOWN_COMMANDS]:
            print(f"{count:12}  {command}", flush=True)


async def _measure(chosen: list[sites.Site], directory: Path, visits: int) -> int:
    """Report on each site, and return how many have failed."""
    cluster = ProbedCluster(ClusterPlan.with_free_ports(directory / "wolfscale"))
    server, failed = None, 0
    try:
        await cluster.start()
        await cluster.on_writable([f"CREATE DATABASE IF NOT EXISTS {DATABASE}"])
        server = servers.plan_single(directory / "single", *free_ports(1))
        await trio.to_thread.run_sync(servers.start_single, server)
        single = Endpoint("single MariaDB", (server.port,))
        for site in chosen:
            try:
                await trio.to_thread.run_sync(_report, site, single, cluster, directory, visits)
            except Exception:
                traceback.print_exc()
                failed += 1
    finally:
        if server is not None:
            server.kill()
        await cluster.stop()
    return failed


def main() -> None:
    """Measure the sites that the arguments ask for; exit with 1 if one of them failed."""
    parser = argparse.ArgumentParser(prog="python -m bench.applications", description=__doc__)
    names = [site.name for site in sites.SITES]
    parser.add_argument("--only", choices=names, action="append", help="may be repeated")
    parser.add_argument("--visits", type=int, default=20, help="how often each page is timed")
    arguments = parser.parse_args()
    chosen = [site for site in sites.SITES if site.name in (arguments.only or names)]
    subprocess.run([page.ROOT / "docker" / "install-packages", "sysbench", *sites.PACKAGES], check=True)
    python_drivers()
    # SIGTERM is to stop the servers as Ctrl-C does.
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    directory = Path(tempfile.mkdtemp(prefix="wolfscale-bench-", dir="/tmp"))
    directory.chmod(0o755)
    if failed := trio.run(_measure, chosen, directory, arguments.visits):
        sys.exit(f"{failed} of {len(chosen)} sites failed; the servers' logs are kept in {directory}")
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
