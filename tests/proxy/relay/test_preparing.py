"""Statements that are prepared, executed once and closed, as some drivers do with each query."""

import random
import struct

import pytest

from tests.support.proxy.fast_path_session import WRITE, Following, following
from tests.support.proxy.pair import PASSWORD, Pair, cluster
from tests.support.proxy.raw_client import OLD_CLIENT, RawClient, execution
from wolfscale.mysql.client import DEFAULT_CAPABILITIES, Connection
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import build_error
from wolfscale.proxy.relay.response_path import Verdict

_TEXTS = (
    "SELECT v FROM t WHERE id = ?",
    "SELECT v, id FROM t WHERE v <> ? ORDER BY id",
    "SELECT ?",
    "SELECT v FROM t WHERE id = ? FOR UPDATE",
    "SELECT nosuch FROM t WHERE id = ?",
    "SELECT v FROM none WHERE id = ?",
    "SELECT v FORM t",
    "UPDATE t SET v = v WHERE id = ?",
    "INSERT INTO made (v) VALUES (?)",
    "SELECT COUNT(*) FROM made WHERE v = ?",
    "BEGIN",
    "COMMIT",
    "SET @a = ?",
    "SET NAMES utf8mb4",
)


async def _session(
    address: tuple[str, int], capabilities: int, choices: list[tuple[str, str]]
) -> list[object]:
    """The response, without the servers' numbers of statements."""
    host, port = address
    async with await Connection.connect(
        user="app", password=PASSWORD, host=host, port=port, database="demo", capabilities=capabilities
    ) as connection:
        client, responses, open_ids = RawClient(connection), list[object](), list[int]()
        for way, sql in choices:
            if way == "text":
                responses.append(await client.query(sql.replace("?", "1")))
                continue
            first, *others = await client.command(bytes((Command.STMT_PREPARE,)) + sql.encode())
            responses.append((first[:1] + first[5:], others))
            if first[0] == 0xFF:
                continue
            number = int.from_bytes(first[1:5], "little")
            values = (b"1",) if "?" in sql else ()
            for _ in range(2 if way == "twice" else 1):
                responses.append(await client.command(execution(number, values)))
            open_ids.append(number)
            if way != "kept":
                await client.send(struct.pack("<BI", Command.STMT_CLOSE, open_ids.pop()))
        for number in open_ids:
            responses.append(await client.command(execution(number, (b"1",))))
        return responses


@pytest.mark.mariadb
@pytest.mark.parametrize("capabilities", [OLD_CLIENT, OLD_CLIENT | Capability.DEPRECATE_EOF])
@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_statements_of_one_use_get_the_responses_of_a_server(
    servers: Pair, leads: bool, capabilities: int
) -> None:
    assert servers.primary.port is not None
    draw = random.Random(5 + leads)
    async with cluster(servers, leads=leads) as proxy:
        for _ in range(40):
            ways = draw.choices(("once", "once", "twice", "kept", "text"), k=12)
            choices = list(zip(ways, draw.choices(_TEXTS, k=12), strict=True))
            found = []
            for address in (("127.0.0.1", servers.primary.port), proxy.address):
                # Not in this thread: the proxy has to end the session before, which may have the table.
                await proxy.run(servers.primary.execute, "CREATE OR REPLACE TABLE demo.made (v VARCHAR(9))")
                await proxy.run(servers.catch_up)
                found.append(await _session(address, capabilities, choices))
            assert found[1] == found[0], choices
        await proxy.run(servers.primary.execute, "DROP TABLE demo.made")


_SQL = b"SELECT v FROM t WHERE id = ?"
_RESPONSE = b"".join(
    packet(payload, number)
    for number, payload in enumerate(
        (
            b"\0\x63\0\0\0\1\0\1\0\0\0\0",
            b"\3def parameter",
            b"\xfe\0\0\2\0",
            b"\3def column",
            b"\xfe\0\0\2\0",
        ),
        start=1,
    )
)
"""Statement 99, with a parameter and a column."""


def _preparing(sql: bytes = _SQL) -> Following:
    session = following(int(DEFAULT_CAPABILITIES))
    session.classifier.classify(sql, session.context.settings.mode, prepared=True)
    session.know(sql)
    assert session.fast_path.request(packet(b"\x16" + sql, 0)) is Verdict.SEND
    return session


@pytest.mark.parametrize("cut", range(0, len(_RESPONSE), 3))
def test_response_has_the_clients_number_however_it_comes(cut: int) -> None:
    session = _preparing()
    path, deprecates_eof = session.fast_path, session.reader.tracker._deprecates_eof
    response = _RESPONSE.replace(packet(b"\xfe\0\0\2\0", 3), b"").replace(packet(b"\xfe\0\0\2\0", 5), b"")
    response = response if deprecates_eof else _RESPONSE
    if cut and cut < len(response):
        assert path.response(response[:cut]) is Verdict.SEND
        assert path.data == b""
        assert path.response(response[cut:]) is Verdict.DONE
    else:
        assert path.response(response) is Verdict.DONE
    assert path.data == response[:5] + b"\1\0\0\0" + response[9:]
    assert session.reader.statement_ids == {1: 99}


def test_statement_that_the_replica_cannot_prepare_is_left_to_the_leader() -> None:
    session = _preparing()
    assert session.fast_path.response(packet(build_error(1146, "42S02", "no"), 1)) is Verdict.RETRY


@pytest.mark.parametrize("sql", [_SQL, WRITE])
def test_server_that_is_lost_while_it_prepares_has_done_nothing(sql: bytes) -> None:
    assert _preparing(sql).fast_path.lost() is Verdict.RETRY
