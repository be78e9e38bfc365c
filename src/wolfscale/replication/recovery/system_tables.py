"""This module upgrades the system tables that an older MariaDB has used to the running server's version.

MariaDB leaves that to `mariadb-upgrade`, which a distribution's service normally runs; a node's server has no
such service. The program writes nothing to the binlog, so each member runs it when it starts under a new
version. The upgrade is idempotent, so an interrupted run starts over at the next start.
"""

from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.host.children import run_to_end
from wolfscale.mysql.mariadb_versions import is_newer, series_name, series_of
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.server.managed import find_program
from wolfscale.replication.mariadb.server.process import excerpt
from wolfscale.replication.recovery.decision import CloneNeeded, CloneReason
from wolfscale.replication.server_errors import ServerStartFailed

log = logs.logger("wolfscale.replication.system_tables")

_MARKS = ("mariadb_upgrade_info", "mysql_upgrade_info")
"""These files in the data directory hold the tables' version; the second name was used before 11.0."""


def tables_version(directory: Path) -> str:
    """Return the MariaDB version of a data directory's tables, or "" if it is unknown. This call blocks.

    Raises:
        OSError: the version file cannot be read.
    """
    newest = ""
    for name in _MARKS:
        path = directory / name
        if path.exists():
            found = path.read_text(errors="replace").strip()
            newest = found if not newest or is_newer(found, newest) else newest
    return newest


def mark_tables(directory: Path, version: str) -> None:
    """Record the MariaDB version of a clone's tables, which a backup omits. This call blocks.

    Raises:
        OSError: the version file cannot be written.
    """
    (directory / _MARKS[0]).write_text(version)


async def used_by_newer(database: Database) -> CloneNeeded | None:
    """Return a `CloneNeeded` if a server of a newer MariaDB series has used the data, else None."""
    used_by = await trio.to_thread.run_sync(tables_version, database.data_directory)
    if not is_newer(used_by, database.version):
        return None
    series = series_name(used_by)
    return CloneNeeded(
        reason=CloneReason.UNUSABLE,
        detail=f"MariaDB {series} has used it, and {series_name(database.version)} cannot open it: install "
        f"the packages of {series} again",
    )


async def upgrade_tables(database: Database) -> None:
    """Run `mariadb-upgrade` unless the tables are known to be of the running server's series.

    Raises:
        ServerStartFailed: the upgrade failed; the server must not be used.
        ServerUnsupported: the program is not installed.
        OSError: the disk failed.
    """
    before = await trio.to_thread.run_sync(tables_version, database.data_directory)
    if series_of(before) == series_of(database.version):
        return
    program = await trio.to_thread.run_sync(find_program, "mariadb-upgrade", database.server.program)
    log.info("upgrading MariaDB's tables", before=before or "unknown", now=database.version)
    started = trio.current_time()
    account = database.account
    with database.waits.on(
        f"{program.name} is upgrading MariaDB's system tables to {series_name(database.version)}"
    ):
        code, output = await run_to_end(
            [
                str(program),
                "--no-defaults",
                f"--socket={database.socket_path}",
                f"--user={account.user}",
                "--skip-ssl",
                "--force",
                "--silent",
            ],
            working_directory="/",
            # A password option is passed on to other programs, which misread some characters.
            variables={"MYSQL_PWD": account.password},
        )
    if code != 0:
        raise ServerStartFailed(
            f"{program} could not upgrade the system tables from {before or 'an unknown version'} to "
            f"{database.version} (exit code {code}):\n{excerpt(output)}",
            output,
        )
    log.info("upgraded MariaDB's tables", seconds=round(trio.current_time() - started, 3))
