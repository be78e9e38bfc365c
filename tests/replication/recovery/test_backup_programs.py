"""What is made of mariadb-backup's stream and of its end; a script stands for the program."""

from pathlib import Path

import pytest

from tests.support.single_server import ACCOUNT
from wolfscale.replication.recovery.backup_programs import RunningServer, send_files
from wolfscale.replication.server_errors import CloneFailed


def server(directory: Path, *lines: str) -> RunningServer:
    """One whose backup program does as told."""
    program = directory / "mariadb-backup"
    program.write_text("\n".join(["#!/bin/sh", *lines, ""]))
    program.chmod(0o755)
    return RunningServer(
        socket_path=str(directory / "mysql.sock"),
        account=ACCOUNT,
        data_directory=directory,
        owner=None,
        program=directory / "mariadbd",
    )


async def test_log_that_was_overwritten_while_it_was_copied_is_explained(tmp_path: Path) -> None:
    told = "[00] Was only able to copy log from 2532458151 to 2984174866, not 3130171109"
    pieces: list[bytes] = []

    async def send(piece: bytes) -> None:
        pieces.append(piece)

    with pytest.raises(CloneFailed, match="--innodb-log-file-size=1G"):
        await send_files(server(tmp_path, f"echo '{told}' >&2", "exit 1"), send)


async def test_program_goes_on_while_a_piece_is_sent(tmp_path: Path) -> None:
    sizes: list[int] = []

    async def send(piece: bytes) -> None:
        sizes.append(len(piece))

    await send_files(server(tmp_path, "dd if=/dev/zero bs=1M count=16"), send)
    assert sum(sizes) == 16 << 20
    assert max(sizes) > 1 << 16
