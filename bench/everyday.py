"""This benchmark times a dump and a schema file, each run by MariaDB's own client."""

import itertools
import subprocess
import time
from functools import partial
from pathlib import Path

import trio

from bench import page
from bench.scale import Scale
from bench.sysbench import DATABASE, HOST, PASSWORD, USER, Endpoint
from bench.systems import Systems, proxies

INSERTS_PER_TABLE = 6
_database_numbers = itertools.count()


def client_command(program: str, port: int, *arguments: str) -> list[str]:
    """Return the command line with which one of MariaDB's client programs logs in at a port."""
    login = [f"-h{HOST}", f"-P{port}", f"-u{USER}", f"-p{PASSWORD}", "--skip-ssl"]
    return [program, "--no-defaults", *login, *arguments]


def write_dump(endpoint: Endpoint, directory: Path, scale: Scale) -> Path:
    """Have mariadb-dump write a table of orders at its defaults, which give INSERTs of nearly 1 MiB."""
    endpoint.execute(
        "CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, customer_id INT, total DECIMAL(10, 2), "
        "state VARCHAR(9), at TIMESTAMP, comment VARCHAR(200), KEY (customer_id))",
        "INSERT INTO orders (customer_id, total, state, at, comment) "
        "SELECT seq % 9999, seq % 1000 + 0.5, 'paid', '2024-02-01 10:11:12', "
        "CONCAT('order no ', MD5(seq), ' it''s ', REPEAT('x', seq % 60)) "
        f"FROM seq_1_to_{scale.dump_rows}",
    )
    path = directory / "dump.sql"
    with path.open("wb") as file:
        subprocess.run(
            client_command("mariadb-dump", endpoint.ports[0], DATABASE, "orders"), stdout=file, check=True
        )
    return path


def write_schema(directory: Path, scale: Scale) -> Path:
    """Write a file like the one that installs an application: DDL, then single INSERTs."""
    tables = [
        f"CREATE TABLE app_{number} (id INT AUTO_INCREMENT PRIMARY KEY, name VARCHAR(80) NOT NULL, "
        "owner INT, changed TIMESTAMP DEFAULT CURRENT_TIMESTAMP, UNIQUE (name), KEY (owner));\n"
        for number in range(scale.schema_tables)
    ]
    inserts = [
        f"INSERT INTO app_{number % len(tables)} (name, owner) VALUES ('setting {number}', 1);\n"
        for number in range(INSERTS_PER_TABLE * len(tables))
    ]
    path = directory / "schema.sql"
    path.write_text("".join(tables + inserts), encoding="utf-8")
    return path


def run_file(endpoint: Endpoint, path: Path) -> float:
    """Return the seconds that MariaDB's client takes to run a file in a new database."""
    # No database is replaced, since the followers would still be dropping it during the measurement.
    database = f"restored_{next(_database_numbers)}"
    endpoint.execute(f"CREATE DATABASE {database}")
    with path.open("rb") as file:
        began = time.perf_counter()
        subprocess.run(client_command("mariadb", endpoint.ports[0], database), stdin=file, check=True)
        return time.perf_counter() - began


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Time both files on the single server, through the leader and through a follower."""
    await systems.start()
    endpoints = (systems.single, *await proxies(systems.cluster))
    dump = await trio.to_thread.run_sync(write_dump, systems.single, systems.directory, scale)
    schema, tables = write_schema(systems.directory, scale), scale.schema_tables
    files = {
        f"a dump of {scale.dump_rows:,} rows, {dump.stat().st_size / 1e6:.1f} MB": dump,
        f"a schema file: {tables} tables, {INSERTS_PER_TABLE * tables} INSERTs": schema,
    }
    table = []
    for label, path in files.items():
        seconds = await systems.take_turns(label, partial(run_file, path=path), endpoints, scale.rounds)
        table.append([label, *page.compared(seconds, ".2f")])
    return {"rows": page.rows(table)}
