"""The benchmarks' page is rendered from saved results, and its figures agree with each other."""

import re
from pathlib import Path

from bench import capacity, costs, results
from tests.support.paths import ROOT


def turns(*rounds: list[dict[str, float]]) -> list[costs.Turn]:
    return [costs.Turn(rate=1, retried=0, machines=machines) for machines in rounds]


def test_capacity_of_noisy_rounds_is_the_ratio_of_the_times_shown() -> None:
    single = turns([{"MariaDB": 400}], [{"MariaDB": 800}], [{"MariaDB": 900}])
    ours = turns(*([{"proxy": a, "MariaDB": b}] for a, b in ((900, 700), (300, 500), (600, 1200))))
    assert costs.by_part(single) == {"MariaDB": 700}
    assert costs.by_part(ours) == {"proxy": 600, "MariaDB": 800}
    assert str(costs.capacity(ours, single)) == "0.50 (0.25 to 1.00)"


def test_busiest_machine_is_chosen_over_all_rounds() -> None:
    noisy = turns([{"MariaDB": 5}, {"MariaDB": 4}], [{"MariaDB": 1}, {"MariaDB": 4}])
    assert costs.by_part(noisy) == {"MariaDB": 4}


def test_cost_of_a_read_adds_up_both_followers() -> None:
    cluster = turns([{"MariaDB": 10}, {"MariaDB": 80}, {"MariaDB": 70}])
    setups = dict.fromkeys((*capacity.CHARTED, capacity.DIRECT), cluster)
    found = {script: {capacity.SINGLE: turns([{"MariaDB": 100}]), **setups} for script in capacity.SCRIPTS}
    assert "| point select | 1.50 | 0.10 |" in capacity.figures(found)["reads"]


def test_readme_has_the_capacities_of_the_page() -> None:
    page = re.sub(r" \([\d.]+ to [\d.]+\)", "", (ROOT / results.PAGE).read_text())
    rows = re.findall(r"(?m)^\|.* [\d.]+ \|$", (ROOT / "README.md").read_text())
    assert rows
    assert set(rows) <= set(page.splitlines())


def test_page_and_chart_are_those_of_the_saved_results(tmp_path: Path) -> None:
    results.save(tmp_path, results.load(ROOT))
    results.render(tmp_path)
    for name in (results.PAGE, results.CHART):
        assert (tmp_path / name).read_bytes() == (ROOT / name).read_bytes(), "run: python -m bench --render"
