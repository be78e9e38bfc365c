"""The log keeps a statement's text up to its first value, or as much as the operator has chosen."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.mysql.binlog.binlog_samples import gtid_event, packets, query_event, rows_event
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.format import BinlogFormat, build_format_description
from wolfscale.mysql.binlog.groups import GroupSlice
from wolfscale.mysql.binlog.header import EventType, build_event, with_body
from wolfscale.mysql.binlog.logged_passwords import Hashing, with_hashes
from wolfscale.mysql.binlog.logged_text import LoggedText
from wolfscale.mysql.binlog.primary_dump import PrimaryDump

START = build_format_description(BinlogFormat(server_version="10.11.6-MariaDB"), server_id=7)


def annotation(text: bytes) -> bytes:
    return build_event(EventType.ANNOTATE_ROWS, text, server_id=7, timestamp=5, end_position=99)


@pytest.mark.parametrize(
    ("text_bytes", "sql", "kept"),
    [
        (0, "DELETE FROM t1", "DELETE FROM t1"),
        (0, "UPDATE `t2` SET pin = -1234, a = 'b'", "UPDATE `t2` SET pin = -"),
        (
            0,
            "/* shop */ INSERT t VALUES (AES_ENCRYPT(a, 0xAB))",
            "/* shop */ INSERT t VALUES (AES_ENCRYPT(a, ",
        ),
        (0, 'INSERT t VALUES (_utf8"key")', "INSERT t VALUES (_utf8"),
        (0, "DELETE /* ` */ FROM t WHERE pin=1234 AND `a`", "DELETE /* ` */ FROM t WHERE pin="),
        (0, "DELETE FROM " + "t" * 300, "DELETE FROM " + "t" * 244),
        (0, "DELETE FROM t" + "é" * 300, "DELETE FROM t" + "é" * 121),
        (24, "UPDATE t SET a = 'b', c = 'd'", "UPDATE t SET a = 'b', c "),
        (99, "UPDATE t SET a = 'b'", "UPDATE t SET a = 'b'"),
    ],
)
def test_text_ends_before_its_first_value_or_at_the_limit(text_bytes, sql, kept):
    assert LoggedText(text_bytes=text_bytes).annotation(annotation(sql.encode())) == annotation(kept.encode())


@given(st.binary(max_size=300), st.sampled_from([b"'", b'"', b" 1", b"(.5", b"\xa07"]))
def test_nothing_of_a_value_is_kept_whatever_precedes_it(before, opening):
    kept = LoggedText().annotation(annotation(before + opening + b"secret"))
    assert kept == annotation(kept[19:-4])
    assert (before + opening[:-1]).startswith(kept[19:-4][:256])


@pytest.mark.parametrize("length", [60_000, 2_000_000])
def test_group_that_passes_4_gib_only_with_its_text_has_its_true_end(length):
    long_ones = [annotation(b"DO '" + b"x" * length), rows_event(5)] * 3
    begin = (1 << 32) - 100_000
    first = build_event(EventType.GTID, gtid_event(1, 0x0C)[19:-4], server_id=7, end_position=begin)
    end = begin + sum(map(len, long_ones)) + 31
    last = build_event(EventType.XID, bytes(8), server_id=7, end_position=end % (1 << 32))
    data, reader = packets([START, first, *long_ones, last]), PrimaryDump(LoggedText())
    [piece] = [each for at in range(0, len(data), 130_000) for each in reader.feed(data[at : at + 130_000])]
    assert isinstance(piece, GroupSlice)
    assert piece.data == b"".join([first, *[annotation(b"DO "), rows_event(5)] * 3, last])
    assert piece.end.end_position == end


WORDS = [
    b" IDENTIFIED",
    b" BY",
    b" VIA",
    b" ed25519",
    b" USING",
    b" PASSWORD",
    b"(",
    b")",
    b"'a'",
    b"'",
    b"/*!",
]


@given(
    st.lists(st.sampled_from(WORDS) | st.binary(max_size=3)),
    st.sampled_from([8, 13, 28, 45]),
    st.binary(max_size=2),
)
def test_any_statement_gives_an_event_that_is_no_shorter(words, collation, damage):
    variables = b"\x01" + bytes(8) + b"\x04" + bytes([collation, 0]) * 3 + damage
    body = bytes(11) + bytes([len(variables), 0]) + variables + b"\0CREATE USER a" + b"".join(words)
    event = with_body(query_event(b""), body)
    with contextlib.suppress(BinlogError):
        assert len(with_hashes(event, Hashing.IF_ALL_ACCEPTED)) >= len(event)
