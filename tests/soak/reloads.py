"""Nodes and proxies get other settings while they run. That is no fault, so it excuses nothing."""

import random
import time
from dataclasses import replace

from tests.soak.workloads.base import Stage
from tests.support.forked_nodes import run_command
from tests.support.waiting import TIMEOUT
from wolfscale.cli.common.exits import Exit


async def reload_one(stage: Stage, chance: random.Random) -> None:
    """Change some keys of a node or the standalone proxy; no fault may be rewriting its file."""
    cluster = stage.cluster
    node = cluster.node(chance.choice(cluster.numbers))
    stage.timeline.tell("soak", f"reload {node.name}")
    changes = {
        "proxy": {"read_wait_ms": chance.choice((10, 20, 30)), "server_connections": chance.choice((0, 999))},
        "cluster": {"verify_percent": chance.choice((4, 5))},
        "backup": {"keep_days": chance.choice((13, 14))},
    }
    merged = {name: {**node.settings.get(name, {}), **keys} for name, keys in changes.items()}
    cluster.plan.write_node(replace(node, settings={**node.settings, **merged}))
    arguments = ("reload", "--config", str(node.config_path))
    code, output, errors = await run_command(*arguments, network=cluster.network_namespace(node))
    is_starting = code == Exit.UNREACHABLE and time.time() < cluster.starts[node.number][-1] + TIMEOUT
    if (code and not is_starting) or b"restart" in output:
        stage.timeline.problem(f"the reload of {node.name} has ended with {code}: {output!r} {errors}")
