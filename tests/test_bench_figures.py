"""The benchmarks' page is rendered from saved results, and its figures agree with each other."""

import re
from pathlib import Path

import pytest

from bench import against, capacity, costs, results
from bench.costs import Clients
from tests.support.paths import ROOT


def turns(*rounds: dict[str, float]) -> list[costs.Turn]:
    return [costs.Turn(rate=1, busy=0.9, others_busy=0.5, parts=parts) for parts in rounds]


def machine(own: float, others: float) -> costs.Machine:
    return {
        Clients.OWN: turns({"proxy": 50, "MariaDB": own - 50}),
        Clients.OTHERS: turns({"proxy": 0, "MariaDB": others}),
    }


MACHINES = {
    capacity.SINGLE: {Clients.OWN: turns({"MariaDB": 100})},
    "WolfScale's leader": machine(200, 50),
    "WolfScale's follower": machine(220, 30),
    capacity.GALERA: machine(125, 12.5),
}


def test_capacity_of_noisy_rounds_is_the_ratio_of_the_times_shown() -> None:
    ours = turns(*({"proxy": a, "MariaDB": b} for a, b in ((900, 700), (300, 500), (600, 1200))))
    assert costs.by_part(ours) == {"proxy": 600, "MariaDB": 800}
    assert str(costs.capacity(costs.totals(ours), [400, 800, 900])) == "0.50 (0.25 to 1.00)"


def test_busiest_machine_is_chosen_over_all_rounds() -> None:
    assert costs.busiest([5, 1], [4, 4]) == [4, 4]


def test_capacities_follow_the_formulas_of_the_page() -> None:
    figures = capacity.figures({"mix": MACHINES})
    assert figures["others"]["leader"] == "0.50 (90%)"
    for name, expected in {
        capacity.SPREAD: 3 / (2 + 2 * 0.5),
        capacity.FOLLOWERS: 2 / (2.2 + 0.3),
        capacity.GALERA_SPREAD: 3 / (1.25 + 2 * 0.125),
        capacity.GALERA_ONE: 1 / 1.25,
        capacity.GALERA_BARE: 3 / (0.75 + 2 * 0.125),
    }.items():
        assert f"| {name} | {expected:.2f} (" in figures["capacities"]


def test_tree_with_half_the_costs_of_a_commit_carries_twice_as_much(
    capsys: pytest.CaptureFixture[str],
) -> None:
    older = {"abc's leader": machine(400, 100), "abc's follower": machine(440, 60)}
    against.report({"mix": MACHINES | older}, "abc")
    assert "| mix | 1.00 (1.00 to 1.00) | 2.00 (2.00 to 2.00) |" in capsys.readouterr().out


def test_readme_has_the_capacities_of_the_page() -> None:
    page = re.sub(r" \([\d.]+ to [\d.]+\)", "", (ROOT / results.PAGE).read_text())
    rows = re.findall(r"(?m)^\|.* [\d.]+ \|$", (ROOT / "README.md").read_text())
    assert rows
    assert set(rows) <= set(page.splitlines())


def test_page_chart_and_readme_are_those_of_the_saved_results(tmp_path: Path) -> None:
    results.save(tmp_path, results.load(ROOT))
    results.render(tmp_path)
    for name in (results.PAGE, results.CHART, results.README, results.TIMES):
        assert (tmp_path / name).read_bytes() == (ROOT / name).read_bytes(), "run: python -m bench --render"
