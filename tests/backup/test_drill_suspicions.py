"""After a drill's difference, a backup counts only if its member has been compared."""

from msgspec.structs import replace

from tests.backup.sample_store import START, backup, expired_files, listing, log
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.names import Manifest, Suspicion, as_line
from wolfscale.backup.store.suspects import against
from wolfscale.backup.uploader.orders import Orders, Schedule
from wolfscale.backup.uploader.suspicions import call_for_backup, requests
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.members.backups import ComparisonRequest

MEMBER = backup(1).member
FOUND = Suspicion(
    id="drill-1",
    reason="why",
    backups=(backup(2).name,),
    tables=("a.b.c",),
    request=ComparisonRequest(objects=(TableName("a.b", "c"),), sequence=2),
    spared=(backup(1).name,),
)
COMPARED = replace(backup(4), compared_for=(FOUND.id,))
SCHEDULE = Schedule(every=60, offset=0, keep=60, archive_every=60)
ORDERS = Orders(
    at=0, schedule=SCHEDULE, history=(), members=(), addresses=(), applied_sequence=0, lineage=0, source=None
)


def store_with(*later: Manifest) -> Catalog:
    return Catalog.of(*listing([backup(1), backup(2), *later], [log(1, 9)]), as_line(FOUND).decode())


def test_later_backup_is_suspect_unless_its_member_was_compared() -> None:
    catalog = store_with(backup(3), COMPARED, backup(5))
    assert [bool(against(catalog, each)) for each in catalog.backups] == [False, True, True, False, True]


def test_new_backup_waits_for_the_comparison_unless_the_newest_is_unreadable() -> None:
    catalog = store_with(backup(3))
    assert not call_for_backup(catalog, MEMBER, ORDERS)
    assert call_for_backup(catalog, MEMBER, replace(ORDERS, compared_for=(FOUND.id,)))
    catalog.suspicions.append(Suspicion(id="drill-2", reason="damaged", backups=(backup(3).name,)))
    assert call_for_backup(catalog, MEMBER, ORDERS)


def test_each_uploader_is_compared_until_one_of_its_own_backups_says_so() -> None:
    assert requests(store_with(COMPARED), MEMBER, ORDERS) == {}
    assert requests(store_with(COMPARED), "another", ORDERS) == {FOUND.id: FOUND.request}


def test_suspicion_outlasts_the_backups_that_it_names_while_it_covers_a_later_one() -> None:
    assert FOUND.name not in expired_files(store_with(backup(3)), now=START + 1000, keep=1)
    assert FOUND.name in expired_files(store_with(backup(3), COMPARED), now=START + 1000, keep=1)


def test_only_an_operator_ends_the_suspicion_of_a_member_that_is_alone() -> None:
    alone = replace(ORDERS, is_alone=True, compared_for=(FOUND.id,))
    assert call_for_backup(store_with(), MEMBER, alone)
    catalog = store_with(backup(3))
    assert not call_for_backup(catalog, MEMBER, alone)
    catalog.sizes[FOUND.acceptance] = 1
    assert call_for_backup(catalog, MEMBER, alone)
    assert requests(catalog, MEMBER, alone) == {}
    assert requests(catalog, MEMBER, ORDERS) == {FOUND.id: FOUND.request}


def test_acceptance_expires_with_its_suspicion() -> None:
    for later, is_expired in (([backup(3)], False), ([backup(3), COMPARED], True)):
        catalog = store_with(*later)
        catalog.sizes[FOUND.acceptance] = 1
        assert (FOUND.acceptance in expired_files(catalog, now=START + 1000, keep=1)) == is_expired
