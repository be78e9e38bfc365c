"""What a store's files make restorable, what a restore chooses of them, and what expires."""

from contextlib import suppress
from datetime import datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.backup.sample_store import START, backup, gtid, listing, log
from wolfscale.backup.errors import RestoreRefused
from wolfscale.backup.keeper.orders import Schedule
from wolfscale.backup.replay import Until
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.choice import choose
from wolfscale.backup.store.names import VERSION, manifest_name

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
    expired = catalog.expired(START + before)
    left = Catalog.of({name: size for name, size in sizes.items() if name not in expired}, manifests)
    for until in (Until(), *map(at, range(before, 10 * LAST + 100, 7))):
        assert restored(left, until) == restored(catalog, until)
    assert sum(each.ended_at < START + before - 1 for each in left.backups) <= 1
    assert not left.backups or all(file.last.sequence > left.backups[0].last.sequence for file in left.files)


@pytest.mark.parametrize("flaw", ["no manifest", "cut manifest", "no part", "cut part"])
def test_incomplete_backup_does_not_count_and_expires_no_other(flaw: str) -> None:
    good, bad = backup(1), backup(5)
    sizes, _ = listing([good, bad], [log(1, 9)])
    text = {"no manifest": b"", "cut manifest": bad.encoded()[:-9]}.get(flaw, bad.encoded())
    sizes.pop({"no manifest": manifest_name(bad.name), "no part": bad.part_names[1]}.get(flaw), None)
    sizes[bad.part_names[0]] -= flaw == "cut part"
    catalog = Catalog.of(sizes, (text + good.encoded()).decode())
    assert catalog.backups == [good]
    assert catalog.expired(START + 1000) == (bad.part_names if flaw == "no manifest" else [])


def test_cut_file_of_the_log_is_a_gap() -> None:
    sizes, manifests = listing([backup(1)], [log(1, 3), log(3, 5), log(5, 7)])
    sizes[log(3, 5).name] -= 1
    assert [span.last for span in Catalog.of(sizes, manifests).spans()] == [gtid(3)]


def test_expiry_leaves_files_of_others_and_a_later_release_s_recent_backup() -> None:
    sizes, manifests = listing([backup(1, version=VERSION + 1), backup(5)], [])
    sizes |= {"notes.txt": 1, "log/mine": 1, "term-9-aa": 1, "term-10-bb": 1}
    assert Catalog.of(sizes, manifests).expired(START) == ["term-9-aa"]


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
    assert sizes.keys().isdisjoint(catalog.expired(START + 1000))


def test_backups_are_due_at_the_times_of_the_schedule() -> None:
    schedule = Schedule(every=6 * 3600, offset=3 * 3600, keep=0, archive_every=1)
    assert [schedule.next_after(hours * 3600) / 3600 for hours in (0, 3, 8.9, 22)] == [3, 9, 9, 27]
    assert [schedule.is_due(22 * 3600, hours * 3600) for hours in (0, 21, 26, 27)] == [
        True,
        False,
        False,
        True,
    ]
