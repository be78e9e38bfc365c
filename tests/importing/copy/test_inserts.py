"""The splitter finds the same rows however the output is cut, and lets nothing but constants pass."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pymysql.converters import escape_string

from wolfscale.importing.copy.inserts import Splitter
from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.lexer import LexerMode, TokenKind, tokenize

SANDBOX = b"/*M!999999\\- enable the sandbox mode */ \n"
PARTS = [
    b"'",
    b"\\",
    b"`",
    b"(",
    b")",
    b",",
    b";",
    b"\n",
    b");\n",
    b"1",
    b"NULL",
    b"x",
    b"\xff",
    b"/*",
    b" VALUES ",
]

awkward = st.lists(st.sampled_from(PARTS), max_size=8).map(b"".join)
names = awkward.map(lambda name: b"`t" + name.replace(b"`", b"``") + b"`")
values = st.one_of(
    st.sampled_from([b"NULL", b"-12", b"0.50", b"1.5e-7", b"0x0A"]),
    awkward.map(lambda text: f"'{escape_string(text.decode('latin-1'))}'".encode("latin-1")),
)
row = st.lists(values, min_size=1, max_size=3).map(lambda each: b"(" + b",".join(each) + b")")
rows = st.lists(row, min_size=1, max_size=3).map(b",\n".join)


def split(output, step):
    splitter = Splitter()
    found = [rows for at in range(0, len(output), step) for rows in splitter.feed(output[at : at + step])]
    splitter.end()
    return found


@settings(max_examples=150, derandomize=True, deadline=None)
@given(names, st.lists(names, max_size=2), st.lists(rows, max_size=3), st.integers(1, 50))
def test_splitter_fed_in_any_pieces_finds_each_statements_rows(table, columns, statements, step):
    listed = b"(" + b", ".join(columns) + b") " if columns else b""
    inserts = b"".join(b"INSERT INTO %b %bVALUES\n%b;\n" % (table, listed, each) for each in statements)
    assert split(SANDBOX + b"set autocommit=0;\n" + inserts + b"commit;\n", step) == statements


@settings(max_examples=300, derandomize=True, deadline=None)
@given(rows, awkward, st.integers(0, 40))
def test_splitter_with_damaged_rows_passes_only_constants(good, damage, at):
    try:
        found = split(b"INSERT INTO `t` VALUES " + good[:at] + damage + good[at:] + b";\n", 7)
    except ImportFailed:
        return
    for each in found:
        for token in tokenize(each.decode("latin-1"), LexerMode()).tokens:
            assert token.kind in {TokenKind.STRING, TokenKind.NUMBER} or token.value in {*"(),-", "NULL"}


@pytest.mark.parametrize(
    "output",
    [
        b"INSERT INTO `t` VALUES (LOAD_FILE('x'));\n",
        b"INSERT INTO `t` VALUES (1) ON DUPLICATE KEY UPDATE a=(2);\n",
        b"INSERT INTO `t` VALUES (1),\n(2",
        b"INSERT INTO `t` VALUES ",
        b"DROP TABLE `t`;\nINSERT INTO `t` VALUES (1);\n",
    ],
)
def test_splitter_with_other_or_unfinished_statements_fails(output):
    with pytest.raises(ImportFailed, match="other than rows"):
        split(output, 1000)
