"""This module writes a small backup's file in memory."""

import io

from wolfscale.backup.format import End, Header
from wolfscale.backup.writer import BackupWriter

HEADER = Header(
    node="db2",
    server_version="10.11.19-MariaDB",
    wolfscale_version="0.1.0",
    node_account="wolfscale",
    began_at=1.0,
)


def written(*data: bytes) -> bytes:
    file = io.BytesIO()
    writer = BackupWriter(file, HEADER)
    for piece in data:
        writer.write(piece)
    writer.finish(End(gtid="0-3-7", data_bytes=writer.data_bytes, ended_at=2.0))
    return file.getvalue()


BACKUP = written(b"abc" * 1000)
