"""This module runs sysbench against the ports of one system and reads its results."""

import contextlib
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

import pymysql

HOST, USER, PASSWORD, DATABASE = "127.0.0.1", "app", "secret", "sbtest"
TABLES, ROWS = 4, 10_000
RETRIED_ERRORS = "1020,1062,1205,1213"
"""These errors come from clients that change the same rows; Galera's certification conflict is 1213."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """An endpoint names the ports on loopback over which a system's clients are spread."""

    name: str
    ports: tuple[int, ...]

    def connect(self, client: int = 0) -> pymysql.Connection:
        """Open a connection without TLS; clients get the ports in turn, by their number."""
        return pymysql.connect(
            host=HOST,
            port=self.ports[client % len(self.ports)],
            user=USER,
            password=PASSWORD,
            database=DATABASE,
            autocommit=True,
            ssl_disabled=True,
            read_timeout=60,
        )

    def execute(self, *statements: str) -> None:
        """Run statements on a new connection."""
        with self.connect() as connection:
            for statement in statements:
                connection.query(statement)


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """A result holds the transactions that succeeded, their rate, and the share of attempts that failed."""

    transactions: int
    rate: float
    retried_share: float

    def __str__(self) -> str:
        return f"{self.rate:.0f}/s, {self.retried_share:.1%} retried"


def command_for(endpoint: Endpoint, script: str, database: str = DATABASE, tables: int = TABLES) -> list[str]:
    """Return the beginning of a command line, which names the script, the tables and the login."""
    command = ["sysbench", script, f"--tables={tables}", f"--table-size={ROWS}", "--db-driver=mysql"]
    command += [f"--mysql-host={HOST}", f"--mysql-port={','.join(map(str, endpoint.ports))}"]
    return [*command, f"--mysql-user={USER}", f"--mysql-password={PASSWORD}", f"--mysql-db={database}"]


def _sysbench(endpoint: Endpoint, script: str, *arguments: str, database: str = DATABASE) -> str:
    command = command_for(endpoint, script, database, TABLES)
    done = subprocess.run([*command, *arguments], capture_output=True, text=True, check=False, timeout=120)
    if done.returncode != 0:
        output = done.stdout + done.stderr
        raise RuntimeError(f"sysbench {script} failed on {endpoint.name}:\n{output[-1500:]}")
    return done.stdout


def prepare(endpoint: Endpoint, database: str = DATABASE) -> None:
    """Create and fill sysbench's tables, with the same rows on every system."""
    _sysbench(endpoint, "oltp_read_write", "--rand-seed=1", "prepare", database=database)


@contextlib.contextmanager
def paced_updates(endpoint: Endpoint, database: str, *, tables: int, rate: int) -> Iterator[None]:
    """Commit `rate` updates of single rows a second, at random intervals, while the block runs.

    Raises:
        RuntimeError: sysbench ended before the block did; the message holds its last lines.
    """
    command = command_for(endpoint, "oltp_update_non_index", database, tables)
    command += [f"--rate={rate}", f"--threads={2 * len(endpoint.ports)}", "--time=0", "run"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield
            if process.poll() is not None:
                raise RuntimeError(
                    f"sysbench stopped writing on {endpoint.name}:\n{process.communicate()[0][-1500:]}"
                )
        finally:
            process.kill()


def run(endpoint: Endpoint, *options: str, script: str, clients: int, seconds: int) -> Result:
    """Run one script of sysbench.

    Raises:
        RuntimeError: sysbench failed; the message holds its last lines.
    """
    options += (f"--threads={clients}", f"--time={seconds}", f"--mysql-ignore-errors={RETRIED_ERRORS}")
    output = _sysbench(endpoint, script, *options, "run")
    [(transactions, rate)] = re.findall(r"transactions:\s+(\d+)\s+\(([\d.]+) per sec", output)
    [errors] = re.findall(r"ignored errors:\s+(\d+)", output)
    return Result(
        transactions=int(transactions),
        rate=float(rate),
        retried_share=int(errors) / (int(transactions) + int(errors)),
    )
