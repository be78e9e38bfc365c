"""Only a tag at a statement's very end counts, or one of release 0.7.0 at its very beginning."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.mysql.binlog.binlog_samples import gtid_event, rows_event, xid_event
from tests.support.replication.memory_log import MemoryLog
from wolfscale.mysql.binlog.format import BinlogFormat
from wolfscale.mysql.binlog.groups import SLICE_BYTES, GroupAssembler
from wolfscale.mysql.binlog.header import EventType, build_event
from wolfscale.mysql.binlog.logged_text import LoggedText
from wolfscale.mysql.binlog.statement_tag import new_tag, tags_of_annotation, without_tag
from wolfscale.replication.log.fragments import encode_fragment, fragment_of
from wolfscale.replication.log.group_reader import GroupReader
from wolfscale.replication.log.group_writers import Writer

OLD_TAG = b"/* wolfscale 0123456789abcdef */ "
FORMAT = BinlogFormat(server_version="10.11.6-MariaDB")


def annotation(text: bytes) -> bytes:
    return build_event(EventType.ANNOTATE_ROWS, text, server_id=7)


@given(st.text(), st.sampled_from([0, 1, 40]))
def test_outermost_tag_is_found_kept_and_removed_whatever_the_statement_has(sql, text_bytes):
    tag, copied = new_tag(), b"DO " + OLD_TAG + sql.encode() + new_tag() + b" "
    for before, after in ((b"", tag), (OLD_TAG, b""), (OLD_TAG, tag), (b"", b"")):
        event = annotation(before + copied + after)
        kept = LoggedText(text_bytes=text_bytes).annotation(event)
        assert tags_of_annotation(event) == tags_of_annotation(kept) == (before, after)
        assert without_tag((before + copied + after).decode()) == copied.decode()


@pytest.mark.parametrize(
    "length", [10, 5000, *range(SLICE_BYTES - 130, SLICE_BYTES - 50, 9), 3 * SLICE_BYTES]
)
async def test_writer_is_found_by_either_tag_in_a_whole_text_as_release_0_7_0_logged_it(length):
    tag, log = new_tag(), MemoryLog(term=7)
    for number, text in enumerate((OLD_TAG + b"x" * length, b"x" * length + tag), start=1):
        assembler = GroupAssembler()
        for event in (gtid_event(number, 0x0C), annotation(text), rows_event(5), xid_event(9)):
            for piece in assembler.receive(event):
                log.propose([encode_fragment(fragment_of(piece, FORMAT))], term=7)
    reader, groups = GroupReader(log, 1), []
    while reader.has_more:
        groups += reader.read()
    found = [
        await Writer(thread_id=9, tag=each).has_written(group, reader)
        for each in (OLD_TAG, tag)
        for group in groups
    ]
    assert found == [True, False, False, True]
