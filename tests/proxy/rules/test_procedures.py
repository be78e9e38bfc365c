"""A CALL names its procedure only if it runs nothing else, and the rules for bodies take any tokens."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.procedures import body_mentions, called_procedure

MODE = LexerMode(server_version=101100)
CALLS = {
    "CALL p1": ("", "p1"),
    "CALL p2": ("", "p2"),
    "call /* why */ `a b`.`p` (-1.5, 'f()', NULL, ?, @out);": ("a b", "p"),
    "CALL p(f())": None,
    "CALL p((SELECT 1))": None,
    "CALL p(@a, `column`)": None,
    "CALL a.package.p()": None,
    "CALL /*!50000 p*/()": None,
    "CALL p(); CALL p()": None,
    "SET STATEMENT sql_mode = '' FOR CALL p()": None,
    "EXECUTE IMMEDIATE 'CALL p()'": None,
}
WORDS = (
    *("BEGIN", "END", "IF", "THEN", "CASE", "WHILE", "DO", "DECLARE EXIT HANDLER FOR", "SQLSTATE", "VALUE"),
    *("NOT", "SET", "NEW", "SELECT", "CALL", "a", "'b'", *".,;:=()"),
)


@pytest.fixture(scope="module")
def classifier():
    return Classifier()


@pytest.mark.parametrize("sql", CALLS)
def test_call_names_its_procedure_only_if_nothing_else_runs(classifier, sql):
    assert classifier.classify(sql.encode(), MODE).calls == CALLS[sql]


@given(st.lists(st.sampled_from(WORDS), min_size=1))
def test_body_with_ddl_is_not_stateless_whatever_precedes_it(words):
    tokens = tokenize(" ".join(words) + "; DROP TABLE t", MODE).tokens
    assert body_mentions(tokens) is None
    assert called_procedure(tokens) is None or words[0] == "CALL"
