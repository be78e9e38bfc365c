"""What a text is like without its literals."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode, TokenKind, Tokens, tokenize
from wolfscale.proxy.rules.digest import Digests
from wolfscale.proxy.rules.statement import Kind, Statement

MODES = [
    LexerMode(backslash_escapes=backslash_escapes, ansi_quotes=ansi_quotes)
    for backslash_escapes in (False, True)
    for ansi_quotes in (False, True)
]


@pytest.mark.parametrize(
    ("sql", "digest"),
    [
        (b"SELECT a1 FROM t2 WHERE x = 17 AND y = 1.5", b"SELECT a1 FROM t2 WHERE x = ? AND y = ?"),
        (b"SELECT 1.5e0, 2E-07, 0x4F2a, 1e, 10x1, 0xg, a1e5", b"SELECT ?, ?, ?, 1e, 10x1, 0xg, a1e5"),
        (b"SELECT 'it''s', 'a\\'b', 'a`1`b'", b"SELECT ?, ?, ?"),
        (b"SELECT `a1`, 'x' FROM `t`", b"SELECT `a1`, ? FROM `t`"),
        (b"SELECT `it's 1`, 'x' FROM `t'`", b"SELECT `it's 1`, ? FROM `t'`"),
        (b"SELECT '`', `1`, '`'", b"SELECT ?, `1`, ?"),
        (b"SELECT 1, 2" + b" " * 200 + b"IN (1, 2 ,3,4)", b"SELECT ?, ?" + b" " * 200 + b"IN (?,?,?)"),
        (b"SELECT a FROM t WHERE b = 5 /*id='7f'*/", b"SELECT a FROM t WHERE b = ? /**/"),
        (b"-- name: it's 1\nSELECT a -- b\n, c # d", b"/**/\nSELECT a /**/\n, c /**/"),
        (b"SELECT '#1', 'a -- b', '/* c */', 5--6", b"SELECT ?, ?, ?, ?--?"),
    ],
)
def test_literals_are_replaced_and_names_stay(sql: bytes, digest: bytes) -> None:
    assert Digests(LexerMode()).digest(sql) == digest


def test_double_quotes_hold_a_name_where_the_session_says_so() -> None:
    sql = b"""SELECT "a 1", 'x'"""
    assert Digests(LexerMode(ansi_quotes=True)).digest(sql) == b"""SELECT "a 1", ?"""
    assert Digests(LexerMode()).digest(sql) == b"SELECT ?, ?"


def literals_by_character(sql: str, mode: LexerMode) -> str:
    """The same, read one character after the other."""
    found, place = "", 0
    while place < len(sql):
        opening = sql[place]
        if opening not in "'\"`":
            found += opening
            place += 1
            continue
        is_name = opening == "`" or (opening == '"' and mode.ansi_quotes)
        end = place + 1
        while end < len(sql):
            if sql[end] == "\\" and mode.backslash_escapes and not is_name:
                end += 2
            elif sql[end] != opening:
                end += 1
            elif not is_name and sql[end + 1 : end + 2] == opening:
                end += 2
            else:
                break
        if end >= len(sql):
            return ""
        found += sql[place : end + 1] if is_name else "?"
        place = end + 1
    return found


@given(st.text("`'\"\\ax ,$"), st.sampled_from(MODES))
@example("'`' `'` '`'", MODES[0])
@example("`a``b` '`a`'", MODES[0])
def test_any_quoting_is_read_as_mariadb_reads_it(sql: str, mode: LexerMode) -> None:
    # A text whose last string is open is no statement.
    if expected := literals_by_character(sql, mode):
        assert Digests(mode).digest(sql.encode()) == expected.encode()


LITERALS = (TokenKind.STRING, TokenKind.NUMBER, TokenKind.PARAMETER)


def read(tokens: Tokens) -> list[str]:
    """What of a text classification looks at."""
    return ["?" if token.kind in LITERALS else f"{token.kind}{token.value}" for token in tokens.tokens]


@given(st.text("`'\"\\ae01x ,\n#/*-!M"), st.sampled_from(MODES))
@example("/*/ 1 */ 'a' /*M!1*/", MODES[0])
@example("`/*` '*/' --", MODES[0])
@example("'\\", MODES[3])
def test_comments_are_left_out_only_where_they_are_none_that_runs(sql: str, mode: LexerMode) -> None:
    tokens = tokenize(sql, mode)
    digest = Digests(mode).digest(sql.encode())
    if tokens.executable_comment:
        assert not digest
    elif tokens.complete:
        assert read(tokenize(digest.decode(), mode)) == read(tokens)


@pytest.mark.parametrize("piece", [b"\\'", b"/*", b"'\\\"", b"`'", b"--", b"#/*"])
def test_what_stays_open_is_read_once(piece: bytes) -> None:
    sql = b"SELECT '" + piece * 20_000 + b"\\"
    assert Digests(LexerMode()).digest(sql) == b""


def test_a_long_digest_is_known_by_its_hash() -> None:
    digests, statement = Digests(LexerMode()), Statement(kind=Kind.READ, reason="a replica-safe read")
    names = b", ".join(b"`t`.`column_%d`" % number for number in range(1000))
    sql = b"SELECT " + names + b" FROM `t` WHERE `a` = '%d'"
    statement = digests.remember(sql % 1, digests.digest(sql % 1), statement)
    assert digests.find(sql % 2) is statement
    assert digests.find(sql.replace(b"_999", b"_998") % 2) is not statement
    assert sum(map(len, digests.statements)) < 100


def test_a_comment_to_the_proxy_is_not_passed_over() -> None:
    digests, statement = Digests(LexerMode()), Statement(kind=Kind.READ, reason="a replica-safe read")
    sql = b"SELECT a FROM t /* request 1 */"
    statement = digests.remember(sql, digests.digest(sql), statement)
    assert digests.find(b"SELECT a FROM t /* request 2 */") is statement
    assert digests.find(b"SELECT a FROM t /* WolfScale_consistency = strong */") is None


@pytest.mark.parametrize("words", [b"SAVEPOINT", b"RELEASE SAVEPOINT", b"ROLLBACK TO SAVEPOINT"])
def test_savepoint_is_known_whatever_its_name(words: bytes) -> None:
    digests, statement = Digests(LexerMode()), Statement(kind=Kind.TRANSACTION, reason="", savepoint=True)
    sql = words + b" `s1_x1`"
    statement = digests.remember(sql, digests.digest(sql), statement)
    assert digests.find(words + b" `s1_x2`") == statement
    assert digests.find(words + b" `currval`") is None
    assert digests.find(b"SAVEPOINT `a` `b`") is None
    assert len(digests.templates) == 1
