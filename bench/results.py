"""This module saves what the benchmarks have measured, and renders the page and its chart from that."""

import json
from pathlib import Path

from bench import capacity_figures, headlines, page

SAVED, PAGE, CHART = "bench/results.json", "bench/RESULTS.md", "docs/images/capacity.svg"
README, COMPARISON = "README.md", "docs/comparison.md"
SET_UP, CAPACITY, COMMITS, PAUSES = "Set-up", "Capacity", "Commits", "Seconds without an acknowledged write"

HEADLINES = {
    README: {CAPACITY: headlines.main_capacities},
    COMPARISON: {CAPACITY: headlines.capacities, COMMITS: headlines.commits, PAUSES: headlines.pauses},
}
"""These pages are written by hand, but for a rounded table of each of these sections."""

Results = dict[str, page.Values]
"""These are the values of each section by its heading. Each names its date and version as `run`."""


def load(root: Path) -> Results:
    """Return the results that are saved below a directory."""
    return json.loads((root / SAVED).read_text(encoding="utf-8"))


def save(root: Path, results: Results) -> None:
    """Save results below a directory, with a line for each section."""
    lines = (f"{json.dumps(heading)}: {json.dumps(values)}" for heading, values in results.items())
    _write(root / SAVED, "{\n" + ",\n".join(lines) + "\n}\n")


def text_of(heading: str, results: Results) -> str:
    """Return a section of the page, which says so if it was not measured with the others."""
    values = results[heading]
    if heading == CAPACITY:
        values = values | capacity_figures.of(values)
    text, set_up = page.section(heading, values), results[SET_UP]
    if values["run"] != set_up["run"]:
        text += f"\nThis section is from {values['run']}.\n"
    if values.get("cpu", set_up["cpu"]) != set_up["cpu"]:
        text += f"\nIts host had another processor: {values['cpu']}.\n"
    return text


def render(root: Path) -> None:
    """Write the page, the chart and the other pages' tables from the results saved below a directory."""
    results = load(root)
    summary = None
    if CAPACITY in results:
        summary = results[SET_UP] | capacity_figures.of(results[CAPACITY])
        summary["on_both"] = headlines.on_both_hosts(results[CAPACITY])
        _write(root / CHART, summary["chart"])
    _write(root / PAGE, page.whole(summary, {heading: text_of(heading, results) for heading in results}))
    for name, makers in HEADLINES.items():
        tables = [make(results[heading]) for heading, make in makers.items() if heading in results]
        _write(root / name, headlines.with_tables((page.ROOT / name).read_text(encoding="utf-8"), tables))


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")
