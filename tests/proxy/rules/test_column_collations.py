"""The character set of a session, however a client asks for it: each server that serves it has the same."""

from typing import Any

import pytest
import trio

from tests.support.proxy.pair import PASSWORD, Pair, cluster
from tests.support.proxy.raw_client import OLD_CLIENT, RawClient
from wolfscale.mysql.auth import scramble, sha1_of_password
from wolfscale.mysql.client import Connection
from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import NATIVE_PASSWORD, Capability, Command
from wolfscale.mysql.handshake import (
    HandshakeResponse,
    build_handshake_response,
    parse_auth_switch,
    parse_greeting,
)
from wolfscale.mysql.transport import PacketStream

pytestmark = pytest.mark.mariadb

SHA1 = sha1_of_password(PASSWORD)
AT_LOGIN = {
    "utf8mb4_general_ci": 45,
    "utf8mb4_unicode_ci": 224,
    "latin1_swedish_ci": 8,
    "utf8mb3_general_ci": 33,
    "binary": 63,
}
BY_COMMAND = {"latin1_swedish_ci": 8, "utf8mb4_uca1400_ai_ci": 2304, "utf8mb4_uca1400_nopad_as_ci": 2310}
BY_STATEMENT = (
    "SET NAMES utf8mb4",
    "SET NAMES utf8mb4 COLLATE utf8mb4_bin",
    "SET NAMES latin1",
    "SET CHARACTER SET utf8mb3",
    "SET character_set_results = utf8mb4",
    "SET character_set_results = NULL",
    "SET character_set_results = utf16",
    "SET collation_connection = utf8mb4_unicode_ci",
    "SET NAMES DEFAULT",
)
COLUMNS = (
    "i INT, c CHAR(3), v VARCHAR(20), l VARCHAR(20) CHARACTER SET latin1, b VARBINARY(9), x TEXT, y BLOB, "
    "e ENUM('a','ß'), s SET('b','é'), d DATETIME(3), n DECIMAL(9,2), f DOUBLE, t TIME, j JSON, u UUID, "
    "a INET6, w BIT(9), g POINT"
)
POLLS = (
    "SELECT * FROM c",
    "SELECT 'ä', CONCAT(i, v), @@character_set_results, @@collation_connection FROM c",
)


async def log_in(host: str, port: int, collation: int) -> tuple[RawClient, bytes]:
    """A client that asks for a collation in its login, and the challenge that it has got."""
    packets = PacketStream(await trio.open_tcp_stream(host, port))
    greeting = parse_greeting(await packets.read())
    wanted = (OLD_CLIENT | Capability.CONNECT_WITH_DB) & (greeting.capabilities | Capability.MYSQL)
    response = HandshakeResponse(
        capabilities=int(wanted),
        user=b"app",
        auth_response=scramble(SHA1, greeting.salt),
        database=b"collations",
        collation=collation,
    )
    await packets.write(build_handshake_response(response))
    assert (await packets.read())[:1] == b"\0"
    connection = Connection(packets, capabilities=int(wanted), greeting=greeting)
    return RawClient(connection), greeting.salt


async def change_user(client: RawClient, salt: bytes, collation: int) -> None:
    command = ChangeUser(
        user=b"app",
        auth_response=scramble(SHA1, salt),
        database=b"collations",
        collation=collation,
        plugin=NATIVE_PASSWORD.encode(),
    )
    await client.send(command.build())
    response = await client.packets.read()
    if response[:1] == b"\xfe":
        await client.packets.write(scramble(SHA1, parse_auth_switch(response).salt))
        response = await client.packets.read()
    assert response[:1] == b"\0"


async def session(host: str, port: int, name: str) -> dict[str, Any]:
    """All packets that tell of character sets, by what was done before them."""
    client, salt = await log_in(host, port, AT_LOGIN[name])
    seen = {}

    async def look(after: str) -> None:
        for sql in POLLS:
            seen[f"{after}: {sql}"] = await client.query(sql)
        # In a transaction it is the leader's server that responds.
        await client.query("BEGIN")
        for sql in POLLS:
            seen[f"{after}, in a transaction: {sql}"] = await client.query(sql)
        await client.query("COMMIT")

    await look("login")
    for sql in BY_STATEMENT:
        await client.query(sql)
        await look(sql)
    await client.command(bytes((Command.RESET_CONNECTION,)))
    await look("reset")
    await client.query("CREATE OR REPLACE TABLE copy LIKE c")
    await look("CREATE TABLE LIKE")
    for collation, number in BY_COMMAND.items():
        await change_user(client, salt, number)
        await look(f"change of user with {collation}")
    await client.packets.aclose()
    return seen


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_columns_have_the_collation_that_the_client_asked_for(servers: Pair, leads: bool) -> None:
    servers.primary.execute(
        "CREATE OR REPLACE DATABASE collations",
        f"CREATE TABLE collations.c ({COLUMNS}) CHARACTER SET utf8mb4",
        "INSERT INTO collations.c (i, c, v, l, x, e, s) VALUES (1, 'ä', 'ö', 'ü', 'ü', 'ß', 'é')",
    )
    servers.catch_up()
    assert servers.primary.port is not None
    async with cluster(servers, leads=leads) as proxy:
        for name in AT_LOGIN:
            direct = await session("127.0.0.1", servers.primary.port, name)
            proxied = await session(*proxy.address, name)
            different = {
                what: (direct[what], proxied[what]) for what in direct if direct[what] != proxied[what]
            }
            assert not different, name
    servers.primary.execute("DROP DATABASE collations")
    servers.catch_up()
