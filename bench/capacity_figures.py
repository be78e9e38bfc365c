"""These pure functions turn the saved turns of the capacity's benchmark into tables and a chart."""

from collections.abc import Iterable, Mapping, Sequence
from math import fsum
from statistics import fmean, median

from bench import chart, page, ratios
from bench.contenders import GALERA, GALERA_FRESH, SINGLE, WOLFSCALE
from bench.rounds import Turns
from bench.turns import Turn

CLUSTERS = (WOLFSCALE, GALERA_FRESH, GALERA)
PARTS = ("proxy", "node", "MariaDB")


def capacities_of(full: Mapping[str, Turns]) -> dict[str, dict[str, ratios.Ratio]]:
    """Return each cluster's capacity in each workload."""
    return {
        name: {work: ratios.capacity(turns[name], turns[SINGLE]) for work, turns in full.items()}
        for name in CLUSTERS
    }


def of(saved: page.Values) -> page.Values:
    """Return the chart, the summary's figures and all tables, from what `capacity.measure` has returned."""
    full = saved["full"]
    capacities = capacities_of(full)
    rows = {name: list(row.values()) for name, row in capacities.items()}
    single = (f"{median(ratios.rates(turns[SINGLE])):,.0f}" for turns in full.values())
    local = (ratios.local_share(turns[WOLFSCALE]) for turns in full.values())
    return {
        "chart": chart.draw(list(full), rows),
        "ours": capacities[WOLFSCALE],
        "galera": capacities[GALERA_FRESH],
        "capacities": page.table(["capacity", *full], ([name, *row] for name, row in rows.items())),
        "details": page.table(
            ["in the same rounds", *full],
            [
                ["requests a second of the single MariaDB", *single],
                ["reads of WolfScale's followers that ran there", *local],
                ["changes of WolfScale's leader", *_totals(full, WOLFSCALE, "leader_changes")],
                *([f"failed requests: {name}", *_totals(full, name, "failed")] for name in (SINGLE, *rows)),
            ],
        ),
        "use": use_table(full, saved["share"]),
        "latency": latency_table(saved["paced"], saved["rates"]),
        "freshness": stale_table(saved["stale"]),
        "overload": _overload_table(saved["usual"], saved["crowded"]),
    }


def _totals(full: Mapping[str, Turns], name: str, count: str) -> list[int]:
    return [sum(turn[count] for turn in turns[name]) for turns in full.values()]


def _use_cells(machines: Sequence[Mapping[str, float]], share: float) -> list[str]:
    used = {part: fmean(machine[part] for machine in machines) / (share or 1) for part in machines[0]}
    return [*(f"{used[part]:.0%}" if part in used else "" for part in PARTS), f"{fsum(used.values()):.0%}"]


def _kinds_of_machines(name: str, turns: Sequence[Turn]) -> Iterable[tuple[str, list[dict[str, float]]]]:
    places = {name: slice(None)}
    if "node" in turns[0]["cores"][0]:
        places = {f"{name}, the leader": slice(1), f"{name}, a follower": slice(1, None)}
    for kind, place in places.items():
        yield kind, [machine for turn in turns for machine in turn["cores"][place]]


def use_table(full: Mapping[str, Turns], share: float) -> str:
    """Return how much of a machine's quota each part has used on average, or of a core if there is none."""
    body = []
    for work, found in full.items():
        body.append([f"**{work}**", *[""] * (len(PARTS) + 1)])
        for name, turns in found.items():
            body += ([kind, *_use_cells(each, share)] for kind, each in _kinds_of_machines(name, turns))
    return page.table(["machine", *PARTS, "in all"], body)


def _latency_cells(turns: Sequence[Turn]) -> list[object]:
    return [
        *(f"{ratios.percentile_ms(turns, percent):.1f}" for percent in (50, 95)),
        f"{len(ratios.times_ms(turns)):,}",
        sum(turn["failed"] for turn in turns),
        ratios.local_share(turns),
    ]


def latency_table(paced: Mapping[str, Turns], rates: Mapping[str, float]) -> str:
    """Return the median and the 95th percentile of each system's requests, for each workload at its rate."""
    head = ["system", "median, ms", "95 %, ms", "requests", "failed", "local reads"]
    body: list[list[object]] = []
    for work, found in paced.items():
        body.append([f"**{work}**, {rates[work]:g} requests a second", *[""] * (len(head) - 1)])
        body += ([name, *_latency_cells(turns)] for name, turns in found.items())
    return page.table(head, body)


def stale_table(stale: Mapping[str, Sequence[int]]) -> str:
    """Return each cluster's stale reads beside all that were checked."""
    return page.table(["system", "stale reads", "of"], ([name, *counts] for name, counts in stale.items()))


def _overload_table(usual: Turns, crowded: Turns) -> str:
    body = (
        [
            name,
            *(f"{median(ratios.rates(each)):,.0f}" for each in (usual[name], turns)),
            ratios.of_best_rate(turns, usual[name]),
            sum(turn["failed"] for turn in turns),
            sum(turn["leader_changes"] for turn in turns) if name == WOLFSCALE else "",
        ]
        for name, turns in crowded.items()
    )
    head = ["system", "requests a second", "… overloaded", "of its best rate", "errors", "leader changes"]
    return page.table(head, body)
