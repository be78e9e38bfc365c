"""An operator finds a mistake, sees what its undo would do, and confirms it."""

import time

import pytest

from tests.end_to_end.undo.mistakes import commit, undo
from tests.support.cluster.backups import backing_up, planned, wait_backup, wait_uploaded
from tests.support.cluster.bulk import insert_bulk
from tests.support.cluster.commands import run
from tests.support.cluster.comparing import assert_identical
from tests.support.waiting import until
from wolfscale.app.undo import open_cluster
from wolfscale.backup.times import shown_time
from wolfscale.backup.undo.errors import Inexact, NotInLog
from wolfscale.backup.undo.log import LogReader
from wolfscale.cli.common.configuration import read
from wolfscale.cli.common.exits import Exit
from wolfscale.mysql.binlog.events import gtid_of
from wolfscale.mysql.binlog.gtid import parse_gtid
from wolfscale.mysql.binlog.header import EventType

pytestmark = pytest.mark.cluster

ORDERS = (
    "CREATE OR REPLACE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, state ENUM('open', 'paid', 'void'), "
    "note TEXT)",
    "INSERT INTO orders SELECT seq, 'open', CONCAT('n\x1b', seq) FROM seq_1_to_100",
)
SHORT_LOG = {"wal": {"segment_size_mb": 1, "max_size_mb": 6}}


async def test_wrong_transaction_is_found_shown_and_undone_without_the_later_changes(cluster):
    await run(cluster, 1, ORDERS)
    gtid = await commit(cluster, "DELETE FROM orders WHERE id > 50", "UPDATE orders SET state = 'void'")
    later = await commit(
        cluster,
        "UPDATE orders SET state = 'paid' WHERE id = 7",
        "UPDATE orders SET note = 'later' WHERE id = 8",
        "INSERT INTO orders (state) VALUES ('paid')",
    )
    await cluster.wait_level()
    code, said = await undo(cluster, "find", "--table", "demo.orders", "--min-rows", "10")
    assert f"{gtid} DELETE FROM demo.orders: 50 rows" in " ".join(said.split())
    assert (code, later in said.split()) == (Exit.OK, False)

    assert "`wolfscale`." not in (await undo(cluster, "find"))[1]

    before = await run(cluster, 1, ["CHECKSUM TABLE orders"])
    code, said = await undo(cluster, gtid, "--yes")
    assert code == Exit.FAILED
    assert "demo.orders: 50 rows to insert\n  id=51, state='open', note='n\\x1b51'\n" in said
    assert (conflict := "demo.orders (id=7, state='void' -> 'open') was changed later, in state") in said
    assert (await undo(cluster, gtid, "--leave-conflicts"))[0] == Exit.USAGE
    assert await run(cluster, 1, ["CHECKSUM TABLE orders"]) == before

    code, said = await undo(cluster, gtid, "--leave-conflicts", "--yes")
    assert (code, f"Left as they are: 1 row\n  {conflict}" in said) == (Exit.OK, True), said
    states = "SELECT state, COUNT(*), SUM(note = 'later') FROM orders GROUP BY state"
    assert await run(cluster, 2, [states]) == [(("open", 99, 1), ("paid", 2, 0))]
    await assert_identical(cluster)


async def test_second_run_takes_the_corrected_rows_and_brings_none_back_twice(cluster):
    await run(cluster, 1, ORDERS)
    gtid = await commit(cluster, "DELETE FROM orders")
    await commit(cluster, "INSERT INTO orders (id) VALUES (5)")
    _, said = await undo(cluster, gtid, "--leave-conflicts", "--yes")
    assert "would duplicate another row in the key PRIMARY" in said
    await commit(cluster, "DELETE FROM orders")
    code, said = await undo(cluster, gtid, "--yes")
    assert (code, "again with --corrected" in said) == (Exit.FAILED, True), said
    assert (await undo(cluster, gtid, "--corrected", "--yes"))[0] == Exit.OK
    assert await run(cluster, 1, ["SELECT id, state FROM orders"]) == [((5, "open"),)]
    code, said = await undo(cluster, gtid, "--yes")
    assert (code, "All changes are already undone" in said) == (Exit.OK, True)


async def test_wrong_arguments_get_their_cause(cluster):
    await run(cluster, 1, ORDERS)
    gtid = await commit(cluster, "DELETE FROM orders")
    domain, term, sequence = gtid.split("-")
    for arguments, exit_code, words in (
        (["orders"], Exit.USAGE, "is not a GTID"),
        ([""], Exit.USAGE, "is not a GTID"),
        (["--yes"], Exit.USAGE, "no transaction is named"),
        ([f"{gtid}.."], Exit.USAGE, "is not a GTID"),
        ([gtid, "--table", "orders"], Exit.USAGE, "not among single GTIDs"),
        ([f"{gtid}..{gtid}", "--text", "DELETE"], Exit.USAGE, "--text"),
        ([gtid, "--keep", "orders.updated"], Exit.FAILED, "has the column orders.updated"),
        ([f"{gtid}..{gtid}000"], Exit.FAILED, f"the log has no transaction {gtid}000"),
        ([f"{gtid}..{gtid}", "--column", "nothing"], Exit.FAILED, "no transaction with changes"),
        (["0-1-0"], Exit.FAILED, "check the GTID"),
        ([f"{domain}-{term}9-{sequence}"], Exit.FAILED, "check the GTID"),
        (
            [gtid, f"{gtid}000", "--yes"],
            Exit.FAILED,
            f"nothing was changed: the log has no transaction {gtid}000",
        ),
        (["find", "--since", "noon"], Exit.USAGE, "is not a valid time"),
        (["find", "--since", shown_time(time.time() + 600)], Exit.FAILED, "no transaction"),
        (["find", "--until", "2020-01-01"], Exit.FAILED, "the log begins at"),
    ):
        code, said = await undo(cluster, *arguments)
        assert (code, words in said) == (exit_code, True), said


async def test_store_supplies_a_transaction_that_the_log_has_dropped(tmp_path):
    store = tmp_path / "store"
    store.mkdir()
    async with planned(1, {**backing_up(str(store)), **SHORT_LOG}) as cluster:
        await cluster.start()
        await wait_backup(cluster, 1, lambda seen: seen.backup_at)
        await run(cluster, 1, ORDERS)
        gtid = await commit(cluster, "DELETE FROM orders")
        for _ in range(3):
            await run(cluster, 1, ["CREATE OR REPLACE TABLE bulk (id INT PRIMARY KEY, v LONGBLOB)"])
            insert_bulk(cluster, 1, 4)
            await wait_uploaded(cluster, 1)
        config = cluster.node(1).config_path
        with_store = config.read_text()
        config.write_text(with_store.replace(str(store), str(tmp_path)))

        async def is_dropped():
            return f"no member's log has transaction {gtid}" in (await undo(cluster, gtid))[1]

        await until(is_dropped, "the log to drop the mistake", every=1)
        config.write_text(with_store)
        _, said = await undo(cluster, "find")
        assert (said.split().count(gtid), said.count("CREATE OR REPLACE TABLE bulk")) == (1, 3), said
        assert gtid in (await undo(cluster, "find", "--text", "not in the store"))[1].split()
        code, said = await undo(cluster, gtid, "--yes")
        assert code == Exit.OK, said
        assert await run(cluster, 1, ["SELECT COUNT(*) FROM orders"]) == [((100,),)]


async def test_gap_in_the_log_is_told_from_a_transaction_that_the_log_lacks():
    async with planned(1, SHORT_LOG) as cluster:
        await cluster.start()
        await run(cluster, 1, ORDERS)
        first = parse_gtid(await commit(cluster, "DELETE FROM orders"))
        async with open_cluster(read(cluster.node(1).config_path)) as reached:
            await reached.log.read(first, first, lambda _: None)
            await run(cluster, 1, ["CREATE TABLE bulk (id INT PRIMARY KEY, v LONGBLOB)"])
            unread = (await cluster.status(1)).log.last_index
            while (await cluster.status(1)).log.first_index <= unread:
                await run(cluster, 1, ["TRUNCATE bulk"])
                insert_bulk(cluster, 1, 4)
            last = parse_gtid(await commit(cluster, "INSERT INTO orders (id) VALUES (1)"))
            with pytest.raises(Inexact, match=f"has a gap after .* all changes since {first}") as gap:
                await reached.log.read(first, last, lambda _: None)
        assert not isinstance(gap.value, NotInLog)
        code, said = await undo(cluster, str(first))
        assert code == Exit.FAILED
        assert f"no member's log has transaction {first}, and there is no [backup] target" in said
        assert f"restore-tables DATABASE.TABLE --until {first}" in said
        code, said = await undo(cluster, "--since", "1 hour ago", "--table", "orders", "--yes")
        assert (code, "so earlier transactions cannot be selected" in said) == (Exit.FAILED, True), said


async def test_log_that_is_shortened_while_the_store_is_read_leaves_no_gap(tmp_path, monkeypatch):
    async def drop_the_log_so_far():
        last = (await cluster.status(1)).log.last_index
        while (await cluster.status(1)).log.first_index <= last:
            await run(cluster, 1, ["CREATE OR REPLACE TABLE bulk (id INT PRIMARY KEY, v LONGBLOB)"])
            insert_bulk(cluster, 1, 4)
            await wait_uploaded(cluster, 1)

    async def outrun(*arguments, **keywords):
        monkeypatch.undo()
        result = await from_store(*arguments, **keywords)
        await drop_the_log_so_far()
        return result

    def note(event):
        if event[4] == EventType.GTID:
            sequences.append(gtid_of(event).sequence)

    (store := tmp_path / "store").mkdir()
    from_store, sequences = LogReader._from_store, []
    async with planned(1, {**backing_up(str(store)), **SHORT_LOG}) as cluster:
        await cluster.start()
        await wait_backup(cluster, 1, lambda seen: seen.backup_at)
        began = time.time() - 1
        await run(cluster, 1, ORDERS)
        first = parse_gtid(await commit(cluster, "DELETE FROM orders"))
        await drop_the_log_so_far()
        last = parse_gtid(await commit(cluster, "INSERT INTO orders (id) VALUES (1)"))
        for reading in (lambda log: log.read_since(began, note), lambda log: log.read(first, last, note)):
            sequences.clear()
            monkeypatch.setattr(LogReader, "_from_store", outrun)
            async with open_cluster(read(cluster.node(1).config_path)) as reached:
                await reading(reached.log)
            assert sequences == list(range(sequences[0], sequences[-1] + 1))
            assert sequences[0] <= first.sequence < last.sequence < sequences[-1]
