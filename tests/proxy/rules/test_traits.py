"""The traits and effects of a statement come from its tokens, however it is wrapped or shortened."""

import pytest

from wolfscale.mysql.lexer import LexerMode, quoted, tokenize
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.session.one_by_one import can_run_one_by_one
from wolfscale.proxy.sql.scanner import LongStatementScanner
from wolfscale.proxy.sql.set_statement import Scope

MODE = LexerMode()
CLASSIFIER = Classifier()
TRAITS = {
    "BEGIN /* SNAPSHOT */": "",
    "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ WRITE": "CONSISTENT_SNAPSHOT ACCESS_MODE",
    "COMMIT AND CHAIN": "ENDS_TRANSACTION",
    "ROLLBACK": "ENDS_TRANSACTION",
    "ROLLBACK WORK TO SAVEPOINT chain": "",
    "RELEASE SAVEPOINT a": "",
    "SAVEPOINT snapshot": "SETS_SAVEPOINT",
    "SET TRANSACTION READ ONLY": "SETS_CHARACTERISTICS",
    "SET @a = 1, @@transaction_read_only = 1": "SETS_CHARACTERISTICS",
    "SET tx_read_only = 1, @@SESSION.tx_isolation = @@tx_isolation": "",
    "SELECT 1, @@tx_isolation = 'from', EXTRACT(DAY FROM NOW()) FROM DUAL": "",
    "SELECT REPLACE(a, 1, 2), INSERT(a, 1, 2, 3) FROM (SELECT 1 a) x": "",
    "SELECT updated_at, t.ignore, get_lock FROM t IGNORE INDEX (i)": "USES_TABLES FROM_TABLE",
    "SELECT COUNT(*) FROM t": "USES_TABLES FROM_TABLE AGGREGATES",
    "SELECT COUNT(*) FROM t GROUP BY a": "USES_TABLES FROM_TABLE",
    "SELECT a FROM t FOR /**/ UPDATE": "USES_TABLES FOR_UPDATE",
    "SELECT a FROM t LOCK IN SHARE MODE": "USES_TABLES",
    "SELECT NEXT VALUE FOR s": "USES_TABLES",
    "SELECT 1 INTO DUMPFILE 'f'": "USES_FILE",
    "SELECT @a := 1, 2 INTO @b, @c": "",
    "SELECT 1, @from = 1": "READS_USER_VARIABLES",
    "SET @a = @a + 1": "READS_USER_VARIABLES",
    "INSERT t (duplicate, previous, last_insert_id) VALUES ('IGNORE', 1, 2)": "USES_TABLES INSERT",
    "INSERT IGNORE t VALUES (LAST_INSERT_ID( ))": "USES_TABLES INSERT IGNORE READS_INSERT_ID",
    "INSERT t VALUES (1) ON DUPLICATE KEY UPDATE a = 2": "USES_TABLES INSERT ON_DUPLICATE_KEY",
    "UPDATE t SET a = `last_insert_id`(a + 1)": "USES_TABLES UPDATE SETS_INSERT_ID",
    "UPDATE t SET a = @@SESSION.identity": "USES_TABLES UPDATE READS_INSERT_ID",
    "REPLACE t VALUES (PREVIOUS VALUE FOR s)": "USES_TABLES REPLACE READS_LAST_VALUE",
    "DELETE FROM t WHERE a IN (LASTVAL(s), @a)": "USES_TABLES DELETE READS_LAST_VALUE READS_USER_VARIABLES",
    "LOAD DATA INFILE 'f' INTO TABLE t": "USES_TABLES USES_FILE",
}


def classified(sql: str) -> Statement:
    return CLASSIFIER.classify(sql.encode(), MODE)


def traits(sql: str) -> set[str]:
    return {trait.name for trait in classified(sql).traits}


def wrapped(sql: str) -> list[str]:
    return [
        f"DO 1; {sql}",
        f"/*! {sql} */",
        f"SET STATEMENT lock_wait_timeout = 9 FOR {sql}",
        f"EXECUTE IMMEDIATE {quoted(sql, MODE)}",
    ]


def shortened(sql: str, step: int) -> str:
    scanner = LongStatementScanner(MODE)
    for start in range(0, len(sql), step):
        scanner.feed(sql[start : start + step])
    return scanner.finish()


@pytest.mark.parametrize("sql", TRAITS)
def test_traits_in_any_form_are_the_same(sql: str) -> None:
    expected = set(TRAITS[sql].split())
    for form in (sql, *(shortened(sql, step) for step in (1, 7, 1000))):
        assert traits(form) == expected, form
    for form in (*wrapped(sql), f"BEGIN NOT ATOMIC {sql}; END"):
        assert traits(form) == expected - {"FROM_TABLE", "AGGREGATES"}, form
    assert not traits(f"PREPARE s FROM {quoted(sql, MODE)}")
    assert not traits(f"CREATE PROCEDURE p() {sql}")


def test_traits_at_the_end_of_long_sql_are_kept() -> None:
    query = shortened(f"SELECT {'1, ' * 30_000} RELEASE_LOCK('a') INTO @a FROM t FOR UPDATE", 20_000)
    assert len(query) < 20_000
    assert traits(query) >= {"USES_TABLES", "FOR_UPDATE"}
    assert classified(query).effects == Effect.USER_VARIABLES | Effect.USER_LOCKS
    dump = shortened("INSERT t VALUES (LAST_INSERT_ID());" * 500 + "DELETE FROM t", 1 << 16)
    assert len(dump) < 200
    assert traits(dump) == {"USES_TABLES", "INSERT", "DELETE", "READS_INSERT_ID"}


@pytest.mark.parametrize(
    ("sql", "field"),
    [
        ("COMMIT RELEASE", "releases"),
        ("XA PREPARE 'x'", "prepares"),
        ("USE a", "schema"),
        ("SET time_zone = '+01:00'", "assignments"),
        ("SET STATEMENT sql_mode = '' FOR DO 1", "statement_scoped"),
    ],
)
def test_wrapped_statement_keeps_its_effect_on_the_session(sql: str, field: str) -> None:
    assert [form for form in wrapped(sql) if not getattr(classified(form), field)] == []


@pytest.mark.parametrize(
    ("sql", "scopes"),
    [
        ("SET SESSION tx_read_only = 1, @@tx_isolation = 1", [Scope.SESSION, Scope.NEXT_TRANSACTION]),
        ("SET SESSION TRANSACTION READ WRITE, ISOLATION LEVEL SERIALIZABLE", [Scope.TRANSACTION] * 2),
    ],
)
def test_each_characteristic_has_its_own_scope(sql: str, scopes: list[Scope]) -> None:
    assert [item.scope for item in classified(sql).assignments] == scopes


@pytest.mark.parametrize("sql", ["db . 1e1x", "`db` .5 th", "@ 1e1x", "5th . a", "1.5 FOR", "1e+1 FOR"])
def test_digits_without_spaces_are_split_as_by_mariadb(sql: str) -> None:
    text = sql.replace(" ", "")
    assert [text[token.start : token.end] for token in tokenize(text, MODE).tokens] == sql.split()


async def test_only_the_keyword_infile_keeps_statements_together() -> None:
    assert await can_run_one_by_one(b"SELECT mainfile, 'mainfile' FROM t /* INFILE */; DO 1", MODE)
    assert not await can_run_one_by_one(b"SET @q = 'LOAD DATA LOCAL INFILE '; DO 1", MODE)
    assert not await can_run_one_by_one(b"LOAD DATA LOCAL /**/ INFILE 'f' INTO TABLE t; DO 1", MODE)
