"""What a client sees when the leader changes, and the second lock on the door."""

import contextlib
import functools
import socket
from typing import Any

import pymysql
import pytest
import trio
from pymysql.constants import CLIENT, SERVER_STATUS

from tests.support.lost_packets import lose_packets
from tests.support.process_list import AS_SENT
from tests.support.proxy.pair import NO_REPLAY, PASSWORD, Pair, cluster, rows
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, raw_client
from tests.support.waiting import until
from wolfscale.mysql.buffer import lenenc_bytes
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import parse_error, parse_ok
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.stored_programs import StoredPrograms
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.responses import Responses
from wolfscale.proxy.execution.state_checks import EXAMINING

pytestmark = pytest.mark.mariadb


def _expect(connection: Any, sql: str, errno: int) -> str:
    with pytest.raises(pymysql.err.MySQLError) as failure:
        rows(connection, sql)
    assert failure.value.args[0] == errno, failure.value
    return str(failure.value)


async def test_idle_session_moves_to_the_new_leader_with_its_settings(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        await proxy.run(rows, connection, "SET time_zone = '+07:00'")
        await proxy.run(rows, connection, "UPDATE t SET v = 'one' WHERE id = 1")
        proxy.change(term=2)
        assert await proxy.run(rows, connection, "SELECT @@time_zone, DATABASE() FOR UPDATE") == [
            ("+07:00", "demo")
        ]
        assert proxy.listener.statistics.leader_connections == 2
        connection.close()


async def test_user_variables_set_to_literals_are_there_again_on_the_new_leader(servers: Pair) -> None:
    ask = "SELECT @a, @b, @c, @d, @e, HEX(@f), COLLATION(@b), @A + 1, CHARSET(@f) FOR UPDATE"
    async with cluster(servers) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, charset="utf8mb4"))
        for statement in (
            "SET NAMES utf8mb4 COLLATE utf8mb4_bin",
            "SET @a = 1, @b = 'text', @c := -1.50",
            "SET @d = NULL; ",
            "SET @a = 41, @e = TRUE, @f = 'größe'",
            "SET sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES'",
        ):
            await proxy.run(rows, connection, statement)
        before = await proxy.run(rows, connection, ask)
        assert before[0][0] == 41
        assert before[0][6] == "utf8mb4_bin"
        proxy.change(term=2)
        assert await proxy.run(rows, connection, ask) == before
        # A new value is the one that is told next time.
        await proxy.run(rows, connection, "SET @a = 'other'")
        proxy.change(term=3)
        assert (await proxy.run(rows, connection, ask))[0][0] == "other"
        connection.close()


@pytest.mark.parametrize(
    "insert",
    [
        "INSERT INTO parents (id, v) VALUES (50, 1)",
        "INSERT INTO parents VALUES (NULL, 1)",
        "INSERT INTO parents (v) VALUES (1) ON DUPLICATE KEY UPDATE v = 2",
        "SET sql_mode = ''; INSERT INTO parents (v) VALUES (1)",
    ],
)
async def test_uncertain_last_insert_id_is_an_error_only_for_a_statement_that_needs_it(servers, insert):
    servers.primary.execute("CREATE OR REPLACE TABLE demo.parents (id INT AUTO_INCREMENT PRIMARY KEY, v INT)")
    async with cluster(servers) as proxy:
        connect = functools.partial(proxy.connect, autocommit=True, client_flag=CLIENT.MULTI_STATEMENTS)
        connection = await proxy.run(connect)
        await proxy.run(rows, connection, insert)
        proxy.change(term=2)
        await proxy.run(rows, connection, "UPDATE parents SET v = 3")
        await proxy.run(_expect, connection, "SELECT LAST_INSERT_ID()", 1927)
        connection._force_close()


@pytest.mark.parametrize("returning", ["", " RETURNING v"])
async def test_last_insert_id_is_there_again_on_the_new_leader(servers: Pair, returning: str) -> None:
    """A client may give it to the row that belongs to the one before."""
    servers.primary.execute("CREATE OR REPLACE TABLE demo.parents (id INT AUTO_INCREMENT PRIMARY KEY, v INT)")
    async with cluster(servers) as proxy:
        connect = functools.partial(proxy.connect, autocommit=True, client_flag=CLIENT.MULTI_STATEMENTS)
        connection = await proxy.run(connect)
        for number in (1, 2):
            # The second time the relay engine carries it.
            await proxy.run(rows, connection, f"INSERT INTO parents (v) VALUES ({number}){returning}")
            proxy.change(term=proxy.views.current.term + 1)
            assert await proxy.run(rows, connection, "SELECT LAST_INSERT_ID()") == [(number,)]
        # Nobody has asked on this one, and nothing was inserted.
        for _ in range(2):
            proxy.change(term=proxy.views.current.term + 1)
            await proxy.run(rows, connection, "UPDATE parents SET v = 3 WHERE id = 1")
        assert await proxy.run(rows, connection, "SELECT LAST_INSERT_ID()") == [(2,)]
        await proxy.run(connection._execute_command, 0x1F, "")  # COM_RESET_CONNECTION
        await proxy.run(connection._read_ok_packet)
        proxy.change(term=proxy.views.current.term + 1)
        assert await proxy.run(rows, connection, "SELECT LAST_INSERT_ID()") == [(0,)]
        connection.close()


async def test_ids_that_were_set_hold_on_the_new_leader_for_one_insert(servers: Pair) -> None:
    servers.primary.execute("CREATE OR REPLACE TABLE demo.numbered (id INT AUTO_INCREMENT PRIMARY KEY)")
    ids = "SELECT LAST_INSERT_ID(), @@insert_id"
    async with cluster(servers) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, autocommit=True))
        await proxy.run(rows, connection, "SET last_insert_id = 7, insert_id = 40")
        for term in (2, 3):
            proxy.change(term=term)
            assert await proxy.run(rows, connection, ids) == [(7, 40)]
        await proxy.run(rows, connection, "INSERT INTO numbered () VALUES ()")
        for term in (4, 5):
            proxy.change(term=term)
            assert await proxy.run(rows, connection, ids) == [(40, 0)]
        connection.close()


@pytest.mark.parametrize("prepared", [False, True])
async def test_row_count_is_there_again_on_the_new_leader(servers: Pair, prepared: bool) -> None:
    """Applications see by it whether somebody else has changed a row before them."""
    query = "SELECT CONCAT(ROW_COUNT(), '')"
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        asked = await client.prepare(query)
        for change, count in (
            ("INSERT INTO t (id) VALUES (8), (9)", b"2"),
            ("INSERT INTO t (id) VALUES (8)", b"-1"),
            ("DELETE FROM t WHERE id > 3", b"2"),
        ):
            await client.query(change)
            proxy.change(term=proxy.views.current.term + 1)
            if prepared:
                assert client.first_value(await client.execute(asked)) == count
            else:
                assert lenenc_bytes(count) in await client.query(query)


async def test_found_rows_that_were_lost_are_an_error_and_no_other_number(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, autocommit=True))
        for _ in range(2):
            query = "SELECT SQL_CALC_FOUND_ROWS id FROM t LIMIT 1"
            await proxy.run(rows, connection, query)
            proxy.change(term=proxy.views.current.term + 1)
            assert "FOUND_ROWS()" in await proxy.run(_expect, connection, "SELECT FOUND_ROWS()", 1213)
            await proxy.run(rows, connection, query)
            assert await proxy.run(rows, connection, "SELECT FOUND_ROWS()") == [(3,)]
        connection.close()


async def test_open_transaction_gets_the_retryable_error_once(servers: Pair) -> None:
    async with cluster(servers, limits=NO_REPLAY) as proxy:
        connection = await proxy.run(proxy.connect)
        await proxy.run(connection.begin)
        await proxy.run(rows, connection, "UPDATE t SET v = 'lost' WHERE id = 2")
        proxy.change(term=2)
        await proxy.run(_expect, connection, "SELECT 1", 1213)
        assert await proxy.run(rows, connection, "SELECT v FROM t WHERE id = 2") == [("two",)]
        assert proxy.listener.statistics.transactions_lost == 1
        connection.close()


async def test_setting_in_a_transaction_says_what_has_become_of_that(servers: Pair) -> None:
    """Drivers such as PDO go by the status whether there is anything to commit."""
    async with cluster(servers, limits=NO_REPLAY) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, autocommit=True))
        await proxy.run(connection.begin)
        proxy.change(term=2)
        await proxy.run(rows, connection, "SET time_zone = 'SYSTEM'")
        assert connection.server_status & SERVER_STATUS.SERVER_STATUS_IN_TRANS
        await proxy.run(rows, connection, "UPDATE t SET v = 'lost' WHERE id = 2")
        proxy.change(term=3)
        await proxy.run(_expect, connection, "SET time_zone = 'SYSTEM'", 1213)
        connection.close()


async def test_change_of_rows_sent_together_with_set_transaction_is_made_once(servers: Pair) -> None:
    """A property of the next transaction is repeated on a new leader, and nothing that came with it."""
    servers.primary.execute(
        "CREATE OR REPLACE TABLE demo.counted (n INT)", "INSERT INTO demo.counted VALUES (0)"
    )
    change = "UPDATE counted SET n = n + 1"
    async with cluster(servers) as proxy:
        connect = functools.partial(
            proxy.connect, autocommit=True, client_flag=CLIENT.MULTI_STATEMENTS | CLIENT.FOUND_ROWS
        )
        connection = await proxy.run(connect)
        await proxy.run(rows, connection, f"SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; {change}")
        proxy.change(term=2)
        assert await proxy.run(rows, connection, "SELECT n FROM counted FOR UPDATE") == [(1,)]
        await proxy.run(rows, connection, f"{change}; SET TRANSACTION READ ONLY")
        proxy.change(term=3)
        await proxy.run(_expect, connection, change, 1792)
        await proxy.run(connection.commit)
        assert await proxy.run(rows, connection, "SELECT n FROM counted FOR UPDATE") == [(2,)]
        connection.close()


@pytest.mark.parametrize("after", [0, 1, 2])
async def test_transaction_is_on_the_new_leader_what_it_was_to_be(servers: Pair, after: int) -> None:
    """The leader changes after so many statements; SERIALIZABLE shows by the locks of a plain read."""
    before = ("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", "SET TRANSACTION READ ONLY", "BEGIN")
    level = (
        "SELECT trx_isolation_level FROM information_schema.INNODB_TRX "
        "WHERE trx_mysql_thread_id = CONNECTION_ID()"
    )
    async with cluster(servers) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, autocommit=True))
        for _ in range(2):
            for number, statement in enumerate(before):
                await proxy.run(rows, connection, statement)
                if number == after:
                    proxy.change(term=proxy.views.current.term + 1)
            await proxy.run(_expect, connection, "UPDATE t SET v = 'one' WHERE id = 1", 1792)
            await proxy.run(rows, connection, "SELECT COUNT(*) FROM t")
            # InnoDB makes this list anew only if nobody has read it for a tenth of a second.
            found = await until(lambda: proxy.run(rows, connection, level), every=0.2)
            assert found == [("SERIALIZABLE",)]
            await proxy.run(connection.commit)
            # The next one is as always.
            proxy.change(term=proxy.views.current.term + 1)
            await proxy.run(rows, connection, "UPDATE t SET v = 'one' WHERE id = 1")
        connection.close()


async def test_transaction_in_which_nothing_has_run_begins_again_on_the_new_leader(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        for begin in ("BEGIN", "START TRANSACTION", "START TRANSACTION READ WRITE"):
            # The second time each goes through the relay engine.
            for text in ("kept", "one"):
                await proxy.run(rows, connection, begin)
                proxy.change(term=proxy.views.current.term + 1)
                await proxy.run(rows, connection, f"UPDATE t SET v = '{text}' WHERE id = 1")
                assert await proxy.run(rows, connection, "SELECT @@in_transaction") == [(1,)]
                await proxy.run(connection.rollback)
                assert await proxy.run(rows, connection, "SELECT v FROM t WHERE id = 1") == [("one",)]
        assert proxy.listener.statistics.transactions_lost == 0
        connection.close()


@pytest.mark.parametrize("first", ["SELECT 1", "UPDATE t SET v = 'lost' WHERE id = 2", "SELECT nothing"])
async def test_transaction_in_which_anything_has_run_is_lost(servers: Pair, first: str) -> None:
    async with cluster(servers, limits=NO_REPLAY) as proxy:
        connection = await proxy.run(proxy.connect)
        for _ in range(2):
            await proxy.run(connection.begin)
            with contextlib.suppress(pymysql.err.OperationalError):
                await proxy.run(rows, connection, first)
            proxy.change(term=proxy.views.current.term + 1)
            await proxy.run(_expect, connection, "SELECT 1", 1213)
        connection.close()


async def test_transaction_with_a_snapshot_is_never_begun_later(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        await proxy.run(rows, connection, "START TRANSACTION WITH CONSISTENT SNAPSHOT")
        proxy.change(term=2)
        await proxy.run(_expect, connection, "SELECT 1", 1213)
        connection.close()


async def test_first_write_of_a_transaction_that_a_demoted_leader_refuses_runs_on_the_new_one(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A proxy that has not heard of the end yet sends it to a leader that is read-only already."""
    decline = Responses._is_declined
    declined = 0

    async def count(*arguments: Any, **options: Any) -> bool:
        nonlocal declined
        is_declined = await decline(*arguments, **options)
        declined += is_declined
        return is_declined

    monkeypatch.setattr(Responses, "_is_declined", count)
    servers.primary.execute(
        f"CREATE OR REPLACE USER plain@'%' IDENTIFIED BY '{PASSWORD}'", "GRANT ALL ON demo.* TO plain@'%'"
    )
    servers.catch_up()
    async with cluster(servers) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, user="plain"))
        # The second time the relay engine carries it.
        for turn, text in enumerate(("kept", "one"), 1):
            await proxy.run(rows, connection, "BEGIN")
            servers.primary.execute("SET GLOBAL read_only = 1")
            try:
                async with trio.open_nursery() as nursery:
                    update, before = f"UPDATE t SET v = '{text}' WHERE id = 1", declined
                    nursery.start_soon(proxy.run, rows, connection, update)
                    await until(lambda before=before: declined > before)
                    servers.primary.execute("SET GLOBAL read_only = 0")
                    proxy.change(term=turn + 1)
            finally:
                servers.primary.execute("SET GLOBAL read_only = 0")
            await proxy.run(connection.commit)
        assert await proxy.run(rows, connection, "SELECT v FROM t WHERE id = 1") == [("one",)]
        connection.close()


async def test_refused_write_runs_when_the_leader_takes_writes_again_in_the_same_term(servers: Pair) -> None:
    """A busy proxy may never see the view of a switchover that has failed."""
    servers.create_account("plain")
    async with cluster(servers) as proxy, raw_client(proxy, user="plain") as client:
        servers.primary.execute("SET GLOBAL read_only = 1")
        try:
            await client.send(b"\x03INSERT INTO t (v) VALUES ('again')")
            await proxy.until_sessions(lambda found: "Waiting for a leader" in str(found))
        finally:
            servers.primary.execute("SET GLOBAL read_only = 0")
        (response,) = await client.read_response(3)
        assert response[0] == 0, parse_error(response)
    assert servers.primary.execute("SELECT COUNT(*) FROM demo.t WHERE v = 'again'") == ((1,),)


async def test_write_that_the_leader_keeps_refusing_gets_its_error_after_the_timeout(servers: Pair) -> None:
    servers.create_account("plain")
    async with cluster(servers) as proxy, raw_client(proxy, user="plain") as client:
        await client.query("DELETE FROM t WHERE id = 0")
        proxy.listener._worker.limits.leader_seconds = 0.1
        servers.primary.execute("SET GLOBAL read_only = 1")
        try:
            error = parse_error((await client.query("INSERT INTO t (v) VALUES ('never')"))[0])
        finally:
            servers.primary.execute("SET GLOBAL read_only = 0")
    assert error.errno == Errno.OPTION_PREVENTS_STATEMENT
    assert "(the leader's MariaDB is read-only), so the statement was not executed" in error.message


async def test_transaction_that_a_demoted_leader_refuses_in_its_middle_is_lost(servers: Pair) -> None:
    """The client is told what it may do about it, and its session goes on with the next transaction."""
    servers.primary.execute(
        f"CREATE OR REPLACE USER plain@'%' IDENTIFIED BY '{PASSWORD}'", "GRANT ALL ON demo.* TO plain@'%'"
    )
    servers.catch_up()
    async with cluster(servers) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, user="plain"))
        # The second time the relay engine carries it.
        for turn in range(2):
            await proxy.run(rows, connection, "BEGIN")
            await proxy.run(rows, connection, "UPDATE t SET v = 'lost' WHERE id = 1")
            servers.primary.execute("SET GLOBAL read_only = 1")
            try:
                await proxy.run(_expect, connection, "UPDATE t SET v = 'lost' WHERE id = 2", 1213)
            finally:
                servers.primary.execute("SET GLOBAL read_only = 0")
            assert proxy.listener.statistics.transactions_lost == turn + 1
            assert await proxy.run(rows, connection, "SELECT COUNT(*) FROM t WHERE v = 'lost'") == [(0,)]
        connection.close()


@pytest.mark.parametrize(
    "statement",
    [
        "CALL take_steps()",
        # Its client has had the responses to the first two.
        "INSERT INTO steps VALUES (1); DO GET_LOCK('gate', 60); INSERT INTO steps VALUES (2)",
    ],
)
async def test_statement_of_several_steps_is_not_begun_again_by_the_next_leader(
    servers: Pair, statement: str
) -> None:
    servers.primary.execute(
        f"CREATE OR REPLACE USER plain@'%' IDENTIFIED BY '{PASSWORD}'",
        "GRANT ALL ON demo.* TO plain@'%'",
        "CREATE OR REPLACE TABLE demo.steps (step INT)",
        "CREATE OR REPLACE PROCEDURE demo.take_steps() MODIFIES SQL DATA SQL SECURITY INVOKER BEGIN "
        "INSERT INTO steps VALUES (1); DO GET_LOCK('gate', 60); INSERT INTO steps VALUES (2); END",
    )
    servers.catch_up()
    steps = "SELECT step FROM demo.steps"
    errors: list[Any] = []

    def take_steps() -> None:
        try:
            with connection.cursor() as cursor:
                cursor.execute(statement)
                while cursor.nextset():
                    pass
        except pymysql.err.MySQLError as error:
            errors.append(error.args)

    async with cluster(servers) as proxy, await servers.primary.connect() as gate:
        several = CLIENT.MULTI_STATEMENTS
        connection = await proxy.run(functools.partial(proxy.connect, user="plain", client_flag=several))
        await gate.query("DO GET_LOCK('gate', 60)")
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(proxy.run, take_steps)
                await until(lambda: servers.primary.execute(steps))
                servers.primary.execute("SET GLOBAL read_only = 1")
                await gate.query("DO RELEASE_LOCK('gate')")
        finally:
            servers.primary.execute("SET GLOBAL read_only = 0")
        connection.close()
    assert servers.primary.execute(steps) == ((1,),)
    [(errno, message)] = errors
    assert errno == Errno.QUERY_INTERRUPTED
    assert "What it had committed stays" in message


async def test_client_that_has_got_a_part_when_a_leaving_leader_interrupts_is_told_to_try_again(
    servers: Pair,
) -> None:
    running = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE = 'Updating' AND INFO LIKE '%cut%'"

    def ask() -> None:
        # So much that the server does not wait with it for what comes next.
        with connection.cursor() as cursor:
            try:
                cursor.execute("SELECT REPEAT('x', 100000); UPDATE t SET v = 'cut' WHERE id = 1")
                cursor.nextset()
            except pymysql.err.OperationalError as error:
                told.append(error.args)

    told: list[Any] = []
    async with cluster(servers) as proxy, await servers.primary.connect() as gate:
        connection = await proxy.run(functools.partial(proxy.connect, client_flag=CLIENT.MULTI_STATEMENTS))
        # The second time the relay engine carries it.
        for turn in (1, 2):
            await gate.query("BEGIN")
            await gate.query("SELECT v FROM demo.t FOR UPDATE")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(proxy.run, ask)
                await until(lambda: servers.primary.execute(running))
                [(id,)] = servers.primary.execute(running)
                proxy.change(writable=False)
                servers.primary.execute(f"KILL QUERY {id}")
                await until(lambda turn=turn: len(told) == turn)
                await gate.query("ROLLBACK")
                proxy.change(term=turn + 1, writable=True)
            assert told[-1][0] == 1213
            assert "try it again" in told[-1][1]
            assert await proxy.run(rows, connection, "SELECT v FROM t WHERE id = 1 FOR UPDATE") == [("one",)]
        connection.close()


async def test_statement_that_a_leaving_leader_interrupts_runs_on_the_next_one(servers: Pair) -> None:
    count = "SELECT v FROM demo.counted"
    running = (
        "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Updating' AND INFO LIKE '% v + 1%'"
    )
    servers.primary.execute(
        "CREATE OR REPLACE TABLE demo.counted (v INT)", "INSERT INTO demo.counted VALUES (0)"
    )
    servers.catch_up()
    async with cluster(servers) as proxy, await servers.primary.connect() as gate:
        connection = await proxy.run(proxy.connect)
        # The second time the relay engine carries it.
        for turn in (1, 2):
            await gate.query("BEGIN")
            await gate.query("SELECT v FROM demo.counted FOR UPDATE")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(proxy.run, rows, connection, "UPDATE counted SET v = v + 1")
                await until(lambda: servers.primary.execute(running))
                [(id,)] = servers.primary.execute(running)
                proxy.change(writable=False)
                servers.primary.execute(f"KILL QUERY {id}")
                await until(lambda: not servers.primary.execute(running))
                await gate.query("ROLLBACK")
                proxy.change(term=turn + 1, writable=True)
            assert servers.primary.execute(count) == ((turn,),)
        connection.close()


async def test_insert_that_waits_for_its_number_when_it_is_interrupted_runs_on_the_next_leader(
    servers: Pair,
) -> None:
    """MariaDB has an error of its own for that (1467)."""
    waiting = (
        "SELECT trx_mysql_thread_id FROM information_schema.INNODB_TRX "
        "WHERE trx_state = 'LOCK WAIT' AND trx_query LIKE '%INSERT INTO numbered%'"
    )
    # Its second row waits, and no other statement gets a number before it ends.
    taking = (
        "INSERT INTO demo.numbered (v) SELECT IF(id = 1, 0, GET_LOCK('gate', 60)) FROM demo.t ORDER BY id"
    )
    servers.primary.execute(
        "CREATE OR REPLACE TABLE demo.numbered (id INT PRIMARY KEY AUTO_INCREMENT, v INT)"
    )
    servers.catch_up()
    async with (
        cluster(servers) as proxy,
        await servers.primary.connect() as gate,
        await servers.primary.connect() as other,
    ):
        connection = await proxy.run(proxy.connect)
        # The second time the relay engine carries it.
        for turn in (1, 2):
            await gate.query("DO GET_LOCK('gate', 60)")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(other.query, taking)
                await until(
                    lambda: servers.primary.execute(
                        "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE = 'User lock'"
                    ),
                )
                nursery.start_soon(proxy.run, rows, connection, "INSERT INTO numbered (v) VALUES (7)")
                found: Any = ()
                with trio.fail_after(60):
                    while not found:
                        await trio.sleep(0.15)  # InnoDB responds from a cache to who asks more often
                        found = servers.primary.execute(waiting)
                proxy.change(writable=False)
                servers.primary.execute(f"KILL QUERY {found[0][0]}")
                await gate.query("DO RELEASE_LOCK('gate')")
                proxy.change(term=turn + 1, writable=True)
            await other.query("DO RELEASE_ALL_LOCKS()")
            assert servers.primary.execute("SELECT COUNT(*) FROM demo.numbered WHERE v = 7") == ((turn,),)
        connection.close()


@pytest.mark.parametrize("leads", [False, True])
async def test_named_lock_is_not_taken_on_a_leader_whose_switchover_begins_during_the_login(
    servers, monkeypatch, leads
):
    open_leader = Connections._open_leader

    async def overtaken(self, **options):
        writer = await open_leader(self, **options)
        proxy.change(ending=writer.term == 2)
        return writer

    async def transfer_leadership(_=None):
        proxy.change(term=3, ending=False)

    async with cluster(servers, leads=leads) as proxy:
        with await proxy.run(proxy.connect) as connection:
            await proxy.next_term(connection)
            monkeypatch.setattr(Connections, "_open_leader", overtaken)
            monkeypatch.setattr(Connections, "wait_for_successor", transfer_leadership)
            assert await proxy.run(rows, connection, "SELECT GET_LOCK('late', 60)") == [(1,)]
            await transfer_leadership()
            assert await proxy.run(rows, connection, "SELECT RELEASE_LOCK('late')") == [(1,)]


async def test_session_whose_leader_changes_while_it_waits_is_told_what_was_lost(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    open_leader, waits = Connections._open_leader, trio.Event()

    async def observed(self: Connections, **options: Any) -> BackendConnection:
        if not self.backends.views.current.writable:
            waits.set()
        return await open_leader(self, **options)

    monkeypatch.setattr(Connections, "_open_leader", observed)
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        await proxy.run(rows, connection, "CREATE TEMPORARY TABLE x (a INT)")
        # A planned change: the old leader announces its end first, and its connection still stands.
        proxy.change(writable=False)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(proxy.run, _expect, connection, "SELECT 1 FOR UPDATE", 1927)
            await waits.wait()
            proxy.change(term=2, writable=True)
        connection._force_close()


async def test_rollback_of_a_lost_transaction_succeeds(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        await proxy.run(connection.begin)
        await proxy.run(rows, connection, "UPDATE t SET v = 'lost' WHERE id = 2")
        proxy.change(term=2)
        await proxy.run(connection.rollback)
        assert await proxy.run(rows, connection, "SELECT v FROM t WHERE id = 2") == [("two",)]
        connection.close()


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE TEMPORARY TABLE x (a INT)",
        "SET @a = REPEAT('x', 1048577)",
        "DO GET_LOCK('x', 1)",
        "LOCK TABLES t READ",
    ],
)
async def test_session_that_cannot_be_restored_is_told_and_closed(servers: Pair, statement: str) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        await proxy.run(rows, connection, statement)
        proxy.change(term=2)
        assert "connect again" in await proxy.run(_expect, connection, "SELECT 1 FOR UPDATE", 1927)
        with pytest.raises(pymysql.err.OperationalError):
            await proxy.run(rows, connection, "SELECT 1")
        connection._force_close()


async def test_session_is_restored_when_it_holds_no_named_lock_any_more(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def use() -> None:
            with proxy.connect() as connection, proxy.connect() as other:
                rows(connection, "SELECT GET_LOCK('mine', 0), GET_LOCK('too', 0)")
                # Not got, or only looked at.
                assert rows(other, "SELECT GET_LOCK('mine', 0)") == [(0,)]
                assert rows(other, "SELECT ROW_COUNT(), FOUND_ROWS()") == [(-1, 1)]
                assert rows(other, "SELECT IS_FREE_LOCK('mine')") == [(0,)]
                rows(connection, "DO RELEASE_LOCK('mine')")
                rows(connection, "SELECT RELEASE_LOCK('too')")
                trio.from_thread.run_sync(functools.partial(proxy.change, term=2))
                for session in (connection, other):
                    assert rows(session, "SELECT 1 FOR UPDATE") == [(1,)]
                rows(connection, "SELECT GET_LOCK('mine', 0), GET_LOCK('too', 0)")
                rows(connection, "DO RELEASE_LOCK('mine')")
                trio.from_thread.run_sync(functools.partial(proxy.change, term=3))
                _expect(connection, "SELECT 1 FOR UPDATE", 1927)
                rows(other, "SELECT 1 FOR UPDATE")
                connection._force_close()

        await proxy.run(use)


@pytest.mark.parametrize(
    ("statements", "restored"),
    [
        (["CREATE TEMPORARY TABLE x (a INT)", "DROP TEMPORARY TABLE x"], True),
        (["CREATE TEMPORARY TABLE IF NOT EXISTS demo.x (a INT)", "DROP TEMPORARY TABLE IF EXISTS `x`"], True),
        (
            [
                "CREATE TEMPORARY TABLE x (a INT)",
                "CREATE OR REPLACE TEMPORARY TABLE y (a INT)",
                "DROP TEMPORARY TABLE y, x",
            ],
            True,
        ),
        (
            [
                "CREATE TEMPORARY TABLE x (a INT)",
                "CREATE TEMPORARY TABLE y (a INT)",
                "DROP TEMPORARY TABLE x",
            ],
            False,
        ),
        (
            [
                "CREATE TEMPORARY TABLE x (a INT)",
                "ALTER TABLE x RENAME TO y",
                "DROP TEMPORARY TABLE IF EXISTS x",
            ],
            False,
        ),
    ],
)
async def test_session_is_restored_when_it_has_dropped_all_its_temporary_tables(
    servers: Pair, statements: list[str], restored: bool
) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        for statement in statements:
            await proxy.run(rows, connection, statement)
        reads = proxy.listener.statistics.local_statements
        await proxy.run(rows, connection, "SELECT v FROM t")
        assert proxy.listener.statistics.local_statements == reads + restored
        proxy.change(term=2)
        if restored:
            await proxy.run(rows, connection, "SELECT 1 FOR UPDATE")
        else:
            await proxy.run(_expect, connection, "SELECT 1 FOR UPDATE", 1927)
        connection._force_close()


@pytest.mark.parametrize(
    ("statements", "errno"),
    [
        (["PREPARE s FROM 'SELECT 1'", "EXECUTE s", "DEALLOCATE PREPARE `S`"], 0),
        (["PREPARE s FROM 'SELECT 1'", "PREPARE r FROM 'SELECT 1'", "DROP PREPARE r"], 1927),
        (["HANDLER t OPEN", "HANDLER t READ FIRST", "HANDLER t CLOSE"], 0),
        (["HANDLER demo.t OPEN AS h", "HANDLER t OPEN", "HANDLER t CLOSE"], 1927),
    ],
)
async def test_session_is_restored_when_it_has_given_back_what_it_named(
    servers: Pair, statements: list[str], errno: int
) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        for statement in statements:
            await proxy.run(rows, connection, statement)
        await proxy.next_term(connection)
        if errno:
            await proxy.run(_expect, connection, "SELECT 1 FOR UPDATE", errno)
        else:
            await proxy.run(rows, connection, "SELECT 1 FOR UPDATE")
        connection._force_close()


@pytest.mark.parametrize(
    ("statement", "errno"),
    [
        ("EXPLAIN UPDATE t SET v = 'x'", 0),
        ("XA START 'lost'", 0),
        ("DO 1", 0),
        ("LOCK TABLES t READ", 0),
        ("PREPARE s FROM 'SELECT 1'", 0),
        ("HANDLER t OPEN", 0),
        ("CREATE TEMPORARY TABLE lost (a INT)", 0),
        ("SHOW WARNINGS", 1213),
        ("UPDATE t SET v = 'one' WHERE id = 1", 1180),
    ],
)
async def test_statement_that_commits_nothing_runs_again_when_its_leader_dies(
    servers: Pair, statement: str, errno: int
) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.query("SELECT id FROM t LIMIT 1 FOR UPDATE")
        servers.primary.pause()
        try:
            await client.send(b"\x03" + statement.encode())
            await proxy.until_sessions(
                lambda found: any(row["Runs_on"] or row["State"] == EXAMINING for row in found)
            )
            proxy.change(term=2)
            for stream in proxy.leader_streams:
                await trio.aclose_forcefully(stream)
        finally:
            servers.primary.resume()
        await client.read_response(3)
        assert (client.tracker.error.errno if client.tracker.error else 0) == errno


@pytest.mark.parametrize("begin", ["BEGIN", "SET autocommit = 1"])
async def test_session_whose_statement_is_lost_does_not_go_on_without_its_temporary_table(
    servers: Pair, begin: str
) -> None:
    """Its next write would go to the real table of that name."""
    running = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'"
    servers.primary.execute("CREATE OR REPLACE TABLE demo.shadowed (a INT)")
    servers.catch_up()
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        for statement in ("CREATE TEMPORARY TABLE shadowed (a INT)", begin):
            await proxy.run(rows, connection, statement)
        errno = 1213 if begin == "BEGIN" else 1180
        async with trio.open_nursery() as nursery:
            nursery.start_soon(proxy.run, _expect, connection, "INSERT INTO shadowed SELECT SLEEP(99)", errno)
            await until(lambda: servers.primary.execute(running))
            [(id,)] = servers.primary.execute(running)
            servers.primary.execute(f"KILL {id}")
            proxy.change(term=2)
        told = await proxy.run(_expect, connection, "INSERT INTO shadowed VALUES (1)", 1927)
        assert "temporary tables" in told
        connection._force_close()
    assert servers.primary.execute("SELECT * FROM demo.shadowed") == ()


async def test_write_waits_for_a_leader_and_reads_go_on(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        connection, reader = await proxy.run(proxy.connect), await proxy.run(proxy.connect)
        proxy.change(writable=False, leader=None)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(proxy.run, rows, connection, "UPDATE t SET v = 'one' WHERE id = 1")
            for _ in range(20):
                assert await proxy.run(rows, reader, "SELECT 1") == [(1,)]
            proxy.change(writable=True, term=2, leader="m")
        connection.close()
        reader.close()


async def test_statement_in_flight_when_the_leader_dies_has_an_unknown_outcome(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.query("SET autocommit = 1")
        await client.query("UPDATE t SET v = 'one' WHERE id = 1")
        await client.send(b"\x03UPDATE t SET v = 'one' WHERE id = 1 AND SLEEP(60) = 0")
        await until(lambda: len(_sleeping(servers)) == 1)
        for stream in proxy.leader_streams:
            await trio.aclose_forcefully(stream)
        (response,) = await client.read_response(3)
        error = parse_error(response)
        assert (error.errno, error.sqlstate) == (1180, "HY000")
        servers.primary.execute(f"KILL {_sleeping(servers)[0]}")


async def test_unknown_outcome_is_told_by_the_command_line_client_in_words(servers: Pair) -> None:
    """Its library takes an error of a number that only clients give for a malformed packet."""
    async with cluster(servers) as proxy:
        host, port = proxy.address
        command = [
            *("mariadb", "--no-defaults", "--skip-ssl", f"-h{host}", f"-P{port}", "-uapp", f"-p{PASSWORD}"),
            *("demo", "-e", "UPDATE t SET v = 'one' WHERE id = 1 AND SLEEP(60) = 0"),
        ]
        async with trio.open_nursery() as nursery:

            async def client() -> None:
                ended = await trio.run_process(command, check=False, capture_stderr=True)
                assert b"1180 (HY000)" in ended.stderr
                assert b"is unknown" in ended.stderr

            nursery.start_soon(client)
            await until(lambda: len(_sleeping(servers)) == 1)
            proxy.change(term=2)
        servers.primary.execute(f"KILL {_sleeping(servers)[0]}")


async def test_old_leader_that_does_not_respond_is_cut_off(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.send(b"\x03UPDATE t SET v = 'one' WHERE id = 1 AND SLEEP(60) = 0")
        await until(lambda: len(_sleeping(servers)) == 1)
        proxy.change(term=2)
        (response,) = await client.read_response(3)
        assert (parse_error(response).errno, parse_error(response).sqlstate) == (1180, "HY000")
        servers.primary.execute(f"KILL {_sleeping(servers)[0]}")
        # The session goes on in the new term.
        assert (await client.query("UPDATE t SET v = 'one' WHERE id = 1"))[0][0] == 0


async def test_nobody_waits_for_an_old_leader_to_let_him_in(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = SessionLimits(leader_seconds=3600, open_seconds=3600)
    async with cluster(servers, limits=limits) as proxy, raw_client(proxy) as client:
        frozen, request = trio.Event(), proxy.request_login

        async def request_login(*arguments: Any, **options: Any) -> trio.abc.Stream:
            if proxy.views.current.term == 1:
                frozen.set()
                await trio.sleep_forever()
            return await request(*arguments, **options)

        monkeypatch.setattr(proxy, "request_login", request_login)
        await client.send(b"\x03UPDATE t SET v = 'one' WHERE id = 1")
        with trio.fail_after(60):
            await frozen.wait()
            proxy.change(term=2)
            (response,) = await client.read_response(3)
        assert response[0] == 0


async def test_session_whose_turn_to_connect_comes_late_is_served(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = SessionLimits(open_seconds=1, leader_seconds=1)
    async with cluster(servers, limits=limits) as proxy, raw_client(proxy) as client:
        request = proxy.request_login

        async def request_login(*arguments: Any, **options: Any) -> trio.abc.Stream:
            await trio.sleep(1.1)
            return await request(*arguments, **options)

        monkeypatch.setattr(proxy, "request_login", request_login)
        assert (await client.query("UPDATE t SET v = 'one' WHERE id = 1"))[0][0] == 0


async def test_leader_that_this_node_alone_does_not_reach_is_not_called_missing(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def request_login(_request: bytes, **_options: Any) -> trio.abc.Stream:
        raise OSError("no answer within 5 s")

    async with (
        cluster(servers, limits=SessionLimits(leader_seconds=0.1)) as proxy,
        raw_client(proxy) as client,
    ):
        monkeypatch.setattr(proxy, "request_login", request_login)
        error = parse_error((await client.query("UPDATE t SET v = 'one' WHERE id = 1"))[0])
        assert error.errno == Errno.OPTION_PREVENTS_STATEMENT
        assert (
            "This node has not reached the cluster's leader for 0 s (no answer within 5 s)" in error.message
        )


def _sleeping(pair: Pair) -> list[int]:
    return [
        row[0]
        for row in pair.primary.execute(
            f"SELECT id FROM information_schema.processlist WHERE {AS_SENT} LIKE 'UPDATE%SLEEP(60)%'"
        )
    ]


@pytest.mark.parametrize("capabilities", [OLD_CLIENT, MODERN_CLIENT], ids=["old", "modern"])
@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO t (v) VALUES ('x')",
        "INSERT INTO t (v) VALUES ('x') RETURNING id",
        "CREATE OR REPLACE TABLE locked (a INT)",
        "DO 1; DELETE FROM t WHERE id > 3",
    ],
)
async def test_no_ok_before_the_log_has_committed_the_gtid(
    servers: Pair, capabilities: int, sql: str
) -> None:
    capabilities |= 1 << 16
    async with cluster(servers) as proxy, raw_client(proxy, capabilities) as client:
        await client.query("INSERT INTO t (v) VALUES ('x')")
        proxy.hold_commits = True
        before = servers.primary.execute("SELECT @@gtid_binlog_pos")
        await client.send(b"\x03" + sql.encode())
        await until(lambda: servers.primary.execute("SELECT @@gtid_binlog_pos") != before)
        with trio.move_on_after(0.3):
            await client.read_response(3)
        assert not client.tracker.done
        proxy.hold_commits = False
        with trio.fail_after(60):
            while not client.tracker.done:
                client.tracker.feed(packet(await client.packets.read(), 0))
        await client.query("DELETE FROM t WHERE id > 3")


async def test_ok_whose_term_ends_uncommitted_becomes_an_unknown_outcome(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.query("UPDATE t SET v = 'one' WHERE id = 1")
        proxy.hold_commits = True
        before = servers.primary.execute("SELECT @@gtid_binlog_pos")
        await client.send(b"\x03INSERT INTO t (v) VALUES ('y')")
        await until(lambda: servers.primary.execute("SELECT @@gtid_binlog_pos") != before)
        # The next term's numbers prove nothing about this term's group.
        proxy.change(term=2, committed_sequence=1 << 40)
        (response,) = await client.read_response(3)
        assert (parse_error(response).errno, parse_error(response).sqlstate) == (1180, "HY000")
        assert proxy.listener.statistics.outcomes_unknown == 1
        proxy.hold_commits = False
        await client.query("DELETE FROM t WHERE id > 3")


async def test_stale_replica_lets_the_leader_respond(servers: Pair) -> None:
    limits = SessionLimits(replica_seconds=0.05)
    async with cluster(servers, limits=limits) as proxy, raw_client(proxy) as client:
        proxy.hold_applied = True
        await client.query("UPDATE t SET v = 'new' WHERE id = 1")
        packets = await client.query("SELECT v FROM t WHERE id = 1")
        assert b"\x03new" in packets
        assert proxy.listener.statistics.stale_reads == 1
        await client.query("UPDATE t SET v = 'one' WHERE id = 1")


async def test_local_server_that_dies_leaves_reads_to_the_leader(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.query("SELECT 1")
        assert proxy.listener.statistics.leader_connections == 0
        proxy.change(database_ready=False)
        servers.replica.restart(kill=True)
        assert len(await client.query("SELECT 1")) == 4
        assert proxy.listener.statistics.leader_connections == 1
        proxy.change(database_ready=True)
        assert len(await client.query("SELECT 1")) == 4
    servers.catch_up()


async def test_session_without_a_local_server_is_served_by_the_leader(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        proxy.change(database_ready=False)
        async with raw_client(proxy) as client:
            assert len(await client.query("SELECT 1")) == 4
            (ok,) = await client.query("UPDATE t SET v = 'one' WHERE id = 1")
            assert parse_ok(ok, client.connection.capabilities).info.startswith(b"Rows matched: 1")
        assert proxy.listener.statistics.local_statements == 0


async def test_node_that_leads_serves_reads_and_writes_on_one_connection(servers: Pair) -> None:
    async with cluster(servers, leads=True) as proxy, raw_client(proxy) as client:
        await client.query("UPDATE t SET v = 'one' WHERE id = 1")
        assert len(await client.query("SELECT v FROM t WHERE id = 1")) == 4
        assert proxy.listener.statistics.leader_connections == 0
        # Deposed: the old connection goes, reads and writes find their way.
        proxy.local = servers.replica
        proxy.leads = False
        proxy.change(is_leader=False, term=2, leader="m")
        assert len(await client.query("SELECT v FROM t WHERE id = 1")) == 4
        assert (await client.query("UPDATE t SET v = 'one' WHERE id = 1"))[0][0] == 0
        assert proxy.listener.statistics.local_statements == 1


async def test_statement_on_its_way_to_a_lost_machine_gets_a_response_without_a_new_leader(servers) -> None:
    async with cluster(servers) as proxy, trio.open_nursery() as nursery:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            near = socket.create_connection(listener.getsockname())
            far, _ = listener.accept()
        proxy.link_to_leader(nursery, near, far)
        nursery.start_soon(proxy.link.close_when_unresponsive, 0)
        connection = await proxy.run(proxy.connect)
        await proxy.run(rows, connection, "UPDATE t SET v = 'one' WHERE id = 1")
        lose_packets(far)
        await proxy.run(_expect, connection, "UPDATE t SET v = 'two' WHERE id = 1", Errno.ERROR_DURING_COMMIT)
        connection.close()
        nursery.cancel_scope.cancel()


async def test_error_1213_for_what_was_lost_earlier_rolls_the_open_transaction_back(servers: Pair) -> None:
    """Drivers take 1213 for a rollback, and the BEGIN of their retry would commit what stayed open."""
    async with cluster(servers) as proxy:
        with await proxy.run(proxy.connect) as connection:
            await proxy.run(rows, connection, "SELECT SQL_CALC_FOUND_ROWS * FROM t LIMIT 1")
            await proxy.next_term(connection)
            await proxy.run(rows, connection, "BEGIN")
            await proxy.run(rows, connection, "INSERT INTO t (v) VALUES ('retried')")
            with pytest.raises(pymysql.err.OperationalError, match=r"1213.*FOUND_ROWS"):
                await proxy.run(rows, connection, "SELECT FOUND_ROWS()")
            await proxy.run(rows, connection, "BEGIN")
            assert await proxy.run(rows, connection, "SELECT id FROM t WHERE v = 'retried'") == []


async def test_statement_waits_for_definitions_as_long_as_nothing_fails(servers: Pair) -> None:
    servers.change("CREATE OR REPLACE PROCEDURE demo.unread() DO 1")
    limits = SessionLimits(leader_seconds=1.0)
    async with cluster(servers, limits=limits) as proxy, raw_client(proxy) as client:

        async def ask_slowly(*, term, names):
            await trio.sleep(1.5 * limits.leader_seconds)
            return await proxy.state_uses(term=term, names=names)

        proxy.programs = StoredPrograms(ask_slowly)
        await client.send(b"\x03CALL unread()")
        await client.read_response(3)
        assert client.tracker.error is None


async def test_definitions_are_asked_of_the_next_leader_if_one_does_not_respond(servers: Pair) -> None:
    servers.change("CREATE OR REPLACE PROCEDURE demo.unread() DO 1")
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        has_asked = trio.Event()

        async def ask(*, term, names):
            if term == 1:
                has_asked.set()
                await trio.sleep_forever()
            return await proxy.state_uses(term=term, names=names)

        proxy.programs = StoredPrograms(ask)
        await client.send(b"\x03CALL unread()")
        await has_asked.wait()
        proxy.change(term=2)
        await client.read_response(3)
        assert client.tracker.error is None
