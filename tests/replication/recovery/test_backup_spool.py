"""A spool returns what was put, in order, and keeps to its share of memory and disk."""

import os
import random
import shutil
from contextlib import suppress
from pathlib import Path

import pytest

from wolfscale.replication.recovery import backup_spool
from wolfscale.replication.recovery.backup_spool import Spool
from wolfscale.replication.server_errors import CloneFailed


def bytes_on_disk(directory):
    """Return the size of the files in a directory that this process has open."""
    total = 0
    for link in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):
            if link.readlink().parent == directory:
                total += link.stat().st_size
    return total


@pytest.mark.parametrize("seed", range(3))
async def test_spool_keeps_the_order_and_its_files_do_not_grow_with_the_stream(seed, tmp_path, monkeypatch):
    monkeypatch.setattr(backup_spool, "MEMORY_BYTES", 100)
    monkeypatch.setattr(backup_spool, "RESERVE_BYTES", 0)
    rng, put, got, peak = random.Random(seed), bytearray(), bytearray(), 0
    async with Spool(tmp_path, 40) as spool:
        for _ in range(10):
            backlog = rng.choice([1, 90, 600])
            for _ in range(20):
                put += (data := rng.randbytes(rng.randint(1, 99)))
                await spool.put(data)
                peak = max(peak, spool.size_bytes)
                assert spool.size_bytes - 200 < bytes_on_disk(tmp_path) <= 2 * peak
                while spool.size_bytes >= backlog:
                    got += (piece := await spool.get())
                    assert 0 < len(piece) <= 40
        assert os.listdir(tmp_path) == []
        while spool.size_bytes:
            got += await spool.get()
        assert not bytes_on_disk(tmp_path)
    assert got == put


async def test_spool_gives_up_its_files_when_others_fill_the_disk(tmp_path, monkeypatch):
    monkeypatch.setattr(backup_spool, "MEMORY_BYTES", 2)
    monkeypatch.setattr(backup_spool, "RESERVE_BYTES", 0)
    async with Spool(tmp_path, 40) as spool:
        await spool.put(b"first")
        await spool.put(b"second")
        await spool.check_disk()
        monkeypatch.setattr(backup_spool, "RESERVE_BYTES", shutil.disk_usage(tmp_path).total)
        assert await spool.allowance_bytes() == 1
        with pytest.raises(CloneFailed, match="Make room"):
            await spool.check_disk()
    assert not bytes_on_disk(tmp_path)
