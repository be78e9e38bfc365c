"""Digest texts group the calls of a statement, and never show a literal or a comment."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.digest import Digests
from wolfscale.proxy.sql.digest_text import INVALID, MAX_TEXT_BYTES

MODES = st.builds(LexerMode, backslash_escapes=st.booleans(), ansi_quotes=st.booleans())


def described(sql, mode=None):
    return Digests(mode or LexerMode()).describe(sql.encode())


@pytest.mark.parametrize(
    ("text", "statements"),
    [
        (
            "SELECT c FROM t1 WHERE id = ?",
            [
                f"SELECT c FROM t1 WHERE id = {value}"
                for value in ("?", "-1.5e3", ".5", "0b101", "0xAB;", "x'AB'", "_binary'a'", '"a"', "1 -- a")
            ],
        ),
        ("SELECT a FROM t", [" SELECT  a\n\tFROM /* ann@example.org */ t", "/*!40001 SELECT a */ FROM t"]),
        ("DO a IN (...)", ["DO a IN (1)", "DO a IN (1, -2,NULL)", f"DO a IN ({'1,' * 900}1)"]),
        ("DO (a, b) IN ((...))", ["DO (a, b) IN ((1, 2))", "DO (a, b) IN ((1, 2), (3, 4))"]),
        ("INSERT t VALUES (...)", ["INSERT t VALUES (1, 'a')", "INSERT t VALUES (1, NULL), (2, DEFAULT)"]),
        ("INSERT `t 1` VALUES ( ...", [f"INSERT `t 1` VALUES ({n}){',(1)' * n}" for n in (2000, 90_000)]),
        ("RELEASE SAVEPOINT ?", ["RELEASE SAVEPOINT `s1_x2`", "RELEASE SAVEPOINT sa_savepoint_1"]),
        ("CREATE USER a IDENTIFIED BY ?", ["CREATE USER a IDENTIFIED BY 'secret'"]),
        ("SELECT größe FROM `表`", ["SELECT größe FROM `表`"]),
        ("SET sql_mode = ?; ...", ["SET sql_mode = 'NO_BACKSLASH_ESCAPES'; DO '\\', 'secret' #'"]),
        (INVALID.text, ["SELECT 'O'Brien'", "SELECT /* secret"]),
    ],
)
def test_statements_that_differ_only_in_their_data_have_one_text(text, statements):
    [digest] = {described(sql) for sql in statements}
    assert digest.text == text


def test_long_text_keeps_its_ends_and_its_identity():
    columns = ", ".join(f"`t`.`column_{number}`" for number in range(400))
    sql = f"SELECT {columns} FROM t WHERE a = 1"
    first, second = described(sql), described(sql.replace("_200", "_x"))
    assert first.text == second.text
    assert first.text.endswith("FROM t WHERE a = ?")
    assert first.id != second.id


def test_second_byte_of_a_character_does_not_escape_a_quote():
    sql = "SELECT 表, '表', 'secret', '表'".encode("shift_jis")
    assert Digests(LexerMode()).describe(sql, "sjis").text == "SELECT 表, ?, ..."


def test_statements_with_one_classification_keep_their_own_texts():
    classifier = Classifier()
    for sql in ("DELETE FROM a", "DELETE FROM b", "DELETE FROM a"):
        assert classifier.classify(sql.encode(), LexerMode()).digest.text == sql


@given(
    MODES,
    st.lists(st.lists(st.sampled_from(["secret", *"'\"`\\#;\n\0 ", "/*", "*/", "-- "])), max_size=4),
    st.sampled_from(["SELECT", "CALL p", "/*!40001 SELECT */", "/* secret's */ SELECT `a'b`,"]),
    st.sampled_from([0, 4050, 70_000]),
)
def test_no_literal_appears(mode, strings, start, padding):
    values = ["secret".join(pieces).replace("'", "''") for pieces in strings]
    if mode.backslash_escapes:
        values = [value.replace("\\", "\\\\") for value in values]
    sql = start + " " * padding + "".join(f" '{value}', 777," for value in values) + " 7.77 # secret"
    text = described(sql, mode).text
    assert text.startswith(("SELECT", "CALL"))
    assert "sec" not in text
    assert "7" not in text


@given(MODES, st.binary(), st.sampled_from([1, 500]), st.sampled_from(["", "gbk"]))
def test_any_bytes_have_a_short_text(mode, sql, times, character_set):
    assert len(Digests(mode).describe(sql * times, character_set).text.encode()) < MAX_TEXT_BYTES + 10
