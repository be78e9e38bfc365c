"""An outside reader that a purge overtakes gets only the log's own bytes, and then an error."""

import itertools

import pytest

from tests.support.replication.written_binlog import WrittenBinlog, dump_of, packets_of
from wolfscale.mysql.binlog import dump
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.log import group_reader


def split_packets(data):
    """Return the complete packets, and the part of a packet that follows them."""
    packets = []
    while len(data) >= (end := 4 + int.from_bytes(data[:3], "little")):
        packets.append(data[:end])
        data = data[end:]
    return packets, data


def purge_before_read(log, number, entries):
    """Make the log lose so many entries, from the one that its read with this number asks for."""
    read, numbers = log.read, itertools.count()

    def purge_and_read(first, last, max_bytes):
        if next(numbers) == number:
            log.purge(min(first + entries, log.last_index + 1))
        return read(first, last, max_bytes)

    log.read = purge_and_read


@pytest.mark.parametrize("entries", [1, 1000])
@pytest.mark.parametrize("sizes", [[50], [50] * 20, [1500]], ids=["small", "large", "long event"])
async def test_purge_before_any_read_ends_the_dump_with_an_error(monkeypatch, sizes, entries):
    monkeypatch.setattr(group_reader, "READ_BYTES", 300)
    monkeypatch.setattr(group_reader, "KEPT_BYTES", 600)
    monkeypatch.setattr(dump, "PART_BYTES", 400)
    # Earlier reads find the start, and no other task runs between them.
    for number in itertools.count(2):
        binlog = WrittenBinlog()
        log, position = binlog.log, str(binlog.gtid)
        for _ in range(3):
            binlog.commit(*sizes)
        whole = await packets_of(log, position=position)
        purge_before_read(log, number, entries)
        data = await packets_of(log, position=position)
        if log.first_index == 1:
            break
        packets, unfinished = split_packets(data)
        if not unfinished:
            assert b"purged before the replica had read it" in packets.pop()
        assert whole.startswith(b"".join([*packets, unfinished]))
        with pytest.raises(ServerError, match="the log does not have"):
            await dump_of(log, position=position)
    assert number > 3
