"""The reader of MariaDB's DDL log takes any file, and an edit changes one chain only."""

import struct

from hypothesis import given
from hypothesis import strategies as st

from wolfscale.replication.mariadb.ddl_log import Action, ActionCode, DdlLog, Names

BLOCK_BYTES = 128
HEADER = (b"\xfe\xfe\x0b\x02" + struct.pack("<HH", BLOCK_BYTES, 56)).ljust(BLOCK_BYTES, b"\0")
BLOCKS = st.builds(
    lambda kind, following, rest: struct.pack("<BBBxI", kind, 5, 0, following) + rest,
    st.integers(0, 3),
    st.sampled_from([0, 2, 3, 4]),
    st.binary(min_size=BLOCK_BYTES - 8, max_size=BLOCK_BYTES - 8),
)


@given(st.binary(max_size=300))
def test_file_without_the_magic_number_has_no_chains(data):
    assert DdlLog(b"\0" + data).chains() == []


@given(st.integers(0, 80), st.integers(0, 80), st.binary(max_size=400))
def test_log_with_any_sizes_is_read_up_to_its_last_whole_block(size, names_at, rest):
    data = HEADER[:4] + struct.pack("<HH", size, names_at) + rest
    ddl_log = DdlLog(data)
    assert data.startswith(bytes(ddl_log))
    assert all(data[chain.block * size] == 1 for chain in ddl_log.chains())


@given(st.lists(BLOCKS, min_size=4, max_size=8), st.lists(st.text(max_size=8), max_size=3))
def test_actions_that_are_prepended_come_first_in_their_chain_alone(blocks, names):
    ddl_log = DdlLog(HEADER + b"\x01" + b"".join(blocks)[1:])
    first, *others = ddl_log.chains()
    ddl_log.prepend(first, [Action(code=ActionCode.RENAME, names=Names(name=name)) for name in names])
    changed, *unchanged = DdlLog(bytes(ddl_log)).chains()
    assert [each.names.name for each in changed.actions[: len(names)]] == names
    assert (changed.actions[len(names) :], unchanged) == (first.actions, others)
    ddl_log.cancel(first)
    assert ddl_log.chains() == others
