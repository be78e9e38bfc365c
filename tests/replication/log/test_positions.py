"""What stands at the end of a log."""

from tests.support.replication.logged_groups import fragments
from tests.support.replication.memory_log import MemoryLog
from wolfscale.mysql.binlog.format import BinlogFormat
from wolfscale.replication.log.positions import newest_writer

RAFTS_OWN = 1


def test_writer_of_the_newest_group_is_found_behind_its_fragments_and_other_entries() -> None:
    log = MemoryLog()
    assert newest_writer(log) == ""
    for sequence, version in ((1, "10.11.19-MariaDB"), (2, "11.8.9-MariaDB")):
        for data in fragments(
            sequence, 500, 500, slice_bytes=100, binlog_format=BinlogFormat(server_version=version)
        ):
            log.append(data, term=7)
            log.append(b"", term=7, kind=RAFTS_OWN)
        log.commit()
        assert newest_writer(log) == version
