"""The proxy knows whether a session holds a named lock, whatever took it. The server itself is the oracle."""

from collections.abc import Iterator

import pytest

from tests.support.proxy.pair import Pair, cluster
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, RawClient, raw_client
from tests.support.seeds import chance_from
from wolfscale.mysql.constants import Command
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.state.tracking import ASK_USER_LOCKS

pytestmark = pytest.mark.mariadb

CLIENTS = pytest.mark.parametrize("capabilities", [MODERN_CLIENT, OLD_CLIENT], ids=["OK", "EOF"])
HELD = (
    "SELECT COUNT(*) FROM information_schema.METADATA_LOCK_INFO "
    "WHERE LOCK_TYPE = 'User lock' AND TABLE_SCHEMA <> 'taken'"
)
LONE = (
    "SELECT GET_LOCK('a', 0)",
    "select get_lock('A', 0.0) AS `got`",
    "SELECT GET_LOCK('taken', 0)",
    "SELECT GET_LOCK('', 0)",
    "SELECT IS_FREE_LOCK('a')",
    "SELECT RELEASE_LOCK('taken')",
    *("SELECT RELEASE_LOCK('a')", "SELECT RELEASE_LOCK('A');", "SELECT RELEASE_LOCK('b')") * 2,
)
SEEN = (
    "SELECT GET_LOCK('b', 0) - 1",
    "SELECT GET_LOCK('b', 0) FROM t",
    "SELECT RELEASE_LOCK(IF(takes(), 'a', 'a'))",
    "SELECT takes()",
    *("SELECT RELEASE_ALL_LOCKS()",) * 3,
)
UNSEEN = (
    "INSERT INTO taking VALUES (1)",
    "INSERT INTO releasing VALUES (1)",
    "SELECT * FROM taking_view",
    "SELECT GET_LOCK('b', 0), (SELECT id FROM t)",
)


@pytest.fixture(autouse=True)
def _programs(servers: Pair) -> Iterator[None]:
    servers.change(
        "USE demo",
        "CREATE OR REPLACE FUNCTION takes() RETURNS INT RETURN GET_LOCK('b', 0)",
        "CREATE OR REPLACE VIEW taking_view AS SELECT takes()",
        "CREATE OR REPLACE TABLE taking (n INT)",
        "CREATE OR REPLACE TABLE releasing (n INT)",
        "CREATE TRIGGER took AFTER INSERT ON taking FOR EACH ROW DO GET_LOCK('a', 0)",
        "CREATE TRIGGER released AFTER INSERT ON releasing FOR EACH ROW DO RELEASE_LOCK('a')",
    )
    yield
    servers.change("DROP VIEW demo.taking_view", "DROP FUNCTION demo.takes")


async def is_known_to_hold(client: RawClient) -> bool:
    return b"holds a named lock" in b"".join(await client.query("WOLFSCALE EXPLAIN SELECT v FROM t"))


@CLIENTS
async def test_proxy_agrees_with_the_server_after_each_call(servers: Pair, capabilities: int) -> None:
    chance, history = chance_from(capabilities), []
    async with (
        cluster(servers) as proxy,
        await servers.primary.connect() as other,
        raw_client(proxy, capabilities) as client,
    ):
        await other.query("DO GET_LOCK('taken', 0)")
        for _ in range(300):
            [kind] = chance.choices([LONE, SEEN, UNSEEN], [8, 1, 1])
            history.append(sql := chance.choice(kind))
            if kind is LONE and chance.random() < 0.2:
                await client.execute(await client.prepare(sql))
            else:
                await client.query(sql)
            if kind is not UNSEEN:
                assert await is_known_to_hold(client) == (await other.value(HELD) != "0"), history[-9:]


@CLIENTS
@pytest.mark.parametrize("prepared", [False, True])
async def test_lone_calls_need_no_query_of_the_proxy(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, capabilities: int, prepared: bool
) -> None:
    asked, ask = list[bytes](), BackendConnection.ask

    async def noted(connection: BackendConnection, query: bytes) -> object:
        asked.append(query)
        return await ask(connection, query)

    monkeypatch.setattr(BackendConnection, "ask", noted)
    async with cluster(servers) as proxy, raw_client(proxy, capabilities) as client:
        texts = "SELECT GET_LOCK({}, 5)", "SELECT RELEASE_LOCK({})"
        ids = [await client.prepare(text.format("?")) for text in texts]

        async def take_and_release() -> None:
            for text, number in zip(texts, ids, strict=True):
                await (client.execute(number, [b"job"]) if prepared else client.query(text.format("'job'")))

        for _ in range(20):
            await take_and_release()
        assert asked == [ASK_USER_LOCKS]


async def test_reset_forgets_the_count(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        for sql in ("SELECT RELEASE_LOCK('a')", "SELECT GET_LOCK('a', 0)"):
            await client.query(sql)
        await client.command(bytes((Command.RESET_CONNECTION,)))
        await client.query("SELECT GET_LOCK('a', 0)")
        assert await is_known_to_hold(client)
        await client.query("SELECT RELEASE_LOCK('a')")
        assert not await is_known_to_hold(client)
