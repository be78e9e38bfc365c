"""Each error that the proxy itself sends is in the audit trail, with account and address and no value."""

import ast
import socket
from collections.abc import Iterator
from pathlib import Path

import pymysql
import pytest

from tests.support.proxy.logins import offered
from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from tests.support.proxy.raw_client import raw_client
from tests.support.proxy.routing_rows import ROWS
from tests.support.waiting import until
from wolfscale import proxy as package
from wolfscale.common import logs
from wolfscale.common.logs import audit
from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import NATIVE_PASSWORD, Command
from wolfscale.mysql.proxy_protocol import build_v1
from wolfscale.mysql.results import parse_error
from wolfscale.proxy.audit_trail import KILLED, LOGIN_REFUSED, REFUSED
from wolfscale.proxy.cluster.settings import ProxySettings

Lines = list[dict[str, str]]
APP = {"who": "app", "origin": "127.0.0.1"}


@pytest.fixture
def lines() -> Iterator[Lines]:
    found: Lines = []
    audit.flush()
    with logs.subscription(lambda line: found.append({"event": line.text, **line.fields}), under=logs.AUDIT):
        yield found


def test_errors_are_built_only_where_they_are_recorded_or_no_refusal() -> None:
    places = {
        f"{source.name}:{getattr(outer, 'name', '')}"
        for source in Path(package.__file__).parent.rglob("*.py")
        for outer in ast.parse(source.read_text(encoding="utf-8")).body
        for node in ast.walk(outer)
        if isinstance(node, ast.Name) and node.id == "build_error"
    }
    assert places == {
        "session.py:Session",
        "listener.py:_tell",
        "authentication.py:_explained",  # `LoginRefused` follows.
        "login.py:relay_login",  # The server or the client is lost.
        "responses.py:_with_reason",  # It replaces the words of a server's error.
        "checked_reads.py:",  # A node sends it to a proxy, which runs the read elsewhere.
    }


@pytest.mark.parametrize("is_prepared", [False, True], ids=["text", "prepared"])
@pytest.mark.mariadb
async def test_each_refusal_of_the_manual_is_logged_once(
    servers: Pair, lines: Lines, is_prepared: bool
) -> None:
    refused = [sql for sql, where, _, _ in ROWS if where == "refused"]
    assert len(refused) > 50
    async with cluster(servers) as proxy:
        proxy.change(node_account="wolfscale")
        async with raw_client(proxy) as client:
            for sql in refused:
                code = Command.STMT_PREPARE if is_prepared else Command.QUERY
                [response, *_] = await client.command(bytes((code,)) + sql.encode())
                if response[0] == 0:  # A variable may be set to the value that it has.
                    assert sql.startswith("SET ")
                    assert not lines
                    continue
                error = parse_error(response)
                [line] = lines
                statement = line.pop("statement")
                assert line == {
                    "event": REFUSED,
                    **APP,
                    "error": str(error.errno),
                    "command": f"COM_{code.name}",
                }
                assert statement.split()[0] in sql
                assert "'" not in statement
                lines.clear()
                audit.flush()


@pytest.mark.mariadb
async def test_refused_statement_is_logged_without_its_values(servers: Pair, lines: Lines) -> None:
    shapes = {
        "SHUTDOWN /* hunter2 */ -- hunter2": "SHUTDOWN",
        'INSTALL SONAME "hunter2"': "INSTALL SONAME ?",
        "SELECT 'hunter2', 0x4711, 4711; SHUTDOWN": "SELECT ?, ...; SHUTDOWN",
        "/*!50000 INSTALL SONAME 'hunter2' */": "INSTALL SONAME ?",
        "EXECUTE IMMEDIATE 'INSTALL SONAME ''hunter2'''": "EXECUTE IMMEDIATE ?",
        "CHANGE MASTER TO MASTER_PASSWORD = hunter2": "CHANGE MASTER TO MASTER_PASSWORD ...",
        "CREATE USER u IDENTIFIED BY `a;hunter2`; SHUTDOWN": "CREATE USER u IDENTIFIED ...; SHUTDOWN",
        "INSTALL SONAME 'it's hunter2's'": "INSTALL SONAME ? ...",
        "SHUTDOWN; SELECT '" + "hunter2" * 200_000 + "'": "SHUTDOWN; SELECT ...",
    }
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        for sql in shapes:
            await client.query(sql)
    assert [line["statement"] for line in lines] == list(shapes.values())
    assert "hunter2" not in str(lines)


@pytest.mark.mariadb
async def test_refusal_between_relayed_statements_is_logged_each_time_and_nothing_else_is(
    servers: Pair, lines: Lines
) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        for _ in range(3):
            for sql in (
                *["SELECT v FROM t WHERE id = 1"] * 5,
                "SET sql_log_bin = 0",
                "SELECT * FROM missing",
            ):
                await client.query(sql)
        assert proxy.listener.statistics.relayed_statements
    assert [line["statement"] for line in lines] == ["SET sql_log_bin = ?"] * 3


@pytest.mark.mariadb
async def test_refused_commands_are_logged_by_name(servers: Pair, lines: Lines) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        for payload in (bytes((Command.SHUTDOWN, 0)), bytes((Command.REFRESH, 0x80)), b"\x63hunter2"):
            await client.send(payload)
            await client.packets.read()
    assert [(line["event"], line["command"], line["statement"]) for line in lines] == [
        (REFUSED, "COM_SHUTDOWN", "SHUTDOWN"),
        (REFUSED, "COM_REFRESH", "RESET MASTER"),
        (REFUSED, "0x63", ""),
    ]


@pytest.mark.filterwarnings("ignore::ResourceWarning")
@pytest.mark.parametrize(
    ("user", "settings", "who", "error"),
    [
        ("app", {}, "app", 1045),
        ("wolfscale", {}, "wolfscale", 1045),
        ("app", {"require_tls": True}, "app", 3159),
        ("app", {"proxy_protocol_networks": ()}, "", 1130),
    ],
    ids=["wrong password", "node's account", "without TLS", "header from a stranger"],
)
@pytest.mark.mariadb
async def test_refused_login_is_logged_with_the_address_of_a_trusted_header(
    servers: Pair, lines: Lines, user: str, settings: dict, who: str, error: int
) -> None:
    async with cluster(servers, tls=offered()) as proxy:
        proxy.change(node_account="wolfscale")
        proxy.listener.configure(ProxySettings(**{"proxy_protocol_networks": ("127.0.0.1",)} | settings))
        with pytest.raises(pymysql.MySQLError):
            await proxy.run(_through_balancer, proxy.address, user, "hunter2")
        await until(lambda: lines, "the line")
    origin = "10.1.2.3" if who else "127.0.0.1"
    assert lines == [{"event": LOGIN_REFUSED, "who": who, "origin": origin, "error": str(error)}]


def _through_balancer(address: tuple[str, int], user: str, password: str) -> None:
    with socket.create_connection(address) as link:
        link.sendall(build_v1(("10.1.2.3", 4000)))
        client = pymysql.connect(defer_connect=True, user=user, password=password, ssl_disabled=True)
        client.connect(link)
        with client:
            rows(client, "SHUTDOWN")


@pytest.mark.mariadb
async def test_refused_statement_is_logged_with_the_address_of_a_trusted_header(
    servers: Pair, lines: Lines
) -> None:
    async with cluster(servers) as proxy:
        proxy.listener.configure(ProxySettings(proxy_protocol_networks=("127.0.0.1",)))
        with pytest.raises(pymysql.MySQLError, match="SHUTDOWN would"):
            await proxy.run(_through_balancer, proxy.address, "app", PASSWORD)
    assert [(line["who"], line["origin"]) for line in lines] == [("app", "10.1.2.3")]


@pytest.mark.parametrize("user", ["repl", "wolfscale"], ids=["by the server", "by the proxy"])
@pytest.mark.mariadb
async def test_refused_change_of_user_is_logged_with_both_names(
    servers: Pair, lines: Lines, user: str
) -> None:
    async with cluster(servers) as proxy:
        proxy.change(node_account="wolfscale")
        async with raw_client(proxy) as client:
            await client.send(ChangeUser(user=user.encode(), plugin=NATIVE_PASSWORD.encode()).build())
            while (await client.packets.read())[:1] != b"\xff":
                await client.packets.write(b"")
            await until(lambda: lines, "the line")
    assert lines == [{"event": LOGIN_REFUSED, **APP, "who": user, "error": "1045", "before": "app"}]


@pytest.mark.mariadb
async def test_kill_is_logged_for_the_client_that_has_sent_it(servers: Pair, lines: Lines) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client, raw_client(proxy) as victim:
        target = str(victim.connection.connection_id)
        await client.query(f"KILL {target}")
    assert lines == [{"event": KILLED, **APP, "kind": "CONNECTION", "target": target}]
