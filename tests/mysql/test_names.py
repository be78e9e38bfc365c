"""Names are folded as a real server folds them, over all characters that a name can have."""

import unicodedata

import pymysql
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.mariadb import ScratchMariaDB
from wolfscale.mysql.lexer import LexerMode, decode_sql, tokenize
from wolfscale.mysql.names import as_utf8, collated, find_name, folded, loose, lower_case, upper_case

CODES = "FROM mysql.seq_33_to_65535 WHERE seq NOT BETWEEN 0xD800 AND 0xDFFF"
LETTER = "CONVERT(CHAR(seq USING utf32) USING utf8mb3)"
WIDE = "".join(f", 0 AS c{number}" for number in range(40))
"""MariaDB looks up the columns of a wide table in a hash."""
CASELESS = {
    "column": ["SELECT `{1}` FROM (SELECT 1 AS `{0}`) t"],
    "column of a wide table": [f"SELECT `{{1}}` FROM (SELECT 1 AS `{{0}}`{WIDE}) t"],
    "alias": ["SELECT `{1}`.a FROM (SELECT 1 AS a) `{0}`"],
    "prepared statement": ["PREPARE `{2}{0}` FROM 'SELECT 1'", "EXECUTE `{2}{1}`"],
    "user variable": ["SET @`{2}{0}` = 1", "SELECT @`{2}{1}`"],
}
SAVEPOINT = ["BEGIN", "SAVEPOINT `{0}`", "ROLLBACK TO `{1}`", "SELECT 1"]


@pytest.fixture(scope="module")
def cursor():
    with ScratchMariaDB(arguments=["--lower-case-table-names=1"]) as server, server.pymysql() as connection:
        connection.query("USE mysql")
        yield connection.cursor()


def rows(cursor, sql):
    cursor.execute(sql)
    return cursor.fetchall()


def weights(cursor, collation):
    found = rows(cursor, f"SELECT seq, WEIGHT_STRING({LETTER} COLLATE {collation}) {CODES}")
    return {chr(code): chr(int.from_bytes(weight)) for code, weight in found}


def relatives():
    """Return each letter with its other cases, and with its base letter, by the rules of Unicode."""
    pairs = set()
    for letter in map(chr, range(0x41, 0x10000)):
        forms = letter.lower(), letter.upper(), letter.title(), letter.upper().lower()
        if {*forms} != {letter}:
            pairs |= {(letter, form[0]) for form in (*forms, unicodedata.normalize("NFD", letter))}
    return sorted((one, other) for one, other in pairs if one != other)


def is_found(cursor, statements, *names):
    try:
        return [rows(cursor, each.format(*names)) for each in statements][-1] == ((1,),)
    except pymysql.OperationalError:
        return False


@pytest.mark.mariadb
def test_every_character_has_the_lower_case_and_the_weights_of_the_server(cursor):
    lowered = rows(cursor, f"SELECT seq, LOWER({LETTER} COLLATE utf8mb3_general_ci) {CODES}")
    assert [chr(code) for code, lower in lowered if lower_case(chr(code)) != lower] == []
    general = weights(cursor, "utf8mb3_general_ci")
    assert [letter for letter in general if collated(letter) != general[letter]] == []
    assert [letter for letter in general if loose(letter) != loose(general[letter])] == []
    if rows(cursor, "SHOW COLLATION LIKE 'utf8mb3_general1400_as_ci'"):
        newer = weights(cursor, "utf8mb3_general1400_as_ci")
        assert [letter for letter in newer if upper_case(letter) != newer[letter]] == []


@pytest.mark.mariadb
def test_table_is_stored_under_the_lower_case_of_its_name(cursor):
    letters = "".join(sorted({one for one, _ in relatives() if one.lower() != one})) + "ΟΔΟΣ"
    names = [letters[start : start + 40] for start in range(0, len(letters), 40)]
    cursor.execute("CREATE DATABASE İΣ")
    for name in names:
        cursor.execute(f"CREATE VIEW İΣ.`{name}` AS SELECT 1")
    assert {name for (name,) in rows(cursor, f"SHOW TABLES FROM {lower_case('İΣ')}")} == {
        *map(lower_case, names)
    }


@pytest.mark.mariadb
@pytest.mark.parametrize("kind", CASELESS)
def test_names_that_the_server_takes_for_the_same_have_one_key(cursor, kind):
    same = [
        pair for number, pair in enumerate(relatives()) if is_found(cursor, CASELESS[kind], *pair, number)
    ]
    assert ("É", "é") in same
    key = loose if kind in ("prepared statement", "user variable") else folded
    assert [(one, other) for one, other in same if key(one) != key(other)] == []


@pytest.mark.mariadb
def test_savepoints_are_compared_by_one_of_two_keys(cursor):
    pairs = relatives()
    found = [is_found(cursor, SAVEPOINT, *pair) for pair in pairs]
    cursor.execute("ROLLBACK")
    assert found in ([key(one) == key(other) for one, other in pairs] for key in (collated, upper_case))


def test_column_is_found_by_its_nearest_spelling():
    columns = ["sıra", "sira", "Größe", "οδος"]
    names = ["sıra", "SIRA", "SıRA", "GRÖßE", "GRÖSSE", "ΟΔΟΣ"]
    assert [find_name(name, columns) for name in names] == ["sıra", "sira", "sıra", "Größe", None, "οδος"]


@given(st.text(st.characters(min_codepoint=0x80, codec="utf-8"), min_size=1))
def test_name_beyond_ascii_keeps_its_bytes_in_a_token_and_is_no_keyword(name):
    for sql in (name, f"`{name}`"):
        [by_bytes] = tokenize(decode_sql(sql.encode()), LexerMode()).tokens
        [by_characters] = tokenize(sql, LexerMode()).tokens
        assert as_utf8(by_bytes.name) == by_characters.name == name
