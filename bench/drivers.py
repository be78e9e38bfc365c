"""This benchmark counts which reads of real drivers' and ORMs' transactions run on a follower."""

import os
import shutil
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

import trio

from bench import page
from bench.scale import Scale
from bench.sysbench import DATABASE, HOST, PASSWORD, USER, Endpoint
from bench.systems import Systems, leader_and_follower, proxies
from tests.compat import compat_environment
from wolfscale.demo import DemoCluster

TOOLS = {"javac": "default-jdk-headless", "npm": "npm"}
"""Debian's package is installed only if its program is missing."""
CONNECTOR_J = "/usr/share/java/mariadb-java-client.jar"
NODE_PACKAGES = ("sequelize@6", compat_environment.MYSQL2)
NODE_DIRECTORY = compat_environment.DIRECTORY / "sequelize"
CLIENTS = Path(__file__).with_name("clients")
READS = 5
"""A transaction of the programs in `CLIENTS` reads one row from each of the first five tables."""
REQUESTS = ((0, 1, *range(2, 10)), (0, 1, *range(10, 18)))
"""Each of two kinds of request reads the tables with these numbers."""
TABLES = [f"entity_{number}" for number in range(18)]
READ_COMMITTED = "READ COMMITTED"

Client = Callable[[Endpoint, int], int]
"""A client runs a number of transactions, and returns the number of their reads."""


def install() -> None:
    """Install the drivers that are missing, beside those of the compatibility tests."""
    tools = [package for program, package in TOOLS.items() if not shutil.which(program)]
    subprocess.run([page.ROOT / "docker" / "install-packages", "libmariadb-java", *tools], check=True)
    compat_environment.python_drivers()
    if not (NODE_DIRECTORY / "node_modules" / "sequelize").exists():
        NODE_DIRECTORY.mkdir(parents=True, exist_ok=True)
        command = ["npm", "install", "--silent", "--no-audit", "--no-fund", "--prefix", NODE_DIRECTORY]
        subprocess.run([*command, *NODE_PACKAGES], check=True)


def _program(*command: str | Path, variant: tuple[str, ...] = ()) -> Client:
    def run(endpoint: Endpoint, transactions: int) -> int:
        arguments = (HOST, str(endpoint.ports[0]), USER, PASSWORD, DATABASE, str(transactions), *variant)
        environment = {**os.environ, "NODE_PATH": str(NODE_DIRECTORY / "node_modules")}
        subprocess.run([*command, *arguments], env=environment, check=True, timeout=120)
        return READS * transactions

    return run


def _jdbc(variant: str) -> Client:
    return _program("java", "-cp", CONNECTOR_J, CLIENTS / "JdbcReads.java", variant=(variant,))


def _two_kinds_of_request(endpoint: Endpoint, transactions: int) -> int:
    with endpoint.connect() as connection:
        connection.autocommit(False)
        for key in range(1, transactions + 1):
            for number in REQUESTS[key % 2]:
                connection.query(f"SELECT name FROM {TABLES[number]} WHERE id = {key}")
            connection.commit()
    return len(REQUESTS[0]) * transactions


_sequelize = partial(_program, "node", CLIENTS / "sequelize_reads.cjs")
WORK: dict[str, Client] = {
    "Django with mysqlclient": _program(compat_environment.PYTHON, CLIENTS / "django_reads.py"),
    "SQLAlchemy with PyMySQL": _program(compat_environment.PYTHON, CLIENTS / "sqlalchemy_reads.py"),
    "Sequelize with mysql2": _sequelize(),
    "… with an `isolationLevel`": _sequelize(variant=(READ_COMMITTED,)),
    "MariaDB Connector/J": _jdbc("plain"),
    "… with `setQueryTimeout`": _jdbc("timeout"),
    "… with `SET TRANSACTION READ ONLY`": _jdbc("SET TRANSACTION READ ONLY"),
    "… with `SET TRANSACTION ISOLATION LEVEL`": _jdbc(f"SET TRANSACTION ISOLATION LEVEL {READ_COMMITTED}"),
    "… with `setTransactionIsolation` before and after": _jdbc("isolation"),
    "two kinds of request that begin alike and read ten tables each": _two_kinds_of_request,
}


def create_tables(endpoint: Endpoint, rows: int) -> None:
    """Create and fill the tables that the clients read."""
    for table in TABLES:
        endpoint.execute(
            f"CREATE TABLE {table} (id INT PRIMARY KEY, name CHAR(32))",
            f"INSERT INTO {table} SELECT seq, MD5(seq) FROM seq_1_to_{rows}",
        )


async def _rows_read(cluster: DemoCluster, number: int) -> int:
    sql = "SELECT SUM(ROWS_READ) FROM information_schema.TABLE_STATISTICS WHERE TABLE_NAME LIKE 'entity%'"
    [(rows,)] = await cluster.query(number, sql)
    return int(rows or 0)


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Run each client through a follower, and ask the servers how many of its rows each has read."""
    await trio.to_thread.run_sync(install)
    await systems.start()
    cluster = systems.cluster
    numbers = await leader_and_follower(cluster)
    leader, follower = await proxies(cluster)
    await trio.to_thread.run_sync(create_tables, leader, scale.driver_transactions)
    await systems.wait_level()
    # A row that the follower has read may be read again on the leader, so both are asked.
    for number in numbers:
        await cluster.query(number, "SET GLOBAL userstat = ON")
    table = []
    for label, client in WORK.items():
        before = [await _rows_read(cluster, number) for number in numbers]
        reads = await trio.to_thread.run_sync(client, follower, scale.driver_transactions)
        after = [await _rows_read(cluster, number) for number in numbers]
        on_leader, local = ((new - old) / reads for old, new in zip(before, after, strict=True))
        table.append([label, f"{local:.0%}", f"{on_leader:.0%}"])
        print(*table[-1], flush=True)
    for number in numbers:
        await cluster.query(number, "SET GLOBAL userstat = OFF")
    return {"rows": page.rows(table), "transactions": scale.driver_transactions}
