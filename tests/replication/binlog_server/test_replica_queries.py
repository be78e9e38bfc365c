import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.constants import Capability
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.results import parse_text_row
from wolfscale.replication.binlog_server.session import ReplicaQueries

CAPABILITIES = int(Capability.MYSQL | Capability.PROTOCOL_41)
ASKED = [
    "SELECT UNIX_TIMESTAMP()",
    "SHOW VARIABLES LIKE 'SERVER_ID'",
    "SET @master_heartbeat_period= 30000001024",
    "SET @master_binlog_checksum= @@global.binlog_checksum",
    "SELECT @master_binlog_checksum",
    "SET @mariadb_slave_capability=4",
    "SELECT @@GLOBAL.gtid_domain_id",
    "SET @slave_connect_state='0-7-42'",
    "SET @slave_gtid_strict_mode=1",
    "SET @slave_gtid_ignore_duplicates=0",
    "SHOW VARIABLES LIKE 'rpl_semi_sync_master_enabled'",
    "SET NAMES utf8mb4",
]


def queries() -> ReplicaQueries:
    return ReplicaQueries(server_id=99, version="10.6.0-MariaDB")


def rows(statement: str) -> list[tuple[bytes | None, ...]]:
    payloads = queries().respond(statement, CAPABILITIES)
    columns = payloads[0][0]
    return [parse_text_row(payload, columns) for payload in payloads[columns + 2 : -1]]


@pytest.mark.parametrize("statement", ASKED)
def test_everything_that_a_replica_asks_gets_a_response(statement: str) -> None:
    assert queries().respond(statement, CAPABILITIES)


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("SHOW VARIABLES LIKE 'SERVER_ID'", (b"server_id", b"99")),
        ("SELECT @@GLOBAL.server_id", (b"99",)),
        ("SELECT @master_binlog_checksum", (b"CRC32",)),
        ("SELECT @@GLOBAL.gtid_domain_id", (b"0",)),
        ("select  version()", (b"10.6.0-MariaDB",)),
    ],
)
def test_response_has_the_value(statement: str, expected: tuple[bytes, ...]) -> None:
    assert rows(statement) == [expected]


def test_fact_02_semi_sync_query_gets_a_response_without_any_row() -> None:
    assert rows("SHOW VARIABLES LIKE 'rpl_semi_sync_master_enabled'") == []


def test_what_a_replica_sets_is_remembered() -> None:
    asked = queries()
    for statement in ASKED:
        asked.respond(statement, CAPABILITIES)
    assert asked.position == "0-7-42"
    assert asked.heartbeat_seconds == pytest.approx(30.000001024)


@pytest.mark.parametrize("value", ["0", "-1", "x", "1.5"])
def test_heartbeat_period_of_nothing_is_none(value: str) -> None:
    asked = queries()
    asked.respond(f"SET @master_heartbeat_period={value}", CAPABILITIES)
    assert asked.heartbeat_seconds is None


@pytest.mark.parametrize("statement", ["SELECT * FROM mysql.user", "DROP TABLE a", "", "SHOW TABLES"])
def test_statement_that_no_replica_sends_is_refused(statement: str) -> None:
    with pytest.raises(ServerError, match="runs no statements"):
        queries().respond(statement, CAPABILITIES)


@given(st.text(max_size=60))
def test_any_text_gets_a_response_or_is_refused(statement: str) -> None:
    try:
        queries().respond(statement, CAPABILITIES)
    except ServerError as error:
        assert error.errno == 1064  # noqa: PT017
