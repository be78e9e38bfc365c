"""Commit markers are told from all other events."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.replication.logged_groups import FORMAT, events, marker
from wolfscale.mysql.binlog.commit_marker import is_marker
from wolfscale.mysql.binlog.events import thread_of_query
from wolfscale.mysql.binlog.logged_text import LoggedText
from wolfscale.mysql.binlog.primary_dump import PrimaryDump
from wolfscale.mysql.framing import packet


@given(st.integers(0, 2**32 - 1))
def test_marker_of_any_connection_names_it(thread: int) -> None:
    assert is_marker(marker(thread))
    assert thread_of_query(marker(thread)) == thread


@pytest.mark.parametrize("sql", [b"SAVEPOINT `a`", b"DROP TABLE t -- SAVEPOINT wolfscale_commit", b""])
def test_other_statement_is_no_marker(sql: bytes) -> None:
    assert not is_marker(marker(1, sql))


def test_marked_group_cut_anywhere_is_captured_whole_and_transactional() -> None:
    *rows, end = events(1, 10)
    group = [*rows, marker(30), end]
    data = b"".join(packet(b"\0\xef\0" + event, number) for number, event in enumerate(group))
    for cut in range(len(data)):
        dump = PrimaryDump(LoggedText())
        dump.assembler.format = FORMAT
        [piece] = dump.feed(b"") + dump.feed(data[:cut]) + dump.feed(data[cut:])
        assert (piece.data, piece.end.transactional, piece.end.statement) == (b"".join(group), True, None)


@given(st.binary(max_size=40), st.integers(0, 70), st.integers(0, 70))
def test_damaged_event_raises_nothing(noise: bytes, start: int, end: int) -> None:
    event = marker(1)[:start] + noise + marker(1)[end:]
    assert not is_marker(event) or b"wolfscale_commit" in event
