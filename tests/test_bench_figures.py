"""The benchmarks' page is rendered from saved results, and its figures agree with each other."""

import re
import shutil
from collections.abc import Iterable
from pathlib import Path

import pytest

from bench import against, capacity_figures, features, headlines, page, ratios, results, rounds
from bench.contenders import GALERA_FRESH, SINGLE, WOLFSCALE
from bench.turns import Turn
from tests.support.paths import ROOT

FRACTIONS = {3: "a third", 4: "a quarter", 5: "a fifth", 6: "a sixth", 7: "a seventh", 8: "an eighth"}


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
    [
        ("HEAD --share 0.9", "--share must"),
        ("HEAD --rounds 0", "--rounds must"),
        ("no-such", "is no commit" if shutil.which("git") else "git is needed to extract no-such"),
    ],
)
def test_comparison_with_a_bad_argument_names_it(
    arguments: str, message: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.argv", ["against", *arguments.split()])
    with pytest.raises(SystemExit):
        against.main()
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    ("value", "lowest", "highest", "shown"),
    [(1.32, 0.94, 1.82, "1.3 (0.9 to 1.8)"), (1.8, 1.74, 1.86, "1.8"), (0.3, 0.26, 0.34, "0.3")],
)
def test_rounded_figure_has_its_range_only_if_the_rounds_differ_much(
    value: float, lowest: float, highest: float, shown: str
) -> None:
    assert headlines.rounded(ratios.Ratio(value=value, lowest=lowest, highest=highest)) == shown


@pytest.mark.parametrize("text", ["| other | b |\n|---|---|\n", "| a | b |\n|---|---|\n\n" * 2])
def test_page_without_one_place_for_a_table_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="begins with 'a'"):
        headlines.with_tables(text, [page.table(["a", "b"], [[1, 2]])])


def rows_of(heading: str) -> list[list[str]]:
    """The rows of a section's tables on the page of results, with their heads."""
    return page.cells_of((ROOT / results.PAGE).read_text().partition(f"\n## {heading}\n")[2].split("\n#")[0])


def named_rows_of(heading: str) -> dict[str, list[str]]:
    return {name: cells for name, *cells in rows_of(heading)}


def test_readme_has_the_capacities_of_the_page() -> None:
    exact = named_rows_of(results.CAPACITY)
    shown = {name: cells for name, *cells in page.cells_of((ROOT / results.README).read_text())}
    assert headlines.MAIN_WORKLOADS
    for work, description in headlines.MAIN_WORKLOADS.items():
        for name, cell in zip((WOLFSCALE, GALERA_FRESH), shown[description], strict=True):
            figure = exact[name][exact["capacity"].index(work)]
            ends = [float(each) for each in cell.partition(" (")[0].split(" to ")]
            assert ends[0] - 0.056 <= float(figure.split()[0]) <= ends[-1] + 0.056


@pytest.mark.parametrize(("rate", "shown"), [(170, "0.8 to 1.7"), (90, "0.8 to 1.0"), (50, "0.5 to 1.0")])
def test_range_of_a_capacity_includes_both_hosts(rate: float, shown: str) -> None:
    saved = results.load(ROOT)[results.CAPACITY]
    full = saved["full"]
    full["point select"] = {name: turns(rate) for name in full["point select"]} | {SINGLE: turns(100, 100)}
    assert headlines.on_both_hosts(saved)["point select"] == shown


def span(cells: Iterable[str], form: str) -> str:
    found = [headlines.in_brackets(cell) for cell in cells]
    return f"{min(found):{form}} to {max(found):{form}}"


def spans_of_applications() -> dict[str, str]:
    cells: dict[str, list[str]] = {}
    application = ""
    for name, _, _, through_follower, *_ in rows_of("Real applications")[1:]:
        application = name or application
        cells.setdefault(application, []).append(through_follower)
    return {name: span(each, ".1f") for name, each in cells.items()}


def quotations() -> dict[str, list[str]]:
    """The words in which each page must give the figures that its sentences repeat."""
    saved, applications = results.load(ROOT), spans_of_applications()
    commits = span((row[2] for row in rows_of(results.COMMITS)[1:]), ".0%")
    shares = [headlines.in_brackets(row[2]) for row in rows_of(results.COMMITS)[1:]]
    lowest, highest = (FRACTIONS[round(1 / share)] for share in (min(shares), max(shares)))
    reads, writes = (
        [headlines.in_brackets(cell) for cell in row[2:]] for row in rows_of("Reads beside writers")[1:]
    )
    killed, stopped = (float(named_rows_of(results.PAUSES)[harm][0]) for harm in ("killed", "stopped"))
    week = named_rows_of("A week")
    size = week["seconds"][-2]
    update, failover = (
        float(week[step][-1]) for step in ("`UPDATE` of a tenth", "then the leader is killed again")
    )
    delay = saved["Slower disks"]["delays"][-1]
    slow = min(headlines.in_brackets(row[-1]) for row in rows_of("Slower disks") if "oltp_insert" in row[0])
    capacity, headings = saved[results.CAPACITY], (results.CAPACITY, results.COMMITS, results.PAUSES)
    runs = sorted({saved[heading]["run"] for heading in headings})
    releases = " and ".join(re.findall(r"WolfScale (\S+)", run)[0] for run in runs)
    origin = f"figures are from {'one run' if len(runs) == 1 else 'runs'} of {releases}"
    return {
        results.README: [
            f"carried {headlines.on_both_hosts(capacity)['point select']} times one server's point selects",
            origin,
            f"Small commits reach {lowest} to {highest} of one server's rate",
            f"about {killed:.0f} s when the leader is killed",
            f"about {stopped:.0f} s when it stops responding",
            f"reached {commits} of that server's rate",
            f"about {killed:.0f} s if the leader's process is killed",
            f"about {stopped:.0f} s if its machine stops responding",
            f"{failover:.0f} s after an `UPDATE` of a tenth of a {size} table",
        ],
        results.COMPARISON: [
            origin,
            f"took {delay} ms longer, WolfScale reached about {round(slow, 1):.0%}",
            f"an estimated {round(saved[results.COMMITS]['commit_rate'], -3):,.0f} commits a second",
            f"`node`, reads reached {reads[0]:.0%} of the single server's rate",
            f"rate, and writes {writes[0]:.0%}",
            f"`session`, reads reached {reads[1]:.0%} and writes {writes[1]:.0%}",
            f"a tenth of a {size} table stopped other writers for {update:.0f} s",
            f"right after it, writes stopped for {failover:.0f} s",
            f"WordPress took {applications['WordPress']} times",
            f"Django's admin site took {applications['Django']} times",
            f"MediaWiki {applications['MediaWiki']} times",
        ],
    }


@pytest.mark.parametrize("name", results.HEADLINES)
def test_sentences_of_a_page_have_the_figures_of_the_results(name: str) -> None:
    text = re.sub(r"\s+", " ", (ROOT / name).read_text())
    assert [words for words in quotations()[name] if words not in text] == []


def test_page_chart_and_rounded_tables_are_those_of_the_saved_results(tmp_path: Path) -> None:
    results.save(tmp_path, results.load(ROOT))
    results.render(tmp_path)
    for name in (results.PAGE, results.CHART, *results.HEADLINES):
        assert (tmp_path / name).read_bytes() == (ROOT / name).read_bytes(), "run: python -m bench --render"


def test_results_without_a_section_leave_its_rounded_table_as_it_is(tmp_path: Path) -> None:
    results.save(tmp_path, {results.SET_UP: results.load(ROOT)[results.SET_UP]})
    results.render(tmp_path)
    for name in results.HEADLINES:
        assert (tmp_path / name).read_bytes() == (ROOT / name).read_bytes()


def test_row_of_a_feature_compares_each_system_with_the_one_before_it() -> None:
    def costs(*elapsed_ms: float) -> list[features.Cost]:
        return [features.Cost(elapsed_ms=each, processor_ms=2 * each) for each in elapsed_ms]

    found = {"both": [costs(1, 2, 9), costs(40), costs(10)], "cluster": [[], costs(8), costs(4)]}
    assert page.cells_of(features.table(found, ["old", "new"]))[1:] == [
        ["both", "2.00", "40.00 (20.00)", "10.00 (0.25)", "4.00", "80.00 (20.00)", "20.00 (0.25)"],
        ["cluster", "", "8.00", "4.00 (0.50)", "", "16.00", "8.00 (0.50)"],
    ]


def test_features_are_chosen_by_any_of_the_words() -> None:
    assert list(features.chosen(["truncate", "status"])) == ["DDL: `TRUNCATE`", "command: `status`"]


def test_comparison_of_features_with_a_word_of_no_row_names_it(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.argv", ["features", "HEAD", "--only", "HTTP", "--only", "wolves"])
    with pytest.raises(SystemExit):
        features.main()
    assert "no row has 'wolves'" in capsys.readouterr().err
