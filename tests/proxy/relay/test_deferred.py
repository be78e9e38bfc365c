"""BEGIN and SET autocommit go to the leader with what follows them; nobody may see a difference."""

import functools
import random
import select

import pytest
from msgspec.structs import replace

from tests.support.proxy.fast_path_session import WRITE, Following, following
from tests.support.proxy.pair import PASSWORD, Pair, cluster
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, RawClient
from wolfscale.mysql.client import DEFAULT_CAPABILITIES, Connection
from wolfscale.mysql.constants import Command, Status
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import OK_HEADER, Ok, build_error, build_ok, parse_ok
from wolfscale.proxy.backend.tracked_variables import TRACKED_VARIABLES
from wolfscale.proxy.relay.response_path import Verdict

_TEXTS = (
    "BEGIN",
    "begin work",
    "START TRANSACTION",
    "START TRANSACTION WITH CONSISTENT SNAPSHOT",
    "SET autocommit = 0",
    "SET autocommit=1",
    "set @@session.autocommit = OFF",
    "SET SESSION autocommit = ON",
    "SET autocommit = 1, sql_mode = ''",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
    "COMMIT",
    "COMMIT AND CHAIN",
    "SET completion_type = 'CHAIN'",
    "SET completion_type = DEFAULT",
    "ROLLBACK",
    "SAVEPOINT s",
    "ROLLBACK TO s",
    "INSERT INTO w (v) VALUES ('a')",
    "INSERT INTO w (id, v) VALUES (1, 'b')",
    "INSERT IGNORE INTO w (id, v) VALUES (1, 'b')",
    "UPDATE w SET v = CONCAT(v, 'x') WHERE id = 1",
    "DELETE FROM w WHERE id > 2",
    "SELECT COUNT(*) FROM w",
    "SELECT v FROM w WHERE id = 1",
    "SELECT v FROM w WHERE id = 1 FOR UPDATE",
    "SELECT @@autocommit, @@in_transaction, @@tx_isolation",
    "SELECT ROW_COUNT()",
    "SELECT LAST_INSERT_ID()",
    "SELECT nosuch FROM w",
    "SET @a = 1",
    "SET NAMES utf8mb4",
    "set names 'utf8mb4'",
    "SET NAMES latin1",
    "SET NAMES nosuch",
    "SET SESSION sql_mode = 'PIPES_AS_CONCAT'",
    "/* app */ SET SESSION sql_mode = ''",
    "SELECT 'a' || 'b', @@wait_timeout",
    "SET wait_timeout = 1000",
    "LOCK TABLES w WRITE",
    "UNLOCK TABLES",
    "TRUNCATE w",
    "USE wait",
)
_PREPARED = ("BEGIN", "COMMIT", "INSERT INTO w (v) VALUES ('p')", "SELECT COUNT(*) FROM w")
_ROUNDS, _LENGTH = 12, 60


async def _session(connection: Connection, choices: list[int]) -> list[tuple[str, list[bytes]]]:
    client = RawClient(connection)
    await client.query("CREATE OR REPLACE TABLE w (id INT PRIMARY KEY AUTO_INCREMENT, v VARCHAR(99))")
    prepared = [(sql, await client.prepare(sql)) for sql in _PREPARED]
    responses = [("SELECT 1", await client.query("SELECT 1"))]
    for choice in choices:
        if choice < len(_TEXTS):
            responses.append((_TEXTS[choice], await client.query(_TEXTS[choice])))
        else:
            sql, statement = prepared[choice - len(_TEXTS)]
            responses.append((f"prepared {sql}", await client.execute(statement)))
    await client.command(bytes((Command.PING,)))
    return responses


@pytest.mark.mariadb
@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_transactions_look_as_on_a_server(servers: Pair, leads: bool) -> None:
    servers.primary.execute("CREATE OR REPLACE DATABASE wait")
    servers.catch_up()
    assert servers.primary.port is not None
    draw = random.Random(7 + leads)

    async def session(address: tuple[str, int], choices: list[int]) -> list[tuple[str, list[bytes]]]:
        host, port = address
        async with await Connection.connect(
            user="app", password=PASSWORD, host=host, port=port, database="wait", capabilities=OLD_CLIENT
        ) as connection:
            return await _session(connection, choices)

    async with cluster(servers, leads=leads) as proxy:
        for _ in range(_ROUNDS):
            choices = draw.choices(range(len(_TEXTS) + len(_PREPARED)), k=_LENGTH)
            direct = await session(("127.0.0.1", servers.primary.port), choices)
            proxied = await session(proxy.address, choices)
            same = [one == other for one, other in zip(proxied, direct, strict=True)]
            first = ([*same, False]).index(False)
            before = "; ".join(sql for sql, _ in direct[:first])
            assert all(same), f"{before}: {proxied[first]} != {direct[first]}"
    servers.primary.execute("DROP DATABASE wait")


_FIRST_TEXTS = (
    "use `demo`;",
    "USE demo",
    "USE mysql",
    "USE `none`",
    "SELECT DATABASE()",
    "SET NAMES utf8mb4",
    "SET NAMES 'UTF8MB4'",
    "SET NAMES utf8mb4 COLLATE utf8mb4_bin",
    "SET NAMES latin1",
    "SET session_track_system_variables = 'time_zone'",
    "SET time_zone = '+01:00'",
    "SET time_zone = 'nowhere'",
    "SET SESSION sql_mode = 'STRICT_ALL_TABLES,PIPES_AS_CONCAT'",
    "set sql_mode=''",
    "SET sql_mode = 'ANSI'",
    "SET sql_mode = 'NO_BACKSLASH_ESCAPES'",
    "SET sql_mode = DEFAULT",
    "SET wait_timeout = 1000, group_concat_max_len = 4",
    "SET wait_timeout = 0",
    "SET CHARACTER SET utf8mb4",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SET SESSION TRANSACTION READ ONLY",
    "SET autocommit = 1",
    "SELECT @@character_set_client, @@character_set_results, @@collation_connection, 'ä' = 'a'",
    "SELECT @@sql_mode, @@tx_isolation, @@wait_timeout, @@time_zone, 'a' || 'b' || \"c\"",
    "SELECT GROUP_CONCAT(v ORDER BY id) FROM t",
    "SELECT v FROM t WHERE id = 1",
    "SELECT ROW_COUNT()",
    "SELECT nosuch FROM t",
    "SHOW WARNINGS",
)


@pytest.mark.mariadb
@pytest.mark.parametrize("capabilities", [OLD_CLIENT, MODERN_CLIENT], ids=["old", "modern"])
@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_session_that_only_reads_begins_as_on_a_server(
    servers: Pair, leads: bool, capabilities: int
) -> None:
    assert servers.primary.port is not None
    draw = random.Random(11 + leads)

    def read(packets: list[bytes]) -> object:
        """Without the order of the variables that they tell, and those that are told to proxies only."""
        packet, *others = packets
        if others or packet[0] != OK_HEADER:
            return packets
        ok, tracked = parse_ok(packet, capabilities), set(TRACKED_VARIABLES.encode().split(b","))
        tracked -= {b"character_set_client"}  # also told to a client that does not want it
        variables = {name: value for name, value in ok.session_changes.variables.items() if name in tracked}
        return replace(ok, session_data=b"", status=ok.status & ~Status.SESSION_STATE_CHANGED), variables

    async def session(address: tuple[str, int], texts: list[str]) -> list[object]:
        host, port = address
        async with await Connection.connect(
            user="app", password=PASSWORD, host=host, port=port, database="demo", capabilities=capabilities
        ) as connection:
            client = RawClient(connection)
            return [read(await client.query(text)) for text in texts]

    async with cluster(servers, leads=leads) as proxy:
        for _ in range(150):
            texts = ["SET NAMES utf8mb4", *draw.choices(_FIRST_TEXTS, k=8)]
            direct = await session(("127.0.0.1", servers.primary.port), texts)
            assert await session(proxy.address, texts) == direct, texts


@pytest.mark.mariadb
async def test_transaction_begins_on_another_connection_if_the_first_has_ended(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, autocommit=True))
        cursor = connection.cursor()
        await proxy.run(cursor.execute, "INSERT INTO t (v) VALUES ('kept')")
        for begin in ("BEGIN", "SET autocommit=0"):
            await proxy.run(cursor.execute, begin)
            [(session,)] = servers.primary.execute(
                "SELECT id FROM information_schema.processlist WHERE user = 'app' AND command = 'Sleep'"
            )
            servers.primary.execute(f"KILL CONNECTION {session}")
            await proxy.leader_streams[-1].socket.wait(select.EPOLLIN)  # the leader's node has passed that on
            await proxy.run(cursor.execute, "INSERT INTO t (v) VALUES ('undone')")
            await proxy.run(cursor.execute, "ROLLBACK")
        await proxy.run(connection.close)
    assert servers.primary.execute("SELECT COUNT(*) FROM demo.t WHERE v = 'undone'") == ((0,),)
    servers.primary.execute("DELETE FROM demo.t WHERE v = 'kept'")


_CAPABILITIES = int(DEFAULT_CAPABILITIES)
_BEGUN = packet(build_ok(Ok(status=int(Status.AUTOCOMMIT | Status.IN_TRANS)), _CAPABILITIES), 1)


def _begun() -> Following:
    """A session that has been told OK for a BEGIN, and has sent a write."""
    session = following(_CAPABILITIES)
    session.know(b"BEGIN", WRITE)
    assert session.query(b"BEGIN") is Verdict.DONE
    assert session.fast_path.data == _BEGUN
    assert session.query(WRITE) is Verdict.SEND
    assert session.fast_path.data == packet(b"\x03BEGIN", 0) + packet(b"\x03" + WRITE, 0)
    return session


@pytest.mark.parametrize("cut", range(len(_BEGUN) + 3))
def test_response_to_what_was_postponed_does_not_reach_the_client(cut: int) -> None:
    session = _begun()
    both, received = _BEGUN + _BEGUN, b""
    if cut:
        assert session.fast_path.response(both[:cut]) is Verdict.SEND
        received += session.fast_path.data
    assert session.fast_path.response(both[cut:]) is Verdict.DONE
    assert received + session.fast_path.data == _BEGUN


@pytest.mark.parametrize(
    ("errno", "verdict"), [(1927, Verdict.RETRY), (1053, Verdict.RETRY), (1317, Verdict.BROKEN)]
)
def test_what_follows_a_failed_begin_may_have_run_outside_a_transaction(errno: int, verdict: Verdict) -> None:
    """Only a server that closes the connection has certainly not run it."""
    session = _begun()
    assert session.fast_path.response(packet(build_error(errno, "HY000", "no"), 1)) is verdict
    assert session.writer.closed


def test_client_that_sets_autocommit_back_and_forth_has_its_server_told_once() -> None:
    session = following(_CAPABILITIES)
    session.know(WRITE, b"ROLLBACK")
    for sql in (b"SET autocommit = 0", b"ROLLBACK", b"SET autocommit = 1", b"ROLLBACK") * 30:
        assert session.query(sql) is Verdict.DONE
    assert session.query(WRITE) is Verdict.SEND
    sent = (b"SET autocommit=1", b"ROLLBACK", WRITE + session.fast_path.connection.tag)
    assert session.fast_path.data == b"".join(packet(b"\x03" + text, 0) for text in sent)
