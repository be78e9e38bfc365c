"""What a last resort has skipped counts once its data is taken, and only an operator ends it."""

from types import SimpleNamespace

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison.findings import Findings
from wolfscale.replication.members.last_resorts import MAX_BYTES, ChosenData, LastResorts, merged
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.recovery.node_record import RecordStore
from wolfscale.replication.recovery.scope import NOTHING
from wolfscale.replication.repair.last_resort_store import LastResortStore

TERM = 5
A, B = TableName("demo", "a"), TableName("demo", "b")


def started(directory, *known):
    peers = [SimpleNamespace(notice=MemberNotice(last_resorts=each)) for each in known]
    own = SimpleNamespace(notice=MemberNotice())
    cluster = SimpleNamespace(name="db1", term=TERM, is_leader=True, own=own, peers=lambda: peers)
    records = RecordStore.open(directory / "record")
    return LastResortStore(cluster, records, Findings(cluster, directory)), records


@pytest.mark.parametrize(("more", "skipped"), [([B], (A, B)), (None, None)])
async def test_skips_of_a_single_member_outlive_restarts_until_they_are_accepted(tmp_path, more, skipped):
    for sequence, tables in enumerate(([A], more), start=7):
        store, records = started(tmp_path)
        async with store.attempting(NOTHING, 6):
            await store.skip(tables, sequence)
        assert not store.reported.choices
    await records.update(lineage=TERM)
    store, _ = started(tmp_path)
    async with store.attempting(NOTHING, 9):
        await store.refresh()
    before = store.reported
    [choice] = before.unaccepted
    assert (choice.skipped, choice.skipped_at) == (skipped, 7)
    assert await store.accept([choice.id, "unknown"]) == [choice]
    assert not started(tmp_path, before)[0].current.unaccepted


async def test_repair_ends_the_own_attempt_and_saves_the_skips_of_another_member(tmp_path):
    theirs = LastResorts(choices=(ChosenData(id="b", member="db2", term=TERM + 1, skipped=(B,)),))
    store, _ = started(tmp_path, theirs)
    async with store.attempting(NOTHING, 6):
        await store.skip([A], 7)
    await store.set_lineage(TERM + 1)
    assert started(tmp_path)[0].reported == theirs


@given(st.lists(st.integers(0, 1000), max_size=6))
def test_merged_knowledge_fits_a_notice_and_loses_no_skipped_table(sizes):
    tables = [tuple(TableName("demo", f"t{n}") for n in range(size)) for size in sizes]
    choices = [ChosenData(id=str(n), member="db1", term=n, skipped=each) for n, each in enumerate(tables)]
    reports = [LastResorts(choices=(each,)) for each in choices]
    whole = merged(reports)
    assert whole == merged([*reversed(reports), None, whole])
    assert len(msgspec.msgpack.encode(whole)) < 2 * MAX_BYTES
    assert [each.id for each in whole.unaccepted] == [each.id for each in choices if each.skipped]
    assert all(each.skipped in (None, tables[each.term]) for each in whole.choices)
