"""These pure functions round the main results, for the tables of the README and of docs/comparison.md."""

import re
from collections.abc import Iterable

from bench import capacity_figures, page
from bench.contenders import GALERA_FRESH, WOLFSCALE
from bench.ratios import Ratio

WIDE_SPREAD = 0.1
"""A figure is shown with its range if its rounds differ by more than this share of it."""
MAIN_WORKLOADS = {
    "mix": "reads with joins, and a tenth of writes",
    "ORM": "the same reads in an ORM's transactions",
    "read only": "short reads only",
    "write only": "short writes only",
}
"""The README shows these workloads, under these descriptions."""
SECOND_HOST = "Capacity on a second host"
"""This section of the template has WolfScale's capacities on a host other than that of the saved results."""
ON_BOTH = f"{WOLFSCALE}, on both hosts"
_HARMS = {"killed": "is killed", "stopped": "stops responding"}


def rounded(ratio: Ratio) -> str:
    """Return a ratio with one decimal, and with its range if the rounds differ much."""
    value, lowest, highest = (f"{each:.1f}" for each in (ratio.value, ratio.lowest, ratio.highest))
    is_wide = ratio.highest - ratio.lowest > WIDE_SPREAD * ratio.value and lowest != highest
    return f"{value} ({lowest} to {highest})" if is_wide else value


def in_brackets(cell: str) -> float:
    """Return the ratio in a cell that `page.compared` has written."""
    return float(cell.partition("(")[2].rstrip(")"))


def on_both_hosts(saved: page.Values) -> dict[str, str]:
    """Return the range of WolfScale's capacities, for each workload that also ran on the second host."""
    ours, ranges = capacity_figures.capacities_of(saved["full"])[WOLFSCALE], {}
    for work, *cells in page.cells_of(page.section(SECOND_HOST, {}))[1:]:
        figures = [ours[work].value, *(float(each) for cell in cells if cell for each in cell.split(" to "))]
        ranges[work] = f"{min(figures):.1f} to {max(figures):.1f}"
    return ranges


def main_capacities(saved: page.Values) -> str:
    """Return the capacities in the main workloads, beside those of a Galera whose reads are as fresh."""
    found, ranges = capacity_figures.capacities_of(saved["full"]), on_both_hosts(saved)
    body = (
        [description, ranges.get(work) or rounded(found[WOLFSCALE][work]), rounded(found[GALERA_FRESH][work])]
        for work, description in MAIN_WORKLOADS.items()
    )
    return page.table(["load on three machines", WOLFSCALE, "Galera"], body)


def capacities(saved: page.Values) -> str:
    """Return the capacities of all clusters in all workloads."""
    found, ranges = capacity_figures.capacities_of(saved["full"]), on_both_hosts(saved)
    body = (
        [work, ranges.get(work, ""), *(rounded(row[work]) for row in found.values())]
        for work in saved["full"]
    )
    return page.table(["workload", ON_BOTH, *found], body)


def commits(saved: page.Values) -> str:
    """Return each cluster's rate of small commits as a share of the single server's."""
    body = (
        [clients, *(f"{in_brackets(cell):.0%}" for cell in clusters)]
        for clients, _, *clusters in page.cells_of(saved["rows"])
    )
    return page.table(["clients", WOLFSCALE, "Galera"], body)


def pauses(saved: page.Values) -> str:
    """Return the time without writes after the loss of WolfScale's leader, or of a Galera node."""
    found = {harm: (leader, galera) for harm, leader, _, galera in page.cells_of(saved["rows"])}
    body = ([words, *(f"{float(cell):.1f} s" for cell in found[harm])] for harm, words in _HARMS.items())
    return page.table(["the node", "WolfScale's leader", "a Galera node"], body)


def with_tables(text: str, tables: Iterable[str]) -> str:
    """Return a page in which each table has replaced the one that begins with the same cell.

    Raises:
        ValueError: the page has no such table, or several.
    """
    for table in tables:
        first = page.cells_of(table)[0][0]
        before, *after = re.split(rf"(?m)^\| {re.escape(first)} \|.*\n(?:\|.*\n)+", text)
        if len(after) != 1:
            raise ValueError(f"the page must have one table that begins with '{first}', not {len(after)}")
        text = f"{before}{table}\n{after[0]}"
    return text
