"""Texts of any length are classified alike, and each is told what it would be told if it were short."""

import pytest

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.long_statements import MAX_EXPRESSION_BYTES, ExpressionTooLong, classify, shortened
from wolfscale.proxy.rules.statement import Effect, Kind, Statement

MODE = LexerMode()
VALUES = b", ".join(b"(%d, 'it''s; \\' -- ', NULL)" % number for number in range(10_000))
LONG = b"x" * 100_000


async def classified(sql: bytes, classifier: Classifier | None = None, character_set: str = "") -> Statement:
    short = await shortened(sql, MODE, character_set)
    return await classify(
        classifier or Classifier(), sql, short, MODE, adds_engine=True, character_set=character_set
    )


async def test_long_row_change_needs_no_more_care_than_a_short_one() -> None:
    assert (await classified(b"INSERT INTO t VALUES " + VALUES)).relayable
    assert (await classified(b"INSERT INTO `mysql`.`user` VALUES " + VALUES)).needs_marker
    locking = await classified(b"INSERT INTO t VALUES " + VALUES + b", (GET_LOCK('a', 1), '', 1)")
    assert locking.effects == Effect.USER_LOCKS
    assigning = await classified(b"INSERT INTO t VALUES " + VALUES + b", (@a := 1, '', @b)")
    assert assigning.user_variables == frozenset({"A", "B"})


async def test_long_query_is_a_read_only_query_if_it_would_be_as_a_short_one() -> None:
    classifier = Classifier()
    values = b", ".join(b"'%036d'" % number for number in range(1500))
    for hits in range(2):
        read = await classified(b"SELECT a FROM t WHERE b IN (" + values + b")", classifier)
        assert read.kind is Kind.READ
        assert classifier.hits == hits
    assert (await classified(b"SELECT a FROM t WHERE b = '" + LONG + b"'")).kind is Kind.READ
    assert (
        await classified(b"SELECT a FROM t WHERE b = '" + LONG + b"'", character_set="gbk")
    ).kind is Kind.OTHER
    many = b", ".join(b"%d" % number for number in range(5000))
    assert (await classified(b"SELECT a FROM t WHERE b IN (" + many + b")")).kind is Kind.OTHER


async def test_places_are_those_in_the_whole_text() -> None:
    table = b"CREATE TABLE t (a INT COMMENT '" + b"x" * 1000 + b"' /* " + LONG + b" */, b INT)"
    tables = (await classified(table)).tables
    assert tables is not None
    assert tables.engine_at == len(table)
    prepare = b"/* " + LONG + b" */ PREPARE s FROM CONCAT('SELECT ', '1')"
    assert (await classified(prepare)).source == (prepare.index(b"CONCAT"), len(prepare))


@pytest.mark.parametrize("character_set", ["", "gbk"])
async def test_long_text_is_refused_for_what_stands_behind_its_data(character_set: str) -> None:
    for text in (
        b"INSERT INTO t VALUES " + VALUES + b"; SET sql_log_bin = 0",
        # To the second statement the first one's literal has ended before.
        b"SET sql_mode = 'NO_BACKSLASH_ESCAPES'; SELECT '\\'; SET sql_log_bin = 0; -- " + LONG + b"'",
        b"CREATE PROCEDURE p() BEGIN SELECT '" + LONG + b"'; SET sql_log_bin = 0; END",
    ):
        assert (await classified(text, character_set=character_set)).refusal is not None


async def test_expression_beyond_its_limit_is_refused_before_it_is_tokenized() -> None:
    classifier = Classifier()
    with pytest.raises(ExpressionTooLong):
        await classified(b"PREPARE s FROM CONCAT(" + b"1," * MAX_EXPRESSION_BYTES + b"1)", classifier)
    assert classifier.misses == 0


async def test_thousands_of_nested_settings_are_refused() -> None:
    assert (await classified(b"SET STATEMENT a=1 FOR " * 2000 + b"DO 1")).refusal is not None
