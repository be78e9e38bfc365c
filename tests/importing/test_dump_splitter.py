"""A dump has the same parts in pieces of any size, and a cut is seen wherever that is possible."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.importing.exports import MARKED, UNMARKED, generated
from wolfscale.importing.dump.end_marks import EndMarks
from wolfscale.importing.dump.splitter import Splitter
from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.constants import Status

STATEMENTS = ("CREATE TABLE t (v TEXT)", "INSERT INTO t VALUES (1), (';\n-- Dump completed\n') /* ; */")
BODY = "".join(f"{each};\n" for each in STATEMENTS)
TOKENS = (
    *(bytes([each]) for each in b"'\"`\\;#-/*!M$ \r\n\x00\x95\xefg"),
    *(b"-- ", b"/*", b"*/", b"/*!", b"\nDELIMITER ", b"\nuse ", b"\\C ", b"\xef\xbb\xbf", b"x" * 300),
)


def split(data, size=1 << 20, status=0, character_set="utf8mb4"):
    splitter, parts = Splitter(), []
    for piece in [*(data[at : at + size] for at in range(0, len(data), size)), b""]:
        splitter.feed(piece)
        while part := splitter.take(status, character_set):
            parts.append(part)
    return parts, splitter.rest()


def is_taken(text):
    parts, rest = split(text.encode())
    marks = EndMarks("dump")
    try:
        for part in parts:
            marks.see(part)
        marks.check_end()
    except ImportFailed:
        return False
    return rest is None


@given(
    st.lists(st.sampled_from(TOKENS), max_size=80).map(b"".join)
    | st.binary()
    | st.integers().map(lambda seed: generated(random.Random(seed), "shop").data),
    st.sampled_from([1, 2, 7, 100, 600]),
    st.sampled_from([0, Status.ANSI_QUOTES, Status.NO_BACKSLASH_ESCAPES]),
    st.sampled_from(["utf8mb4", "sjis", "gbk", "big5"]),
)
def test_any_text_has_the_same_parts_in_pieces_of_any_size(data, size, status, character_set):
    assert split(data, size, status, character_set) == split(data, len(data) + 1, status, character_set)


@pytest.mark.parametrize("writer", MARKED)
def test_dump_with_an_end_mark_is_taken_only_whole(writer):
    opening, end = MARKED[writer]
    whole = opening + BODY + end.rstrip()
    for text in (whole, whole.replace("\n", "\r\n"), f"\ufeff{whole}\n{BODY}", f"{whole}\n{whole}"):
        assert is_taken(text)
    assert [at for at in range(len(opening), len(whole)) if is_taken(whole[:at])] == []
    assert not is_taken(f"{whole}\n{opening}{BODY}")
    assert not is_taken(opening + BODY + whole)
    assert is_taken(f"{opening}{BODY}-- Dump completed\n")


@pytest.mark.parametrize("writer", UNMARKED)
def test_dump_without_an_end_mark_is_taken_unless_cut_within_a_statement(writer):
    opening, _ = UNMARKED[writer]
    taken = {BODY[:at].strip() for at in range(len(BODY) + 1) if is_taken(opening + BODY[:at])}
    assert taken == {"", f"{STATEMENTS[0]};", BODY.strip()}


@pytest.mark.parametrize("unit", [b"INSERT INTO t VALUES ('a');", b"-- a comment\n", b"\n", b"use a;"])
def test_memory_does_not_grow_with_the_dump(unit):
    splitter = Splitter()
    for _ in range(100):
        splitter.feed(unit * 100)
        while splitter.take(0, "utf8mb4"):
            pass
        assert splitter.held_bytes < 1000
