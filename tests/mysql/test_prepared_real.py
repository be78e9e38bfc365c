"""Bound values against a real MariaDB: what goes in comes out."""

from collections.abc import Iterator
from decimal import Decimal

import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.mariadb import ScratchMariaDB
from tests.support.prepared import execute
from wolfscale.mysql.binary import Parameter
from wolfscale.mysql.client import DEFAULT_CAPABILITIES
from wolfscale.mysql.constants import Capability
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.prepared_client import MAX_KEPT, Bound, KeptStatements, ParameterCountError, ResultLimits

pytestmark = pytest.mark.mariadb

PARAMETERS = st.one_of(
    st.none(),
    st.integers(-(1 << 63), (1 << 64) - 1),
    st.floats(allow_nan=False, allow_infinity=False),
    st.text(max_size=300),
    st.binary(max_size=300),
    st.decimals(-(10**30), 10**30, places=6),
)


@pytest.fixture(scope="module")
def server() -> Iterator[ScratchMariaDB]:
    with ScratchMariaDB(
        arguments=["--log-bin=bin", "--server-id=7", "--session-track-system-variables=last_gtid"]
    ) as server:
        server.execute("CREATE DATABASE app", "CREATE TABLE app.t (id INT PRIMARY KEY, v TEXT)")
        yield server


def expected(value: Parameter) -> object:
    if isinstance(value, str):
        return value.encode()
    return f"{value:f}".encode() if isinstance(value, Decimal) else value


@pytest.mark.parametrize("sql_mode", ["''", "'NO_BACKSLASH_ESCAPES,ANSI_QUOTES'"])
@settings(deadline=None, max_examples=40)
@given(values=st.lists(PARAMETERS, min_size=1, max_size=20))
def test_bound_values_come_back_unchanged_under_any_sql_mode(
    server: ScratchMariaDB, sql_mode: str, values: list[Parameter]
) -> None:
    async def run() -> None:
        async with await server.connect() as connection:
            await connection.query(f"SET NAMES utf8mb4, sql_mode={sql_mode}")
            for _ in range(2):
                result = await execute(connection, "SELECT " + ", ".join("?" * len(values)), values)
                assert result.rows == [tuple(expected(value) for value in values)]

    trio.run(run)


@pytest.mark.parametrize("deprecate_eof", [True, False])
async def test_execute_tells_counts_gtid_and_errors_and_goes_on(
    server: ScratchMariaDB, deprecate_eof: bool
) -> None:
    capabilities = int(DEFAULT_CAPABILITIES) & ~(0 if deprecate_eof else int(Capability.DEPRECATE_EOF))
    async with await server.connect(database="app", capabilities=capabilities) as connection:
        await connection.query("DELETE FROM t")
        written = await execute(connection, "INSERT INTO t VALUES (?, ?), (2, 'b')", [1, "a'\\"])
        assert written.affected_rows == 2
        assert (written.gtid or "").startswith("0-7-")
        with pytest.raises(ServerError, match="Duplicate"):
            await execute(connection, "INSERT INTO t VALUES (?, '')", [1])
        with pytest.raises(ServerError, match="doesn't exist"):
            await execute(connection, "SELECT * FROM nope WHERE a = ?", [1])
        with pytest.raises(ParameterCountError) as count:
            await execute(connection, "SELECT ?, ?", [1])
        assert (count.value.expected, count.value.given) == (2, 1)
        updated = await execute(connection, "UPDATE t SET v = ?", ["a'\\"])
        assert updated.info.startswith("Rows matched: 2  Changed: 1")
        result = await execute(connection, "SELECT id, v FROM t WHERE id >= ? ORDER BY id", [1])
        assert [column.name for column in result.columns] == [b"id", b"v"]
        assert result.rows == [(1, b"a'\\"), (2, b"a'\\")]


async def test_execute_takes_one_statement_only(server: ScratchMariaDB) -> None:
    async with await server.connect() as connection:
        with pytest.raises(ServerError, match="syntax"):
            await execute(connection, "SELECT 1; SELECT 2")


@pytest.mark.parametrize("limits", [ResultLimits(rows=3), ResultLimits(bytes=20), ResultLimits(values=3)])
async def test_execute_stops_at_its_limits_and_gives_the_connection_up(
    server: ScratchMariaDB, limits: ResultLimits
) -> None:
    async with await server.connect() as connection:
        sql = (
            "WITH RECURSIVE n AS (SELECT 1 AS a UNION ALL SELECT a + 1 FROM n WHERE a < 900) SELECT a FROM n"
        )
        result = await KeptStatements(connection).execute(Bound(sql), limits)
        assert result.truncated
        assert result.rows == [(1,), (2,), (3,)]
        with pytest.raises(ConnectionLost):
            await connection.ping()


async def test_statements_stay_prepared_up_to_a_limit(server: ScratchMariaDB) -> None:
    async with await server.connect() as connection:
        statements = KeptStatements(connection)
        many = [Bound(f"SELECT {number} + ?", [1]) for number in range(3 * MAX_KEPT)]
        outcomes = await statements.execute_each(many * 100)
        assert [each.rows for each in outcomes] == [[(number + 1,)] for number in range(len(many))] * 100
        await statements.execute(many[-1])
        counts = dict((await connection.query("SHOW SESSION STATUS LIKE 'Com_stmt_%'")).rows)
        assert (counts["Com_stmt_prepare"], counts["Com_stmt_close"]) == (f"{len(many)}", f"{2 * MAX_KEPT}")


@pytest.mark.parametrize("wrong", ["SELECT nope", "SELECT (SELECT 1 UNION SELECT 2)"])
async def test_outcomes_end_with_the_first_error(server: ScratchMariaDB, wrong: str) -> None:
    async with await server.connect() as connection:
        sent = [Bound("SELECT 1"), Bound(wrong), Bound("SELECT 2")]
        first, error = await KeptStatements(connection).execute_each(sent)
        assert first.rows == [(1,)]
        assert isinstance(error, ServerError)
