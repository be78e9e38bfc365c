"""The benchmarks' page is rendered from saved results, and its figures agree with each other."""

import re
from pathlib import Path

import pytest

from bench import against, capacity_figures, ratios, results, rounds
from bench.contenders import SINGLE
from bench.turns import Turn
from tests.support.paths import ROOT


def turn(rate: float = 1, **fields: object) -> Turn:
    counts = {"failed": 0, "follower_reads": 0, "local_reads": 0, "leader_changes": 0}
    return Turn(**{"rate": rate, "cores": [{"MariaDB": 0.4}], "times_ms": [], **counts, **fields})


def turns(*rates: float) -> list[Turn]:
    return [turn(rate) for rate in rates]


def test_capacity_on_a_host_that_speeds_up_compares_each_round_with_its_neighbours() -> None:
    assert str(ratios.capacity(turns(300, 250, 1050), turns(100, 200, 300, 400))) == "2.00 (1.00 to 3.00)"


def test_overload_that_is_faster_counts_as_the_best_rate() -> None:
    assert str(ratios.of_best_rate(turns(60, 120), turns(100, 100))) == "0.80 (0.60 to 1.00)"


def test_moderate_rate_follows_the_slowest_system() -> None:
    assert rounds.moderate_rate({"a": turns(1, 100, 101), "b": turns(200)}) == 100 * rounds.MODERATE


def test_local_share_of_unequal_turns_is_that_of_all_reads() -> None:
    found = [turn(follower_reads=300, local_reads=300), turn(follower_reads=100)]
    assert ratios.local_share(found) == "75%"
    assert ratios.local_share(turns(1)) == ""


def test_percentiles_come_from_the_requests_of_all_rounds() -> None:
    found = [turn(times_ms=list(range(21, 101))), turn(times_ms=list(range(1, 21)))]
    assert [ratios.percentile_ms(found, percent) for percent in (50, 95)] == [50, 95]


def test_ratio_of_percentiles_with_one_slow_round_has_an_interval_that_includes_one() -> None:
    theirs = [turn(times_ms=[10] * 20)] * 4
    assert str(ratios.of_percentiles([*theirs[1:], turn(times_ms=[30] * 20)], theirs, 95)) == (
        "3.00 (1.00 to 3.00)"
    )


def test_use_of_processors_is_a_share_of_the_quota_by_role() -> None:
    cores = [{"proxy": 0.1, "node": 0.1, "MariaDB": used} for used in (0.3, 0.1, 0)]
    table = capacity_figures.use_table({"mix": {"ours": [turn(cores=cores)], SINGLE: turns(1)}}, 0.5)
    assert "| ours, the leader | 20% | 20% | 60% | 100% |" in table
    assert "| ours, a follower | 20% | 20% | 10% | 50% |" in table
    assert f"| {SINGLE} |  |  | 80% | 80% |" in table


def test_report_of_a_tree_that_carries_more_and_responds_later_shows_both() -> None:
    found = {
        "share": 0,
        "full": {"mix": {SINGLE: turns(100, 100), against.TREE: turns(160), "abc": turns(80)}},
        "rates": {"mix": 48},
        "paced": {"mix": {against.TREE: [turn(times_ms=[12, 30])], "abc": [turn(times_ms=[10, 20])]}},
        "stale": {against.TREE: (0, 9), "abc": (0, 9)},
    }
    report = against.report(found, "abc")
    assert "| mix | 2.00 (2.00 to 2.00) | 1.60 (1.60 to 1.60) | 0.80 (0.80 to 0.80) |" in report
    assert "median 1.20 (1.20 to 1.20), 95th percentile 1.50 (1.50 to 1.50)" in report


@pytest.mark.parametrize(
    ("arguments", "message"),
    [("HEAD --share 0.9", "--share must"), ("HEAD --rounds 0", "--rounds must"), ("no-such", "is no commit")],
)
def test_comparison_with_a_bad_argument_names_it(
    arguments: str, message: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.argv", ["against", *arguments.split()])
    with pytest.raises(SystemExit):
        against.main()
    assert message in capsys.readouterr().err


def test_readme_has_the_capacities_of_the_page() -> None:
    page = re.sub(r" \([\d.]+ to [\d.]+\)", "", (ROOT / results.PAGE).read_text())
    rows = re.findall(r"(?m)^\|.* [\d.]+ \|$", (ROOT / "README.md").read_text())
    assert rows
    assert set(rows) <= set(page.splitlines())


def test_page_chart_and_readme_are_those_of_the_saved_results(tmp_path: Path) -> None:
    results.save(tmp_path, results.load(ROOT))
    results.render(tmp_path)
    for name in (results.PAGE, results.CHART, results.README):
        assert (tmp_path / name).read_bytes() == (ROOT / name).read_bytes(), "run: python -m bench --render"
