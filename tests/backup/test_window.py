"""A window gives a replica each group that it can still ask for, and holds no more than its size."""

import tempfile
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

from hypothesis import given
from hypothesis import strategies as st

from tests.backup.sample_store import gtid
from wolfscale.backup import window
from wolfscale.backup.window import LogWindow
from wolfscale.mysql.binlog.format import BinlogFormat
from wolfscale.replication.log.fragments import Fragment, encode_fragment
from wolfscale.replication.log.group_reader import GroupReader

FORMAT = BinlogFormat(server_version="10.11.19-MariaDB-log")
SEGMENT_BYTES, WINDOW_BYTES = 200, 600


def slices(sequence, count):
    return [b"%d.%d " % (sequence, number) * 9 for number in range(count)]


def entries(sequence, count):
    return [
        encode_fragment(
            Fragment(
                gtid=gtid(sequence), flags2=0, number=n, is_last=n == count - 1, format=FORMAT, body=body
            )
        )
        for n, body in enumerate(slices(sequence, count))
    ]


@given(st.lists(st.integers(1, 20), max_size=40))
def test_replica_that_applies_only_when_the_window_is_full_gets_every_group(sizes):
    applied, got = 7, []

    def apply_one():
        reader = GroupReader(log, log.find_sequence(applied) + 1)
        while not (groups := reader.read()):
            assert reader.has_more
        got.append([bytes(each) for each in reader.bodies(groups[0])])
        return groups[0].gtid.sequence

    with (
        patch.multiple(window, SEGMENT_BYTES=SEGMENT_BYTES, WINDOW_BYTES=WINDOW_BYTES),
        closing(LogWindow(Path(tempfile.gettempdir()), gtid(applied))) as log,
    ):
        for sequence, count in enumerate(sizes, applied + 1):
            for entry in entries(sequence, count):
                assert log.find_sequence(sequence) is None
                log.propose([entry])
                while not log.slide(applied):
                    applied = apply_one()
                assert log.commit_index - log.first_index <= 2 * WINDOW_BYTES // 90 + max(sizes) + 6
        while applied < log.last_sequence:
            applied = apply_one()
    assert got == [slices(sequence, count) for sequence, count in enumerate(sizes, 8)]
