"""Compressed fragments read like others, in steps of the same size, and damage to them is refused."""

import contextlib
import random
from unittest.mock import patch

import lz4.block
import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.replication.logged_groups import events, fragments
from tests.support.replication.memory_log import MemoryLog
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.errors import FragmentDamaged
from wolfscale.replication.log.file_positions import newest_position
from wolfscale.replication.log.fragments import (
    Fragment,
    decode_fragment,
    encode_compressed,
    encode_fragment,
    is_compressed,
)
from wolfscale.replication.log.group_reader import GroupReader
from wolfscale.replication.log.heavy_groups import heavy_groups
from wolfscale.replication.log.positions import newest_group, newest_writer

MIB = 1 << 20
MIDDLE = Fragment(
    gtid=Gtid(domain=0, server_id=7, sequence=42),
    flags2=4,
    number=3,
    is_last=False,
    body=bytes(range(256)) * 4096,
)
ENCODED = encode_compressed(MIDDLE)
HEAD = bytes.fromhex("02000400 00000000 07000000 2a00000000000000 03000000 0000000000000000")


def compressed(datas: list[bytes]) -> list[bytes]:
    return [encode_compressed(decode_fragment(data)) for data in datas]


def log_of(datas: list[bytes]) -> MemoryLog:
    log = MemoryLog()
    for data in datas:
        log.append(data, term=7)
    log.commit()
    return log


def test_compressed_fragment_has_the_documented_layout() -> None:
    assert HEAD + lz4.block.compress(MIDDLE.body, store_size=False) == ENCODED
    assert decode_fragment(ENCODED) == MIDDLE


def test_slice_that_does_not_shrink_is_left_as_it_is() -> None:
    fragment = msgspec.structs.replace(MIDDLE, body=random.Random(1).randbytes(MIB))
    assert encode_compressed(fragment) == encode_fragment(fragment)


def test_slice_that_shrinks_only_at_its_beginning_does_not_grow() -> None:
    fragment = msgspec.structs.replace(MIDDLE, body=bytes(9000) + random.Random(1).randbytes(MIB - 9000))
    data = encode_compressed(fragment)
    assert len(data) < MIB
    assert decode_fragment(data) == fragment


def test_first_and_last_fragment_are_not_compressed_even_if_full() -> None:
    datas = fragments(1, 3 * MIB - len(b"".join(events(1, 0))))
    assert len(decode_fragment(datas[-1]).body) == MIB
    assert list(map(is_compressed, log_of(compressed(datas)).read(1, 3, 4 * MIB))) == [False, True, False]


@pytest.mark.parametrize("size", [0, MIB - 1, MIB + 1, 20 * MIB])
def test_block_of_another_length_is_refused(size: int) -> None:
    with pytest.raises(FragmentDamaged, match="fragment 3 of group 0-7-42 is damaged"):
        decode_fragment(HEAD + lz4.block.compress(bytes(size), store_size=False))


@pytest.mark.parametrize(("offset", "value"), [(1, 1), (3, 1), (20, 0), (24, 1)])
def test_compressed_fragment_that_begins_or_ends_a_group_is_refused(offset: int, value: int) -> None:
    with pytest.raises(FragmentDamaged, match="first or last"):
        decode_fragment(ENCODED[:offset] + bytes([value]) + ENCODED[offset + 1 :], decompress=False)


@given(st.integers(1, len(ENCODED)), st.integers(0, len(ENCODED)), st.binary(max_size=40))
def test_changed_bytes_give_a_whole_slice_or_are_refused(at: int, removed: int, added: bytes) -> None:
    for data in (ENCODED[:at] + added + ENCODED[at + removed :], HEAD + added):
        with contextlib.suppress(FragmentDamaged):
            assert len(decode_fragment(data).body) == MIB


@pytest.mark.parametrize("transactional", [True, False])
@pytest.mark.parametrize("megabytes", [3, 9])
def test_partly_compressed_group_after_an_unfinished_one_has_its_events(
    megabytes: int, transactional: bool
) -> None:
    datas = fragments(1, megabytes * MIB, transactional=transactional)
    mixed = [*datas[:2], *compressed(datas[2:])]
    reader, found = GroupReader(log_of([*mixed[:-1], *mixed, *fragments(2, 10)]), 1), []
    while reader.has_more:
        found += [b"".join(reader.bodies(group)) for group in reader.read()]
    assert found == [
        b"".join(events(1, megabytes * MIB, transactional=transactional)),
        b"".join(events(2, 10)),
    ]


def test_one_read_decompresses_one_slice() -> None:
    parts: list[Fragment] = []
    reader = GroupReader(log_of(compressed(fragments(1, 9 * MIB))), 1, parts.append)
    for count in range(1, 10):
        reader.read()
        assert [len(part.body) for part in parts] == [MIB] * count


def test_damage_in_a_group_without_rollback_is_found_before_the_group_is_returned() -> None:
    datas = compressed(fragments(1, 9 * MIB, transactional=False))
    datas[8] = datas[8][:-1]
    reader = GroupReader(log_of(datas), 1)
    while reader.next_index < 9:
        assert reader.read() == []
    with pytest.raises(FragmentDamaged):
        reader.read()


def test_positions_and_sizes_are_the_same_and_need_no_decompression() -> None:
    def looked_up(log: MemoryLog) -> list[object]:
        heavy, index, last = [], 1, log.commit_index
        while index <= last:
            found, index = heavy_groups(log, index, last)
            heavy += found
        places = [(newest_group(log, index), newest_position(log, index)) for index in range(1, last + 1)]
        return [heavy, places, newest_writer(log)]

    datas = [*fragments(1, 10), *fragments(2, 5 * MIB), *fragments(3, 5 * MIB)[:-1]]
    with patch("lz4.block.decompress", side_effect=AssertionError):
        assert looked_up(log_of(compressed(datas))) == looked_up(log_of(datas))
