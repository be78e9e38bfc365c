"""The search path for routines of MariaDB 12.3 is refused, and nothing else of that name."""

import pytest

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.present_values import divided_set


@pytest.mark.parametrize(
    "sql",
    [
        "SET PATH 'a, sys'",
        "SET @a = 1, path = 'sys'",
        "SET GLOBAL path = 'sys'",
        "SET @@SESSION.`path` = @old",
        "/*M!100000 SET PATH 'sys' */",
        "SET STATEMENT path = 'sys' FOR CALL p()",
        "SELECT 1; SET path = 'sys'",
        "BEGIN NOT ATOMIC SET PATH 'sys'; END",
        "CREATE PROCEDURE p() SET @a = 1, SESSION path = 'sys'",
        "EXECUTE IMMEDIATE 'SET @@path = ''sys'''",
    ],
)
def test_system_variable_is_refused(sql: str) -> None:
    refusal = Classifier().classify(sql.encode(), LexerMode()).refusal
    assert refusal is not None
    assert "path cannot be changed" in refusal.reason


@pytest.mark.parametrize(
    "sql",
    [
        "SET @path = 'a', @b = @@path",
        "UPDATE t SET path = 'a'",
        "CREATE PROCEDURE p(OUT path TEXT) SET path = 'a'",
        "CREATE PROCEDURE p() BEGIN DECLARE path ROW(a INT); SET path.a = 1; END",
        "BEGIN NOT ATOMIC DECLARE path TEXT; SET @a = 1, path = CONCAT(path, '/'); END",
        "BEGIN NOT ATOMIC DECLARE path TEXT; path := 'a'; END",
        "CREATE PROCEDURE p() UPDATE t AS session SET session.path = 'a' ORDER BY id, path DESC",
        "CREATE PROCEDURE p() UPDATE t AS statement SET statement.a = 1, path = 'a'",
        "CREATE PROCEDURE p() CREATE TABLE t (a SET('x'), path TEXT)",
        "CREATE TRIGGER r BEFORE INSERT ON t FOR EACH ROW SET NEW.path = 'a'",
        "EXECUTE IMMEDIATE 'UPDATE t AS a SET path = 1'",
    ],
)
def test_column_or_other_variable_of_that_name_is_allowed(sql: str) -> None:
    assert Classifier().classify(sql.encode(), LexerMode()).refusal is None


def test_path_may_be_given_the_value_that_it_has() -> None:
    divided = divided_set("SET PATH 'CURRENT_SCHEMA'", LexerMode())
    assert divided is not None
    assert divided.dry_run.startswith("SET SESSION PATH = 'CURRENT_SCHEMA'")
