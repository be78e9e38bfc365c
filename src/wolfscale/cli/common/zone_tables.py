"""This module loads MariaDB's time zone tables for the whole cluster from one machine's zoneinfo files.

`mariadb-tzinfo-to-sql` emits 7,000 statements for that. The tables are non-transactional, so each statement
would wait for a majority of the nodes separately. This module inserts the same rows in a few statements.
"""

import re
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from wolfscale.cluster.client.as_owner import run_on_leader
from wolfscale.config import Config
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Connection

PROGRAM = "mariadb-tzinfo-to-sql"
Zone = re.Match[str]
"""A zone is matched in the output of `mariadb-tzinfo-to-sql`: its leap second flag, then its rows."""
NOT_ZONES = ("posix/", "right/")
"""These directories are skipped because they duplicate all zones, without and with leap seconds."""

_ZONE = re.compile(
    r"INSERT INTO time_zone \(Use_leap_seconds\) VALUES \('([YN])'\);(.*?)(?=INSERT INTO time_zone \(|\Z)",
    re.DOTALL,
)
_ROWS = re.compile(r"INSERT INTO (time_zone_\w+) (\([^)]*\)) VALUES\s*(.*?)\s*;", re.DOTALL)


class NoTimeZones(WolfScaleError):
    """The machine lacks the time zone files, or the program that reads them."""


def read_zones(directory: Path) -> Sequence[Zone]:
    """Read the time zones in a zoneinfo directory with a blocking call of `mariadb-tzinfo-to-sql`.

    Raises:
        NoTimeZones: the directory has no time zones, or the program is missing.
    """
    program = shutil.which(PROGRAM)
    if program is None:
        raise NoTimeZones(f"{PROGRAM} is not installed: install the package mariadb-client")
    if not directory.is_dir():
        raise NoTimeZones(
            f"there is no directory {directory}: install the package tzdata, or name another one"
        )
    # The program warns about each file that is not a time zone.
    found = subprocess.run([program, str(directory)], capture_output=True, text=True, check=False)
    zones = [zone for zone in _ZONE.finditer(found.stdout) if not _name(zone).startswith(NOT_ZONES)]
    if not zones:
        raise NoTimeZones(
            f"{directory} has no time zones: install the package tzdata, or name another directory"
        )
    return zones


async def load(config: Config, zones: Sequence[Zone]) -> None:
    """Replace the time zones on all of the cluster's servers with the given ones.

    Raises:
        NoLeader: no node accepts writes now.
        ServerError: the leader's MariaDB refused a statement.
    """

    async def work(connection: Connection) -> Sequence[str]:
        return list(statements(zones))

    await run_on_leader(config, work)


def statements(zones: Sequence[Zone]) -> Iterator[str]:
    """Yield the statements that fill new time zone tables and swap them in with a single RENAME TABLE."""
    columns = {"time_zone": "(Time_zone_id, Use_leap_seconds)"}
    rows: dict[str, list[str]] = {"time_zone": []}
    for id, zone in enumerate(zones, 1):
        rows["time_zone"].append(f"({id}, '{zone[1]}')")
        for table, names, values in _ROWS.findall(zone[2]):
            columns[table] = names
            rows.setdefault(table, []).append(values.replace("@time_zone_id", str(id)))
    for table, names in columns.items():
        yield f"CREATE OR REPLACE TABLE mysql.new_{table} LIKE mysql.{table}"
        yield f"INSERT INTO mysql.new_{table} {names} VALUES {', '.join(rows[table])}"
    yield "DROP TABLE IF EXISTS " + ", ".join(f"mysql.old_{table}" for table in columns)
    moves = [f"mysql.{table} TO mysql.old_{table}, mysql.new_{table} TO mysql.{table}" for table in columns]
    yield "RENAME TABLE " + ", ".join(moves)
    yield "DROP TABLE " + ", ".join(f"mysql.old_{table}" for table in columns)


def _name(zone: Zone) -> str:
    return zone[2].partition("INSERT INTO time_zone_name (Name, Time_zone_id) VALUES ('")[2]
