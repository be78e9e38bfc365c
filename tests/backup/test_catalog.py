"""What a store's files make restorable, what a restore chooses of them, and what expires."""

import dataclasses
from contextlib import suppress
from datetime import datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.backup.sample_store import START, backup, expired_files, gtid, listing, log
from wolfscale.backup.errors import RestoreRefused
from wolfscale.backup.selection import Until
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.choice import choose, gap_after
from wolfscale.backup.store.names import VERSION, Suspicion, as_line, manifest_name
from wolfscale.backup.store.suspects import of_restore, suspect_ranges
from wolfscale.backup.uploader.orders import Schedule

LAST = 30
"""Transaction n of these tests begins and commits 10 n seconds after the start."""


def restored(catalog: Catalog, until: Until) -> set[int] | None:
    """The transactions that the chosen files hold before the stop; None if the restore is refused."""
    if catalog.backups:
        with suppress(RestoreRefused):
            chosen = choose(catalog, until)
            logged = {n for file in chosen.files for n in range(file.after + 1, file.last.sequence + 1)}
            wanted = {n for n in logged if not chosen.until.is_reached(gtid(n), START + 10 * n)}
            return set(range(1, chosen.backup.last.sequence + 1)) | wanted
    return None


def expiring(catalog: Catalog, before: int, **more) -> list[str]:
    return expired_files(catalog, now=START + 10**6, keep=10**6 - before, **more)


def at(seconds: int) -> Until:
    return Until(moment=datetime.fromtimestamp(START + seconds))


BACKUPS = st.lists(st.integers(1, LAST), unique=True, max_size=4)
FILES = st.lists(st.tuples(st.integers(0, LAST), st.integers(1, 8)), max_size=20)


@given(BACKUPS, FILES, st.integers(1, LAST + 10))
def test_restore_has_exactly_the_transactions_before_its_stop_or_is_refused(backups, files, stop) -> None:
    sizes, manifests = listing([*map(backup, backups)], [log(after, after + n) for after, n in files])
    catalog = Catalog.of(sizes, manifests)
    logged = {sequence for after, n in files for sequence in range(after + 1, after + n + 1)}
    possible = any(first < stop and logged >= set(range(first + 1, stop + 1)) for first in backups)
    for until in (Until(gtid=gtid(stop)), at(10 * stop), at(10 * stop - 4)):
        assert restored(catalog, until) == (set(range(1, stop)) if possible else None)
    assert any(span.times[0] <= START + 10 * stop <= span.times[1] for span in catalog.spans()) == possible


@given(BACKUPS, FILES, st.integers(0, 10 * LAST + 100))
def test_expiry_keeps_the_newest_state_and_each_time_of_the_retention(backups, files, before) -> None:
    sizes, manifests = listing([*map(backup, backups)], [log(after, after + n) for after, n in files])
    catalog = Catalog.of(sizes, manifests)
    gone = expiring(catalog, before)
    left = Catalog.of({name: size for name, size in sizes.items() if name not in gone}, manifests)
    for until in (Until(), *map(at, range(before, 10 * LAST + 100, 7))):
        assert restored(left, until) == restored(catalog, until)
    assert sum(each.ended_at < START + before - 1 for each in left.backups) <= 1
    assert not left.backups or all(file.last.sequence > left.backups[0].last.sequence for file in left.files)


@pytest.mark.parametrize("flaw", ["no manifest", "cut manifest", "no part", "cut part"])
def test_incomplete_backup_does_not_count_and_expires_no_other(flaw: str) -> None:
    good, bad = backup(1), backup(5)
    sizes, _ = listing([good, bad], [log(1, 9)])
    text = {"no manifest": b"", "cut manifest": as_line(bad)[:-9]}.get(flaw, as_line(bad))
    sizes.pop({"no manifest": manifest_name(bad.name), "no part": bad.part_names[1]}.get(flaw), None)
    sizes[bad.part_names[0]] -= flaw == "cut part"
    catalog = Catalog.of(sizes, (text + as_line(good)).decode())
    assert catalog.backups == [good]
    assert expiring(catalog, 1000) == (bad.part_names if flaw == "no manifest" else [])


def test_cut_file_of_the_log_is_a_gap() -> None:
    sizes, manifests = listing([backup(1)], [log(1, 3), log(3, 5), log(5, 7)])
    sizes[log(3, 5).name] -= 1
    assert [span.last for span in Catalog.of(sizes, manifests).spans()] == [gtid(3)]
    assert gap_after(Catalog.of(sizes, manifests), gtid(3)).endswith(
        "0-3-7, but its log has a gap after 0-3-3"
    )
    assert not gap_after(Catalog.of(sizes, manifests), gtid(7))


def test_expiry_leaves_files_of_others_and_a_later_release_s_recent_backup() -> None:
    sizes, manifests = listing([backup(1, version=VERSION + 1), backup(5)], [])
    sizes |= {"notes.txt": 1, "log/mine": 1, "term-9-aa": 1, "term-10-bb": 1}
    assert expiring(Catalog.of(sizes, manifests), 0) == []


def test_marks_and_reports_expire_along_with_data_and_the_newest_stay() -> None:
    sizes, manifests = listing([backup(1), backup(5)], [])
    drills = [
        f"drills/{START + n}-9-{outcome}-ab" for n, outcome in enumerate(["checked"] * 2 + ["failed"] * 2)
    ]
    catalog = Catalog.of(sizes | dict.fromkeys([*drills, "term-9-aa", "term-10-bb"], 1), manifests)
    catalog.suspicions += [
        Suspicion(id=name, reason="", backups=(backup(n).name,)) for name, n in (("a", 1), ("b", 1), ("c", 5))
    ]
    old = [*backup(1).part_names, manifest_name(backup(1).name)]
    assert expiring(catalog, 0) == []
    assert expiring(catalog, 99, wanted={"b"}) == [*old, "term-9-aa", drills[0], drills[2], "suspect/a.json"]


def test_partial_uploads_expire_once_whole_files_have_their_transactions() -> None:
    sizes, manifests = listing([backup(1)], [log(1, 6)])
    stale = {
        log(1, 3).name: 2,
        f"{log(1, 4).name}.0a1b2c3d.partial": 9,
        f"{backup(1).part_names[0]}.tezuqap5.partial": 1,
    }
    running = {log(6, 9).name: 2, f"{log(6, 8).name}.0a1b2c3d.partial": 2}
    assert expiring(Catalog.of(sizes | stale | running, manifests), 0) == list(stale)


@pytest.mark.parametrize("wrong", [-(10**8), 10**8])
def test_backups_that_a_wrong_clock_has_dated_expire_no_others(wrong: int) -> None:
    backups = [backup(1), backup(5, clock=wrong), backup(6, clock=wrong), backup(9)]
    catalog = Catalog.of(*listing(backups, [log(1, 5), log(5, 9)]))
    assert expiring(catalog, 50) == []
    assert {manifest_name(each.name) for each in backups[:3]} <= set(expiring(catalog, 99))


def test_single_clock_that_jumps_ahead_leaves_a_retention_s_number_of_backups() -> None:
    catalog = Catalog.of(*listing([*map(backup, range(1, 5))], []))
    assert expiring(catalog, 10**5, spare=3) == []
    assert len(expiring(catalog, 10**5, spare=2)) == 3


SUSPICIONS = st.lists(st.tuples(st.sets(st.integers(1, LAST)), st.integers(0, LAST)), max_size=3)


@given(BACKUPS, st.sets(st.integers(0, LAST), max_size=2), SUSPICIONS)
def test_restore_is_suspect_exactly_at_the_times_that_status_names(backups, missing, suspicions) -> None:
    files = [log(after, after + 1) for after in range(LAST + 1) if after not in missing]
    catalog = Catalog.of(*listing([*map(backup, backups)], files))
    catalog.suspicions += [
        Suspicion(id=str(number), reason="why", backups=tuple(backup(n).name for n in named), after=after)
        for number, (named, after) in enumerate(suspicions)
    ]
    ranges = suspect_ranges(catalog)
    for second in range(0, 10 * LAST + 20, 5):
        if restored(catalog, at(second)) is not None:
            chosen = choose(catalog, at(second))
            is_named = any(first <= START + second <= last for first, last in (each.times for each in ranges))
            assert is_named == bool(of_restore(catalog, chosen.backup, chosen.last.sequence))


def test_restore_takes_an_older_backup_in_place_of_a_suspect_one_if_the_log_allows() -> None:
    for files, wanted in (([log(1, 5), log(5, 9)], 1), ([log(1, 4), log(5, 9)], 5)):
        catalog = Catalog.of(*listing([backup(1), backup(5)], files))
        catalog.suspicions.append(Suspicion(id="a", reason="why", backups=(backup(5).name,)))
        assert choose(catalog, Until()).backup == backup(wanted)
        assert choose(catalog, Until()).instead_of == (backup(5) if wanted == 1 else None)
        assert [each.times for each in suspect_ranges(catalog)] == [(START + 56, START + 90)] * (wanted == 5)


def test_manifests_alone_show_that_the_log_past_a_last_resort_is_suspect() -> None:
    files = [log(1, 4), dataclasses.replace(log(4, 9), last=replace(gtid(9), server_id=4))]
    later = replace(backup(7), lineage=4, last=replace(gtid(7), server_id=4))
    catalog = Catalog.of(*listing([backup(1), later], files))
    assert [each.times for each in suspect_ranges(catalog)] == [(START + 41, START + 75)]
    assert [len(of_restore(catalog, backup(1), sequence)) for sequence in (4, 5)] == [0, 1]


def test_transaction_that_claims_a_future_time_does_not_stop_a_restore() -> None:
    chosen = choose(Catalog.of(*listing([backup(1)], [log(1, 4), log(4, 9)])), at(70))
    assert not chosen.until.is_reached(gtid(3), START + 10**6)


NAMES = (
    st.from_regex(r"(log/|backups/|manifests/|term-)[-0-9a-f.]{0,60}(\.json)?", fullmatch=True) | st.text()
)


@given(st.dictionaries(NAMES, st.integers(-1, 20)), st.text(), st.integers(0, 300))
def test_no_listing_and_no_manifest_costs_a_complete_backup(others, text, cut) -> None:
    sizes, manifests = listing([backup(1)], [])
    catalog = Catalog.of(others | sizes, f"{text}{manifests[:cut]}{manifests}")
    assert backup(1) in catalog.backups
    assert sizes.keys().isdisjoint(expiring(catalog, 1000))


def test_backups_are_due_at_the_times_of_the_schedule() -> None:
    schedule = Schedule(every=6 * 3600, offset=3 * 3600, keep=0, archive_every=1)
    assert [schedule.next_after(hours * 3600) / 3600 for hours in (0, 3, 8.9, 22)] == [3, 9, 9, 27]
    assert [schedule.is_due(22 * 3600, hours * 3600) for hours in (0, 21, 26, 27)] == [
        True,
        False,
        False,
        True,
    ]
