"""No call that the real server takes for a stored function counts as that of a built-in one."""

import itertools
from collections.abc import Iterator

import pymysql
import pytest
from pymysql.cursors import Cursor

from tests.support.proxy.pair import Pair
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rules import replica_safe
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.long_statements import classify, shortened
from wolfscale.proxy.rules.query_tokens import may_call_a_writer, tables_of_replica_safe_view
from wolfscale.proxy.rules.statement import Kind

MODE = LexerMode()
NO_SUCH_FUNCTION = (1305, 1630)
FUNCTIONS = replica_safe.REPLICA_SAFE_FUNCTIONS | replica_safe.SPATIAL_FUNCTIONS
NAMES = sorted(
    FUNCTIONS
    | replica_safe.PREVIOUS_STATEMENT_FUNCTIONS
    | replica_safe.WORDS_BEFORE_PARENTHESES
    | replica_safe.TYPE_NAMES
    | {
        "ANY",
        "SOME",
        "LAST_INSERT_ID",
        "GET_LOCK",
        "RELEASE_LOCK",
        "RELEASE_ALL_LOCKS",
        "IS_FREE_LOCK",
        "IS_USED_LOCK",
    }
)
SPELLINGS = ("{}({})", "{} ({})", "{}/**/({})", "`{}`({})", "demo.{}({})")
ARGUMENTS = ("", "0", "0, 0", "0, 0, 0", "0, 0, 0, 0", "(0)", "(SELECT 0)", "IF(0, 0, 0)")


@pytest.fixture(scope="module")
def cursor(servers: Pair) -> Iterator[Cursor]:
    with servers.primary.pymysql(database="demo") as connection, connection.cursor() as cursor:
        yield cursor


def calls_stored_function(cursor: Cursor, sql: str) -> bool:
    try:
        cursor.execute(sql)
    except pymysql.DatabaseError as error:
        return error.args[0] in NO_SUCH_FUNCTION
    return False


@pytest.mark.mariadb
@pytest.mark.parametrize("sql_mode", ["", "IGNORE_SPACE"])
def test_call_of_a_stored_function_under_a_listed_name_may_write(cursor: Cursor, sql_mode: str) -> None:
    cursor.execute("SET sql_mode = %s", (sql_mode,))
    called, missed = set(), []
    for name, spelling, arguments in itertools.product(NAMES, SPELLINGS, ARGUMENTS):
        if calls_stored_function(cursor, sql := f"SELECT {spelling.format(name, arguments)}"):
            called.add(spelling)
            missed += [sql] * (not may_call_a_writer(tokenize(sql, MODE).tokens))
    assert called == set(SPELLINGS)
    assert not missed


@pytest.mark.mariadb
def test_each_listed_function_is_built_in(cursor: Cursor) -> None:
    stored = {name for name in FUNCTIONS if calls_stored_function(cursor, f"SELECT {name}(0, 0)")}
    assert stored <= {"JSON_TABLE"}  # It is built in only among the tables.


@pytest.mark.parametrize("padding", [0, 300, MAX_WHOLE_BYTES])
@pytest.mark.parametrize(
    ("built_in", "stored"),
    [
        ("COUNT(a)", "COUNT (a)"),
        ("MAX(a)", "MAX/* */(a)"),
        ("SUM(a)", "SUM-- \n(a)"),
        ("POINT(1, 2)", "POINT(1, 2, 3)"),
        ("POINT(1, 2)", "POINT(1, 2, 3, 4, 5)"),
        ("POINT(a, POW(1, 2))", "POINT(POW(1, 2))"),
        ("POLYGON(a)", "POLYGON()"),
        ("UUID()", "UUID_V7()"),
    ],
)
async def test_cache_tells_a_stored_function_from_a_built_in(
    built_in: str, stored: str, padding: int
) -> None:
    classifier = Classifier()
    for call, kind in (built_in, Kind.READ), (stored, Kind.OTHER), (built_in, Kind.READ):
        sql = f"SELECT {' ' * padding}'a', {call} FROM t".encode()
        statement = await classify(classifier, sql, await shortened(sql, MODE, ""), MODE, adds_engine=False)
        assert (statement.kind, statement.may_write) == (kind, kind is Kind.OTHER), call
        assert (tables_of_replica_safe_view(sql.decode()) is None) == (kind is Kind.OTHER), call
