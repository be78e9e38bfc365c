"""A refused statement is found wherever it is the whole body of a stored program or a handler."""

import pytest

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rules.classifier import Classifier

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
