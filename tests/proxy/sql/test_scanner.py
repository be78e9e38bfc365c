"""A long text that was condensed is classified like the whole of it."""

from collections.abc import Iterator
from dataclasses import replace

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode, Tokens, tokenize
from wolfscale.proxy.rules import diagnostics, query_tokens, traits
from wolfscale.proxy.rules.classification import classify_tokens
from wolfscale.proxy.rules.statement import Effect, Kind, Statement
from wolfscale.proxy.sql import scanner as module
from wolfscale.proxy.sql.runs import meaningless, past_values
from wolfscale.proxy.sql.scanner import LongStatementScanner

MODES = [
    LexerMode(backslash_escapes=backslash, ansi_quotes=ansi)
    for backslash in (True, False)
    for ansi in (False, True)
]
WORDS = """
SET SELECT UNION FROM IMMEDIATE PREPARE EXECUTE KILL USE BEGIN END NOT ATOMIC VALUES WITH INTO FOR UPDATE
INSERT REPLACE DELETE CALL LOAD RETURNING NULL sql_log_bin sql_mode get_lock GET_LOCK mysql MySQL sys
mysqlx xsys `mysql` `a` "sys" information_schema row_count a 1 -1 1.5e3 0xAB longer_than_a_few_characters
IGNORE INDEX DUPLICATE KEY PREVIOUS VALUE INFILE lastval s.currval last_insert_id( `get_lock`( @@identity
"""
SIGNS = r"""
' '' " "" ` \ \' \\ - -- # / * /* */ /*! /*M! /*!100000 /*!999999 = := @ @@ @a @`b` @'c' , ( ) ; . _utf8'a'
'abcdefgh' 'it\'s' 'abcdefgh;abcdefgh;abcdefgh' /*a*/
"""
STATEMENTS = [
    *(
        "INSERT INTO t VALUES (1, 'a'), ",
        "UPDATE t SET a = ",
        "DELETE FROM t WHERE a = ",
        "call p(",
        "REPLACE t ",
    ),
    *(
        "SET STATEMENT max_statement_time=1.5, sql_mode='a,b' FOR ",
        "SET STATEMENT a=1 FOR /* b */ DELETE FROM t ",
        "INSERT /*! IGNORE */ t ",
        "SELECT /*!40001 SQL_NO_CACHE */ a ",
        "/*!40000 ALTER TABLE t DISABLE KEYS */;",
        " a OR b AND c+1 WHEN d UNION SELECT e OR f OR g " * 2,
    ),
    *(
        "SELECT a FROM t WHERE b IN (1, 2, 3, 4, 5, 6, ",
        "SELECT 1; ",
        "INSERT t SELECT ",
        "-- ",
        "\n",
        "\x7f",
        "é",
    ),
    *(
        "EXECUTE IMMEDIATE 'INSERT INTO t VALUES (1) ",
        "BEGIN NOT ATOMIC ",
        "PREPARE s FROM ",
        "SET @a = ",
        " ",
    ),
]
FRAGMENTS = st.sampled_from([word + " " for word in WORDS.split()] + SIGNS.split() + STATEMENTS)
TEXTS = st.lists(FRAGMENTS, max_size=25).map("".join)


@pytest.fixture(autouse=True, scope="module")
def short_texts() -> Iterator[None]:
    """Everything at a small scale: it is the same reading. Names are no longer than what is kept."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(module, "KEPT_CHARACTERS", 20)
        patch.setattr(module, "_FAR_CHARACTERS", 12)
        patch.setattr(module, "_POLL_CHARACTERS", 16)
        patch.setattr(module, "MAX_QUERY_TOKENS", 12)
        patch.setattr(query_tokens, "MAX_QUERY_TOKENS", 12)
        patch.setattr(module, "_STEPS_A_TURN", 2)
        patch.setattr(diagnostics, "MAX_QUERY_TOKENS", 12)
        patch.setattr(traits, "MAX_QUERY_TOKENS", 12)
        yield


def shortened(text: str, mode: LexerMode = MODES[0], step: int | None = None) -> str:
    condenser = LongStatementScanner(mode)
    for start in range(0, len(text), step or max(len(text), 1)):
        condenser.feed(text[start : start + (step or len(text))])
    return condenser.finish()


def classified(tokens: Tokens, mode: LexerMode) -> Statement:
    """The classification, without what depends on where in the text something stands."""
    statement = classify_tokens(tokens, mode, "wolfscale")
    return replace(
        statement,
        source=None if statement.source is None else (0, 0),
        assignments=tuple(replace(item, tokens=()) for item in statement.assignments),
        tables=None,
        calls=None,  # `long_statements.classify` drops it from shortened SQL
        cacheable=True,
    )


@given(TEXTS, st.sampled_from(MODES), st.integers(1, 50))
@example("EXECUTE IMMEDIATE 'SELECT ''a''; SET sql_log_bin=0'", MODES[0], 100)
@example("EXECUTE IMMEDIATE /*!100000 */ 'longer; SET sql_log_bin=0'", MODES[0], 7)
@example("EXECUTE IMMEDIATE 'PREPARE s FROM ''SET sql_log_bin=0'''", MODES[0], 3)
@example("EXECUTE IMMEDIATE 'SELECT 1;\\\\'' SET sql_log_bin=0'", MODES[0], 3)
@example("/*!100000 SET @a=1 */*/ SET sql_log_bin=0", MODES[0], 5)
@example("/*!999999 '*/; SET @a = 1 /*' */; INSERT t */; SET sql_log_bin=0", MODES[0], 100)
@example("UPDATE t SET row_count = 1, a = ROW_COUNT (), b = 2", MODES[0], 1)
@example("INSERT INTO t (row_count) VALUES (1), (FOUND_ROWS/**/()), (row_count())", MODES[0], 50)
@settings(deadline=None, max_examples=2000)
def test_condensed_text_is_classified_like_the_whole(text: str, mode: LexerMode, step: int) -> None:
    short = shortened(text, mode, step)
    of_short, of_whole = classified(tokenize(short, mode), mode), classified(tokenize(text, mode), mode)
    assert replace(of_short, traits=of_whole.traits) == of_whole, short
    # A word without its context counts in doubt, and so does a verb anywhere in a block.
    assert of_short.traits >= of_whole.traits or of_whole.effects & Effect.PERHAPS_TEMPORARY_TABLES, short


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("inside", ["x" * 1000, "''" * 500, "x;" * 500, "/* -- # " * 100])
def test_long_literals_and_comments_become_short(mode: LexerMode, inside: str) -> None:
    assert len(shortened(f"SET @a = '{inside}', @b = 5", mode, 64)) < 50
    assert len(shortened(f"SET @a = x'{inside}'; SET @b = '{inside}'", mode, 64)) < 60
    comment = inside.replace("/*", "")
    assert len(shortened(f"SET /*{comment}*/ @a = 1 # {comment}\n, @b = 5 -- {comment}", mode, 64)) < 50


def test_rows_behind_a_column_that_is_named_like_a_function_are_left_out():
    assert len(shortened("INSERT INTO t (row_count, found_rows) VALUES " + "(1, 2), " * 500)) < 50


@pytest.mark.parametrize("nesting", [1, 2, 3])
def test_statement_in_a_literal_becomes_short_and_keeps_what_it_does(nesting: int) -> None:
    text = "SELECT '" + "x" * 1000 + "'; SET sql_log_bin = 0"
    for _ in range(nesting):
        text = "EXECUTE IMMEDIATE '" + text.replace("'", "''") + "'"
    short = shortened(text, step=64)
    assert len(short) < 200
    refusal = classify_tokens(tokenize(short, MODES[0]), MODES[0], "").refusal
    assert refusal is not None
    assert "sql_log_bin" in refusal.reason


ROW = """(1, -1.5, NULL, NOW(), _binary 'it\\'s; # -- /*', "a", 0xAB, 'mysql' /* b */),"""


@pytest.mark.parametrize("step", [50, 1000, 1 << 16])
@pytest.mark.parametrize(
    "text",
    [
        "INSERT INTO t VALUES " + ROW * 2000 + "(1);",
        "/* a */ UPDATE `t` SET a = CASE " + "WHEN `t`.`id` = 5 THEN 'a' " * 2000 + "END",
        "UPDATE t SET a = 'b' WHERE id = 5; " * 2000,
        "SET STATEMENT sql_mode='' FOR INSERT INTO t VALUES " + ROW * 2000 + "(1)",
        "/*!40000 ALTER TABLE t DISABLE KEYS */; INSERT /*! IGNORE */ INTO t VALUES " + ROW * 2000 + "(1)",
        "SELECT /*!40001 SQL_NO_CACHE */ 1 FROM t WHERE " + "(a = 1 AND b = 2) OR " * 40_000 + "0",
    ],
    ids=["rows", "cases", "statements", "settings", "options", "conditions"],
)
def test_data_of_row_changes_is_left_out(text: str, step: int) -> None:
    assert len(shortened(text, step=step)) < max(50, len(text) // 10)


def test_what_matters_in_a_row_change_is_kept_and_what_follows_is_too() -> None:
    text = f"SET @a = 5; INSERT INTO t VALUES {ROW * 2000} (GET_LOCK('a', 1)); SET sql_log_bin = 0"
    short = shortened(text)
    assert short == "SET @a = 5;INSERT _ GET_LOCK(_);SET sql_log_bin = 0"
    assert classify_tokens(tokenize(short, MODES[0]), MODES[0], "").effects & Effect.USER_LOCKS
    # Its end is not known where an executable comment may be open.
    assert len(shortened(f"/*! INSERT INTO t VALUES {ROW * 2000} (1) */; SET @a = 1")) > 2000 * len(ROW)


def test_rest_of_a_query_of_many_tokens_is_left_out() -> None:
    values = ", ".join(map(str, range(50_000)))
    short = shortened(f"SELECT a FROM t WHERE b IN ({values}) AND c = @d", step=1000)
    assert len(short) < 200
    assert short.endswith("_ @d")
    assert classify_tokens(tokenize(short, MODES[0]), MODES[0], "").kind is Kind.OTHER


@pytest.mark.parametrize(
    "sign",
    ["'", '"', "`", "\\", "/*", "*/", "/**/", "--", "-- ", "#", ";", "'\\", "\\'", "a ", "(", "select"],
)
@pytest.mark.parametrize(
    "before", ["INSERT INTO t VALUES (", "INSERT INTO t VALUES ('", "SET @a = ", "SELECT '"]
)
def test_text_of_one_sign_is_read_once(before: str, sign: str) -> None:
    # Whoever reads it again and again does not end.
    text = before + sign * 500_000
    shortened(text, step=1 << 16)


@given(
    st.lists(st.sampled_from([*"''''\\\\,1a \n;@\"`#-/*", "'a'", "select", "NULL"]), max_size=24).map(
        "".join
    ),
    st.sampled_from(MODES),
)
@example(r"\'a',';'", MODES[0])
@example(r"'a\\',@a,'b'", MODES[0])
@example("/*'*/;'a'", MODES[0])
def test_values_are_passed_only_as_far_as_the_pattern_would(text: str, mode: LexerMode) -> None:
    pattern, end = meaningless(mode), past_values(text, 0, mode)
    assert pattern.match(text, end).end() == pattern.match(text).end()


def test_rows_of_a_dump_are_passed_up_to_their_last_whole_string() -> None:
    rows = r"""(1,-2.5,NULL,'it\'s; @a "\\',0xAB),(2,'select'"""
    assert past_values(f"INSERT {rows},'cut", 7, MODES[0]) == 7 + len(rows)


def test_chunk_of_many_statements_gives_other_work_a_turn() -> None:
    assert len(list(LongStatementScanner(MODES[0]).feeding("DO 1; " * 1000))) >= 1000 // module._STEPS_A_TURN
