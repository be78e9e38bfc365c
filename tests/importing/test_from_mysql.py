"""The translation of MySQL's DDL; tests/compat/test_compat_mysql_source.py tries it on the real servers."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.from_mysql import collation_of, sql_mode_of, translated
from wolfscale.mysql.lexer import LexerMode

OURS = "utf8mb4_uca1400_nopad_ai_ci"


@pytest.mark.parametrize(
    ("ddl", "expected"),
    [
        ("CREATE TABLE t (a INT) CHARSET=utf8mb4", f"CREATE TABLE t (a INT) CHARSET=utf8mb4 COLLATE {OURS}"),
        ("ALTER SCHEMA d CHARSET='utf8'", "ALTER SCHEMA d CHARSET='utf8' COLLATE utf8_general_ci"),
        ("ALTER TABLE t COLLATE 'UTF8MB4_0900_BIN'", "ALTER TABLE t COLLATE utf8mb4_nopad_bin"),
        ("CREATE DATABASE d /*!80016 DEFAULT ENCRYPTION='N' */", "CREATE DATABASE d /*!50000 */"),
        ("ALTER TABLE t FORCE, ENCRYPTION='N', LOCK=NONE", "ALTER TABLE t FORCE , LOCK=DEFAULT"),
        ("ALTER TABLE t /*M! DROP a */ DROP CHECK c", "ALTER TABLE t /*M DROP a */ DROP CONSTRAINT c"),
        ("ALTER TABLE d.t ADD a INT REFERENCES p (id) AFTER b", "ALTER TABLE d.t ADD a INT AFTER b"),
        ("CREATE TABLE t (a INT REFERENCES p (id), b INT)", "CREATE TABLE t (a INT , b INT)"),
        ("CREATE TABLE t (a INT) START TRANSACTION", "CREATE TABLE t (a INT)"),
        ("CREATE UNIQUE INDEX k ON t (a) INVISIBLE", "CREATE UNIQUE INDEX k ON t (a) IGNORED"),
        (
            "/*!50003 SET collation_connection = utf8mb4_0900_ai_ci */",
            f"/*!50003 SET collation_connection = {OURS} */",
        ),
    ],
)
def test_translated_changes_what_mariadb_reads_differently(ddl, expected):
    assert translated(ddl).split() == expected.split()


@pytest.mark.parametrize(
    "ddl",
    [
        "CREATE TABLE json (json INT, utf8mb4_0900_bin INT COMMENT 'COLLATE utf8mb4_0900_bin /*!80016 */')",
        "CREATE TABLE grouping (charset TEXT, CHECK (charset = 'utf8mb4'), CHECK ((1) > 0), a INT INVISIBLE)",
        "CREATE TABLE t (a TEXT CHARSET utf8mb4 BINARY) COLLATE utf8mb4_bin DEFAULT CHARSET=utf8mb4",
        "ALTER TABLE t CHANGE algorithm json INT, ADD FOREIGN KEY (a) REFERENCES p (id), DROP KEY visible",
        "CREATE VIEW v AS SELECT CHAR(65 USING utf8mb4), d.is_uuid(1) FROM t WHERE charset = 'utf8mb4'",
        "CREATE PROCEDURE p() BEGIN SET CHARACTER SET utf8mb4; START TRANSACTION; END",
    ],
)
def test_translated_keeps_names_strings_and_chosen_collations(ddl):
    assert translated(ddl) == ddl


def test_translated_reads_strings_in_the_given_mode():
    ddl = r"ALTER TABLE t COMMENT '\', COMMENT ' COLLATE utf8mb4_0900_bin'"
    assert translated(ddl, LexerMode(backslash_escapes=False)) == ddl


@pytest.mark.parametrize(
    ("ddl", "reason"),
    [
        ("CREATE TABLE t (id INT, `v` json)", "LONGTEXT"),
        ("ALTER TABLE t DROP a, CHANGE COLUMN b c JSON", "LONGTEXT"),
        ("ALTER TABLE t ADD COLUMN (a INT, b JSON)", "LONGTEXT"),
        ("CREATE INDEX k ON t (a, (b + 1))", "generated column"),
        ("CREATE TABLE t (a INT, CHECK (a > 0) /*!80016 NOT ENFORCED */)", "NOT ENFORCED"),
        ("CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.a = UUID_TO_BIN(UUID())", "UUID_TO_BIN"),
    ],
)
def test_translated_refuses_what_cannot_be_followed(ddl, reason):
    with pytest.raises(ImportFailed, match=reason):
        translated(ddl)


def test_collation_of_and_sql_mode_of_name_mariadbs_counterparts():
    assert [collation_of(255), collation_of(45)] == [OURS, None]
    assert sql_mode_of("ONLY_FULL_GROUP_BY,ANSI_QUOTES") == "ANSI_QUOTES,TIME_ROUND_FRACTIONAL"
    assert sql_mode_of("TIME_TRUNCATE_FRACTIONAL") == ""


PIECES = (
    "( ) , ; = . ' /*!80016 */ a 1 'x' ADD CHANGE COLUMN DROP ALTER CHECK KEY INDEX INVISIBLE CHARSET "
    "CHARACTER SET utf8mb4 COLLATE CONVERT USING REFERENCES AFTER SRID ENCRYPTION DEFAULT LOCK NONE START "
    "_utf8mb4"
)


@given(
    st.sampled_from(["", "CREATE TABLE", "CREATE TABLE t (", "ALTER TABLE t", "CREATE INDEX"]),
    st.lists(st.sampled_from(PIECES.split()), max_size=12),
)
def test_translated_raises_only_its_own_error(head, pieces):
    with suppress(ImportFailed):
        assert isinstance(translated(" ".join([head, *pieces])), str)
