"""A managed server's fresh data directory: made the same way on every version, whole or not at all."""

from pathlib import Path

import pytest
import trio

from tests.support.single_server import ACCOUNT
from wolfscale.replication.mariadb.server.data_directory import create_data_directory
from wolfscale.replication.server_errors import DataDirectoryUnusable

KNOWN_TO_THE_OLDEST = {
    "--no-defaults",
    "--datadir",
    "--auth-root-authentication-method",
    "--skip-test-db",
    "--skip-name-resolve",
}
"""Options of mariadb-install-db in 10.6; it gives others to the server, which ends at one that it lacks."""


def _program(path: Path, *lines: str) -> Path:
    path.write_text("\n".join(["#!/bin/sh", *lines, ""]))
    path.chmod(0o755)
    return path


@pytest.mark.parametrize("succeeds", [True, False])
async def test_data_directory_whose_last_statements_fail_is_not_there(tmp_path: Path, succeeds: bool) -> None:
    installer = _program(
        tmp_path / "installer", f'mkdir "{tmp_path}/mysql.new"; echo "$@" > {tmp_path}/options'
    )
    server = _program(tmp_path / "server", f"cat > {tmp_path}/statements", f"exit {0 if succeeds else 1}")

    async def create() -> None:
        await create_data_directory(
            tmp_path / "mysql",
            installer=installer,
            program=server,
            options=[],
            temporary_directory=tmp_path,
            owner=None,
            account=ACCOUNT,
        )

    if succeeds:
        await create()
    else:
        with pytest.raises(DataDirectoryUnusable, match="exit code 1"):
            await create()
    assert await trio.Path(tmp_path / "mysql").exists() == succeeds
    assert "CREATE TABLE IF NOT EXISTS wolfscale.term" in await trio.Path(tmp_path / "statements").read_text()
    options = (await trio.Path(tmp_path / "options").read_text()).split()
    assert {option.split("=")[0] for option in options} <= KNOWN_TO_THE_OLDEST
