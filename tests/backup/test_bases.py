"""When a backup is differential, and what expiry, suspicion and a bucket's rules do to its base."""

import json
import subprocess
import sys
from datetime import UTC, datetime

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.backup.sample_store import START, backup, differential, gtid, listing, log
from tests.support.releases import RELEASED, source_of
from wolfscale.backup.errors import RestoreRefused
from wolfscale.backup.selection import Until
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.choice import choose
from wolfscale.backup.store.expiry import Retention, expired
from wolfscale.backup.store.names import VERSION, Suspicion, as_line, backup_of, hashes_name, without_log_name
from wolfscale.backup.store.suspects import of_restore
from wolfscale.backup.uploader.backup_uploads import base_for
from wolfscale.backup.uploader.orders import DAY_SECONDS, Orders, Schedule

MEMBER = backup(1).member
FULL = replace(backup(1), hashes="ab")


def orders(keep_days=14, **more):
    schedule = Schedule(every=DAY_SECONDS, offset=0, keep=keep_days * DAY_SECONDS, archive_every=30)
    rest = {
        "history": (),
        "members": (),
        "addresses": (),
        "applied_sequence": 0,
        "lineage": 0,
        "source": None,
    }
    return Orders(at=0, schedule=schedule, **rest | {"store_format": VERSION} | more)


def catalog_of(*backups, files=()):
    sizes, manifests = listing(backups, files)
    return Catalog.of(sizes | {hashes_name(each.name): 1 for each in backups if each.hashes}, manifests)


class Days:
    """A store gets a backup and a file of the log each day; day n has the transaction n."""

    def __init__(self, keep_days):
        self.orders = orders(keep_days)
        self.sizes, self.manifests, self.written_on = {}, "", {}
        self.day = 0

    @property
    def now(self):
        return START + self.day * DAY_SECONDS + 10

    @property
    def catalog(self):
        return Catalog.of(self.sizes, self.manifests)

    def back_up(self, *, is_full=False):
        day = self.day = self.day + 1
        base, clock = base_for(self.catalog, MEMBER, self.orders, self.now), day * (DAY_SECONDS - 10)
        new = replace(backup(day, clock=clock), hashes="ab")
        if base and not is_full:
            new = differential(day, base, clock=clock)
        sizes = catalog_of(new, files=[log(day, day + 1)]).sizes
        self.sizes |= sizes
        self.written_on |= dict.fromkeys(sizes, day)
        self.manifests += as_line(new).decode()
        return new

    def delete(self, names):
        self.sizes = {name: size for name, size in self.sizes.items() if name not in names}

    def expire(self, **periods):
        expiry = expired(self.catalog, Retention(seconds=self.orders.schedule.keep, **periods), now=self.now)
        self.sizes |= dict.fromkeys(map(without_log_name, expiry.without_log), 1)
        self.delete(expiry.files)


def test_one_backup_a_week_is_full():
    days = Days(14)
    assert [not days.back_up().base for _ in range(15)] == [True, *[False] * 6] * 2 + [True]


def test_backup_is_full_if_its_base_is_in_any_doubt():
    now, whole = FULL.ended_at + 60, catalog_of(FULL, differential(2, FULL))
    assert base_for(whole, MEMBER, orders(), now) == FULL
    assert base_for(whole, "other", orders(), now) is None
    assert base_for(whole, MEMBER, orders(), now - 3600) is None
    assert base_for(whole, MEMBER, orders(lineage=4), now) is None
    assert base_for(whole, MEMBER, orders(store_format=1), now) is None
    suspect, drilled, without_hashes = (catalog_of(FULL) for _ in range(3))
    suspect.suspicions.append(Suspicion(id="a", reason="", backups=(FULL.name,)))
    drilled.sizes[f"drills/{int(now)}-9-failed-ab"] = 1
    del without_hashes.sizes[hashes_name(FULL.name)]
    for catalog in (suspect, drilled, without_hashes, catalog_of(FULL, backup(3)), Catalog()):
        assert base_for(catalog, MEMBER, orders(), now) is None


def test_differential_backup_counts_only_with_a_whole_and_full_base():
    first = differential(2, FULL)
    sizes, manifests = listing([FULL, first, differential(3, first)], [])
    assert Catalog.of(sizes, manifests).backups == [FULL, first]
    for name in filter(lambda name: backup_of(name) == FULL.name, sizes):
        assert Catalog.of({key: size for key, size in sizes.items() if key != name}, manifests).backups == []


@pytest.mark.parametrize(("after", "is_passed"), [(0, True), (3, False)])
def test_suspicion_passes_from_a_base_unless_it_concerns_only_the_log_after_it(after, is_passed):
    catalog = catalog_of(FULL, later := differential(5, FULL))
    catalog.suspicions.append(Suspicion(id="a", reason="", backups=(FULL.name,), after=after))
    assert bool(of_restore(catalog, later, 5)) == is_passed


FULL_DAYS = st.sets(st.integers(1, 40), max_size=4)


@settings(deadline=None)
@given(st.integers(1, 16), FULL_DAYS, st.integers(0, 2))
def test_expiry_keeps_each_day_of_the_retention_and_no_more_than_it_needs(keep_days, full_days, weeks):
    days = Days(keep_days)
    for day in range(1, 41):
        days.back_up(is_full=day in full_days)
        days.expire(weeks=weeks)
        catalog = days.catalog
        [span] = catalog.spans()
        assert [each.last.sequence for each in span.backups] == [*range(max(1, day - keep_days), day + 1)]
        assert span.files == catalog.files
        assert {*map(backup_of, days.sizes)} - {None} == {each.name for each in catalog.backups}
        if not weeks:
            assert {each.name for each in catalog.backups if each not in span.backups} <= {
                span.backups[0].base
            }


@settings(deadline=None)
@given(st.integers(1, 16), FULL_DAYS)
def test_rule_of_a_bucket_that_was_set_for_full_backups_leaves_the_newest(keep_days, full_days):
    days = Days(keep_days)
    for day in range(1, 41):
        newest = days.back_up(is_full=day in full_days)
        # The next backup may take until the day after tomorrow.
        days.delete({name for name, on in days.written_on.items() if day + 2 - on > keep_days + 2})
        assert days.catalog.backups[-1] == newest


def test_weekly_and_monthly_backups_stay_without_their_log():
    days = Days(14)
    for _ in range(420):
        days.back_up()
        days.expire(weeks=5, months=12)
    catalog = days.catalog
    dates = [datetime.fromtimestamp(each.began_at, UTC) for each in catalog.backups if not each.base]
    assert len({(each.year, each.month) for each in dates}) == 13
    assert all(each.day <= 7 for each in dates[:-6])
    assert [(dates[-1] - each).days for each in dates[-6:]] == [35, 28, 21, 14, 7, 0]
    assert (len(catalog.spans()), len(catalog.files)) == (1, 15)
    oldest = catalog.backups[0]
    assert (choose(catalog, Until(), oldest.name).backup, catalog.has_log(oldest)) == (oldest, False)
    with pytest.raises(RestoreRefused, match="shows older backups, which --backup selects"):
        choose(catalog, Until(gtid=gtid(oldest.last.sequence + 1)))
    days.day += 4000  # a clock jumps, or no backup succeeds for years
    days.expire(weeks=5, months=12)
    assert [each for each in days.catalog.backups if not each.base] == [
        e for e in catalog.backups if not e.base
    ]


def test_month_keeps_a_backup_that_is_not_suspect():
    catalog = catalog_of(backup(1), backup(2), backup(3), backup(4))
    catalog.suspicions.append(Suspicion(id="a", reason="", backups=(backup(1).name,)))
    assert expired(catalog, Retention(seconds=1, months=1), now=START + 99).without_log == [backup(2).name]


OF_LAST_RELEASE = """
import json, sys
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.expiry import expired
for sizes, manifests, now, keep in json.load(sys.stdin):
    catalog = Catalog.of(sizes, manifests)
    print(json.dumps([[each.name for each in catalog.backups], expired(catalog, now=now, keep=keep)]))
"""


def test_last_release_reads_no_differential_backup_and_expires_no_base_that_is_needed():
    days, states = Days(14), []
    for day in range(1, 41):
        days.back_up(is_full=day == 10)
        days.expire()
        states += [(dict(days.sizes), days.manifests, days.now, keep * DAY_SECONDS) for keep in (1, 5, 14)]
    command, variables = [sys.executable, "-c", OF_LAST_RELEASE], {"PYTHONPATH": str(source_of(RELEASED[-1]))}
    lines = subprocess.check_output(command, input=json.dumps(states), env=variables, text=True).splitlines()
    for (sizes, manifests, now, keep), (read, gone) in zip(states, map(json.loads, lines), strict=True):
        before = Catalog.of(sizes, manifests).backups
        assert read == [each.name for each in before if not each.base]
        after = Catalog.of(
            {name: size for name, size in sizes.items() if name not in gone}, manifests
        ).backups
        assert after == before[-len(after) :]
        assert after[0] == before[0] or after[0].ended_at < now - keep
