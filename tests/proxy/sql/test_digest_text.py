"""Digest texts group the calls of a statement, and never show a literal or a comment."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES, Digests
from wolfscale.proxy.sql.digest_text import INVALID, MAX_TEXT_BYTES, DigestText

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
        ("SELECT * FROM 2fa_codes", ["SELECT * FROM 2fa_codes"]),
        ("DO logs.2024, t.1e5, 0xZ, @1.5", ["DO logs.2024, t.1e5, 0xZ, @1.5"]),
        ("SELECT ?FROM t", [f"SELECT {value}FROM t" for value in ("1.5", "1e5", "1.e3", ".5", "1.")]),
        ("FOR i IN ?..? DO", ["FOR i IN 1..10 DO", "FOR i IN 2..0x1F DO", "FOR i IN 1..5e+1 DO"]),
        ("SELECT ?", ["SELECT .5", "SELECT /*!50000.5*/", "SELECT /*!1000001*/"]),
        ("SELECT [it ...", ["SELECT [it's], 'secret', [it's]"]),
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


@pytest.mark.parametrize("kept", range(1, 9))
def test_number_that_is_cut_does_not_become_a_name(kept):
    sql = "/*!40001 SELECT */".ljust(MAX_WHOLE_BYTES - kept) + "777e+77 AS " + "a" * 70_000
    assert "7" not in described(sql).text


def test_cached_text_is_shown_in_the_character_set_of_each_session():
    digest = Digests(LexerMode()).describe(b"SELECT gr\xf6\xdfe FROM t WHERE a = 1")
    assert digest.shown(b"latin1") == DigestText.of("SELECT größe FROM t WHERE a = ?")
    assert digest.shown(b"cp1251").text == "SELECT grцЯe FROM t WHERE a = ?"
    assert digest.shown(b"utf8mb4").text == r"SELECT gr\xf6\xdfe FROM t WHERE a = ?"


def test_long_texts_in_latin1_that_begin_alike_keep_their_identity():
    start = "SELECT " + "größe, " * 500
    first, second = (
        Digests(LexerMode()).describe(f"{start}{end}".encode("latin-1")).shown(b"latin1") for end in "ab"
    )
    assert first.text.startswith("SELECT größe, ")
    assert first.id != second.id


def test_text_that_leaves_statements_out_says_so():
    assert described("UPDATE t SET charset = 1").is_whole
    assert not described("UPDATE t SET charset = 1; CALL p()").is_whole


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


@given(MODES, st.binary(), st.sampled_from([1, 500]), st.sampled_from(["latin1", "ujis", "gbk", "sjis"]))
def test_any_bytes_have_a_short_text(mode, sql, times, character_set):
    digest = Digests(mode).describe(sql * times, character_set).shown(character_set.encode())
    assert len(digest.text.encode()) < MAX_TEXT_BYTES + 10
