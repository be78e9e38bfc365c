"""A position that the primary shows names a group only if nothing else can have left it."""

import pytest

from tests.support.replication.logged_groups import append_events, events
from tests.support.replication.memory_log import MemoryLog
from wolfscale.replication.log.file_names import file_name, first_file
from wolfscale.replication.log.file_positions import FilePosition, GroupEnds

OLD, NEW = first_file(7), first_file(7) + 1
ENDS = [(OLD, 100), (OLD, 300), (NEW, 200), (NEW, 300), (NEW, 400)]


@pytest.fixture
def ends():
    log = MemoryLog()
    for sequence, (file, offset) in enumerate(ENDS, 1):
        group = events(sequence, 10)[:-1] + events(offset // 100, 10)[-1:]
        append_events(log, group, file=file_name(file))
    log.commit()
    return GroupEnds(log)


@pytest.mark.parametrize(
    ("shown", "sequence"),
    [((OLD, 300), 2), ((NEW, 200), 3), ((NEW, 400), 5), ((OLD, 4), None), ((NEW, 250), None)],
)
def test_position_counts_only_at_the_end_of_a_group(ends, shown, sequence):
    assert ends.sequence_at(FilePosition(*shown)) == sequence


def test_offset_that_a_rotation_may_have_left_names_no_group(ends):
    assert ends.sequence_at(FilePosition(NEW, 300)) is None


def test_search_ends_after_the_newest_groups(ends):
    assert [ends.sequence_at(FilePosition(NEW, 200), max_groups=n) for n in (2, 3)] == [None, 3]
