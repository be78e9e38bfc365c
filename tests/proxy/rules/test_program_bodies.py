"""A refused statement is found wherever it is the whole body of a stored program or a handler."""

import pytest

from wolfscale.mysql.lexer import LexerMode, quoted, tokenize
from wolfscale.proxy.errors import RefusedStatement
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.refusals import MAX_DEPTH, TOO_DEEP, statements_in

CONDITIONS = ("1062", "named", "NOT FOUND", "SQLWARNING, SQLSTATE VALUE '23000'")


@pytest.mark.parametrize(
    "program",
    [
        "CREATE PROCEDURE p() COMMENT 'text' {}",
        "CREATE PROCEDURE p() SQL SECURITY INVOKER {}",
        "CREATE PROCEDURE p() SQL SECURITY DEFINER {}",
        "CREATE TRIGGER b AFTER DELETE ON t FOR EACH ROW FOLLOWS a {}",
        *(f"CREATE PROCEDURE p() BEGIN DECLARE EXIT HANDLER FOR {one} {{}}; END" for one in CONDITIONS),
    ],
)
def test_body_after_a_clause_is_checked(program):
    def refusal(body):
        return Classifier(node_account="node").classify(program.format(body).encode(), LexerMode()).refusal

    assert refusal("RESET MASTER")
    assert refusal("DROP USER node")
    assert not refusal("SELECT comment, shutdown FROM t")


def refusal_of(sql):
    return Classifier(node_account="node").classify(sql.encode(), LexerMode()).refusal


@pytest.mark.parametrize(
    "term", ["t.set", "@set", "REPLACE(a,b,c)", "TRUNCATE(a,1)", "INSERT(a,1,1,b)", "start", "prepare"]
)
def test_many_words_that_resemble_a_verb_neither_hide_nor_cause_a_refusal(term):
    condition = f"CASE {f'WHEN (1) THEN {term} ' * 50}END"
    program = f"CREATE PROCEDURE p() IF {condition} THEN SET @a = {condition}, {{}}; END IF"
    assert refusal_of(program.format("@b = 1")) is None
    assert "sql_log_bin" in refusal_of(program.format("sql_log_bin = 0")).reason
    assert "node" in refusal_of(program.format("PASSWORD FOR node = 'x'")).reason


@pytest.mark.parametrize(
    "clause", ["ADD a SET('x')", "ALTER a SET DEFAULT 1", "ADD a INT REFERENCES p (a) ON DELETE SET NULL"]
)
def test_program_with_many_set_clauses_is_allowed(clause):
    assert refusal_of(f"CREATE PROCEDURE p() ALTER TABLE t {', '.join([clause] * 50)}") is None


@pytest.mark.parametrize(
    "around",
    [
        lambda sql: f"SET STATEMENT max_statement_time=1 FOR {sql}",
        lambda sql: f"EXECUTE IMMEDIATE {quoted(sql, LexerMode())}",
    ],
)
def test_statement_nested_beyond_the_limit_is_refused(around):
    sql = "DO 1"
    for _ in range(MAX_DEPTH):
        sql = around(sql)
    assert refusal_of(sql) is None
    assert refusal_of(around(sql)) is TOO_DEEP
    with pytest.raises(RefusedStatement, match="nested"):
        list(statements_in(tokenize(around(around(sql)), LexerMode()).tokens))
