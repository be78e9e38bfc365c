"""A read is classified alike however its values are spelled, and no spelling hides a write or a table."""

import itertools
import random
import re
from collections.abc import Iterator

import pymysql
import pytest
from pymysql.cursors import Cursor

from tests.proxy.rules.carefulness import assert_as_careful
from tests.support.proxy.pair import Pair
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.replica_safe import REPLICA_SAFE_FUNCTIONS, SPATIAL_FUNCTIONS
from wolfscale.proxy.rules.statement import Kind, Statement

MODE = LexerMode()
NO_SUCH_TABLE = 1146

_STRINGS = ("'1'", '"1"', "X'31'", "x'31'", "0x31", "b'110001'", "B'110001'", "0b110001")
_CHARACTERS = (
    *_STRINGS,
    *("1", "?", "N'1'", "n'1'", "'' '1'", "N'' \"1\"", "_utf8mb4'1'", "_latin1 '' '1'", "_binary 0x31"),
    *("_utf8mb4 X'31'", "_latin1 b'110001'", "_binary 0b110001", "NULL", "\\N", "TRUE"),
)
SPELLINGS = {
    "§": (
        *_CHARACTERS,
        *("-1", "1.5", ".5", "1e3", "FALSE", "'it''s'", "DATE '2030-01-01'", "time'10:00:00'"),
        *("TIMESTAMP '2030-01-01 10:00:00'", "{d '2030-01-01'}", "{ts'2030-01-01 10:00:00'}"),
    ),
    "¢": _CHARACTERS,
    "¶": _STRINGS,
    "¤": ("1", "20", "?"),
}
"""These may stand for any expression, for one character, for a separator, and for a count."""

READS = (
    "SELECT §, § AS c, (§) d FROM t",
    "SELECT a FROM t WHERE a = § OR b IN (§, §) OR b BETWEEN § AND §",
    "SELECT a FROM t WHERE (a, b) <=> (§, §) AND NOT § IS NULL AND a IS NOT TRUE",
    "SELECT a FROM t JOIN u ON c = § WHERE EXISTS (SELECT § FROM u WHERE c > §)",
    "SELECT CASE a WHEN § THEN 1 ELSE § END, COALESCE(a, §), CAST(§ AS BINARY(16)) FROM t",
    "SELECT SUBSTRING(a FROM § FOR §), TRIM(LEADING § FROM a), JSON_VALUE(a, §) FROM t",
    "SELECT a + INTERVAL § DAY, DATE_SUB(§, INTERVAL § HOUR_MINUTE) FROM t",
    "SELECT a FROM t WHERE MATCH (a, b) AGAINST (§)",
    "SELECT a FROM t WHERE MATCH (t.a, `b`) AGAINST (§ IN BOOLEAN MODE) > §",
    "SELECT MATCH a, t.b AGAINST (§ IN NATURAL LANGUAGE MODE) FROM t",
    "SELECT a FROM t WHERE NOT MATCH(a, b)AGAINST(CONCAT(§, '*') WITH QUERY EXPANSION)",
    "SELECT a FROM t WHERE a LIKE § ESCAPE ¢ AND b NOT LIKE a ESCAPE ¢",
    "SELECT a FROM t WHERE a LIKE § ESCAPE (¢) OR a LIKE CONCAT(§, '%') ESCAPE CHAR(92)",
    "SELECT a FROM t WHERE BINARY (a) = BINARY § ORDER BY BINARY(CONCAT(b, §))",
    "SELECT a, COUNT(*) FROM t GROUP BY a DESC, b + § ASC WITH ROLLUP HAVING COUNT(*) > §",
    "SELECT GROUP_CONCAT(a, § ORDER BY b DESC SEPARATOR ¶) FROM t",
    "SELECT SUM(a + §) OVER (ORDER BY b DESC ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) FROM t",
    "SELECT SQL_CACHE SQL_BIG_RESULT DISTINCT *, § FROM t LIMIT ¤, ¤",
    "SELECT § FROM t LIMIT ¤ OFFSET ¤ ROWS EXAMINED ¤",
    "SELECT § FROM t LIMIT ROWS EXAMINED ¤",
    "SELECT § FROM t ORDER BY a OFFSET ¤ ROWS FETCH FIRST ¤ ROWS ONLY",
    "SELECT § FROM t UNION ALL (SELECT § FROM u LIMIT ¤)",
    "SET STATEMENT max_statement_time = 5 FOR SELECT § FROM t",
)
NOT_LOCAL = (
    *("f(1)", "spellings.f(1)", "`f`(1)", "NEXTVAL(s)", "NEXT VALUE FOR s", "SETVAL(s, 1)", "(@v := 1)"),
    *("GET_LOCK('a', 0)", "(SELECT c FROM u FOR UPDATE)", "(SELECT c FROM u LOCK IN SHARE MODE)"),
    *("escape(1)", "against(1)", "`binary`(1)", "spellings.binary(1)", "spellings.1(a)", "spellings.0b1(a)"),
)
ENDINGS = (" FOR UPDATE", " LOCK IN SHARE MODE", " INTO @v", " INTO OUTFILE 'x'", "; DELETE FROM t")
CALLS = (
    *("{}(1)", "{} (a)", "1 + {}(1)", "a, {}(1)", "NOT {}(1)", "BINARY {}(1)", "DISTINCT {}(1)"),
    *("spellings.{}(a)", "spellings . {}(a)", "`{}`(1)", "{{fn {}(1)}}", "{{`d` {}(1)}}", "a LIKE {}(1)"),
    *("a LIKE 'a' ESCAPE {}(1)", "MATCH a, b AGAINST ({}(1))", "MATCH a, b AGAINST ('a'), {}(1)"),
    *("t.match a, NOT {}(1)", "t.match, {}(1)", "INTERVAL {}(1) DAY + NOW()"),
    "(SELECT {}(1) FROM JSON_TABLE('[1]', '$[*]' COLUMNS (c INT PATH '$')) j)",
)


def spelled(read: str, chance: random.Random) -> str:
    return re.sub("[§¢¶¤]", lambda place: chance.choice(SPELLINGS[place[0]]), read)


def with_each(read: str, places: str, texts: tuple[str, ...]) -> Iterator[str]:
    """Yield the read with each text at each of these places, and random values at all others."""
    chance = random.Random(read)
    for place, text in itertools.product(re.finditer(f"[{places}]", read), texts):
        yield spelled(read[: place.start()] + text + read[place.end() :], chance)


def all_spellings(read: str) -> Iterator[str]:
    for place, spellings in SPELLINGS.items():
        yield from with_each(read, place, spellings)


def classified(sql: str) -> Statement:
    return Classifier().classify_uncached(sql.encode(), MODE)


@pytest.mark.parametrize("read", READS)
def test_read_is_classified_alike_however_its_values_are_spelled(read: str) -> None:
    expected, classifier = classified(re.sub("[§¢¶¤]", "1", read)), Classifier()
    assert expected.kind is Kind.READ
    assert expected.reads == {TableName("", name) for name in re.findall(r"(?:FROM|JOIN) ([tu])\b", read)}
    for sql in all_spellings(read):
        assert classified(sql) == expected, sql
        assert_as_careful(classifier.classify(sql.encode(), MODE, parses=False), expected, sql.encode(), MODE)
        assert classifier.classify(sql.encode(), MODE) == expected, sql


def test_any_function_takes_any_spelling_alike() -> None:
    chance = random.Random(0)
    for name, count in itertools.product(sorted(REPLICA_SAFE_FUNCTIONS | SPATIAL_FUNCTIONS), (1, 2, 3)):
        read = f"SELECT {name}({', '.join('§' * count)}) FROM t"
        assert classified(sql := spelled(read, chance)) == classified(read.replace("§", "1")), sql


@pytest.mark.parametrize("read", READS)
def test_write_or_lock_in_a_read_stays_on_the_leader(read: str) -> None:
    chance, classifier = random.Random(read), Classifier()
    classifier.classify(spelled(read, chance).encode(), MODE)
    for sql in (*with_each(read, "§¢", NOT_LOCAL), *(spelled(read + end, chance) for end in ENDINGS)):
        for parses in (False, True):
            assert classifier.classify(sql.encode(), MODE, parses=parses).kind is Kind.OTHER, sql


@pytest.mark.parametrize("read", READS)
def test_table_of_a_subquery_in_place_of_a_value_is_named(read: str) -> None:
    for sql in with_each(read, "§", ("(SELECT § FROM other)",)):
        statement = classified(sql)
        assert TableName("", "other") in statement.opens, sql
        assert statement.reads == statement.opens, sql


def test_json_table_is_no_stored_function_among_the_tables() -> None:
    columns = "COLUMNS (c INT PATH '$', NESTED PATH '$.a' COLUMNS (d INT PATH '$'))"
    for sql in with_each(f"SELECT 1 FROM t, JSON_TABLE(§, '$' {columns}) j", "§", SPELLINGS["§"]):
        assert classified(sql).kind is Kind.READ, sql


def test_bit_values_have_one_digest() -> None:
    digests = Classifier().digests(MODE)
    assert digests.digest(b"SELECT 0b01, 0b2, 10b1, 0b1a, t.0b1") == b"SELECT ?, 0b2, 10b1, 0b1a, t.0b1"


@pytest.fixture(scope="module")
def cursor(servers: Pair) -> Iterator[Cursor]:
    with servers.primary.pymysql() as connection, connection.cursor() as cursor:
        for sql in (
            "SET sql_log_bin = 0, autocommit = 1",
            "CREATE DATABASE spellings CHARACTER SET utf8mb4",
            "USE spellings",
            "CREATE TABLE t (a TEXT, b TEXT, `match` INT, FULLTEXT (a, b)) SELECT 'a' a, 'b' b",
            "CREATE TABLE u (c INT)",
        ):
            cursor.execute(sql)
        yield cursor
        cursor.execute("DROP DATABASE spellings")


def error_of(cursor: Cursor, sql: str, *values: str) -> int:
    try:
        cursor.execute(sql, values or None)
    except pymysql.DatabaseError as error:
        return error.args[0]
    return 0


@pytest.mark.mariadb
@pytest.mark.parametrize("read", READS)
def test_mariadb_accepts_each_spelling_and_opens_each_subquery(cursor: Cursor, read: str) -> None:
    for sql in all_spellings(read):
        assert not error_of(cursor, "PREPARE s FROM %s", sql), sql
    for sql in with_each(read, "§", ("(SELECT § FROM other)",)):
        assert error_of(cursor, "PREPARE s FROM %s", sql) == NO_SUCH_TABLE, sql


@pytest.mark.mariadb
def test_each_character_set_may_introduce_a_value(cursor: Cursor) -> None:
    cursor.execute("SELECT character_set_name FROM information_schema.CHARACTER_SETS")
    for (name,) in cursor.fetchall():
        sql = f"SELECT HEX(_{name} X'00000031'), HEX(_{name} 0x00000031) FROM t"
        assert not error_of(cursor, sql), sql
        assert classified(sql).reads == {TableName("", "t")}, sql


@pytest.mark.mariadb
def test_stored_function_named_like_a_keyword_or_a_value_stays_on_the_leader(cursor: Cursor) -> None:
    cursor.execute("SELECT word FROM information_schema.KEYWORDS WHERE word RLIKE '^[A-Z]'")
    names = {word for (word,) in cursor.fetchall()} | {"B", "N", "X", "_utf8mb4", "1", "1e1", "0x1", "0b1"}
    called, local = set(), []
    for name in sorted(names):
        cursor.execute(
            f"CREATE FUNCTION `{name}`(x TEXT) RETURNS INT DETERMINISTIC "
            "BEGIN SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = 9999; RETURN 1; END"
        )
        for call in CALLS:
            if error_of(cursor, sql := f"SELECT {call.format(name)} FROM t") == 9999:
                called.add(call)
                local += [sql] * (classified(sql).kind is not Kind.OTHER)
    assert called == set(CALLS)
    assert not local
