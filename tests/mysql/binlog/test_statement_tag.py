"""Only a tag at a statement's very beginning counts."""

from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.binlog.header import HEADER_BYTES
from wolfscale.mysql.binlog.statement_tag import new_tag, tag_of_annotation, without_tag


@given(st.text())
def test_first_tag_is_found_and_removed_whatever_follows(sql):
    tag, copied = new_tag(), new_tag().decode() + sql
    assert tag_of_annotation(bytes(HEADER_BYTES) + tag + copied.encode()) == tag
    assert without_tag(tag.decode() + copied) == copied
    assert tag_of_annotation(bytes(HEADER_BYTES) + b"DO " + copied.encode()) == b""
