"""This module lists the work that `features` times, as a user does it with a cluster and with one MariaDB."""

import contextlib
import http.client
import itertools
import json
import random
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import cache, partial
from http import HTTPStatus

import trio

from bench.connector import Connector
from bench.everyday import client_command
from bench.feature_systems import Cluster, System
from bench.round_trips import ROUND_TRIP_SECONDS
from bench.sysbench import HOST
from wolfscale.demo.accounts import DATABASE

PRODUCTS, EVENTS, MODELS = 1000, 100_000, 10
BATCH_UPDATES, BATCH_INSERTS, RESULT_ROWS, CURSOR_ROWS, CLIENTS = 500, 1000, 10_000, 10, 8
PRODUCT_TABLE = (
    "CREATE TABLE product (id INT PRIMARY KEY, sold INT, code CHAR(32)) "
    f"SELECT seq AS id, 0 AS sold, MD5(seq) AS code FROM seq_1_to_{PRODUCTS}"
)
LARGE_RESULT = f"SELECT * FROM history LIMIT {RESULT_ROWS}"

_random = random.Random(0)
_numbers = itertools.count(1)


def tables(tenants: int) -> list[str]:
    """Return the statements that create all tables. They may run in any order."""
    return [
        PRODUCT_TABLE,
        "CREATE TABLE sale (id INT PRIMARY KEY, product INT, buyer VARCHAR(40))",
        "CREATE TABLE history (id INT PRIMARY KEY, amount INT, note VARCHAR(40)) "
        "SELECT seq AS id, seq * 7919 % 100003 AS amount, LEFT(SHA1(seq), 1 + seq % 30) AS note "
        f"FROM seq_1_to_{EVENTS}",
        *(
            "CREATE DATABASE IF NOT EXISTS tenants; "
            f"CREATE TABLE tenants.tenant_{number} (id INT PRIMARY KEY, kind INT, name CHAR(32), KEY (kind)) "
            "SELECT seq AS id, seq % 3 AS kind, MD5(seq) AS name FROM seq_1_to_10"
            for number in range(tenants)
        ),
    ]


@dataclass(frozen=True, slots=True, kw_only=True)
class Turn[S: System]:
    """A turn holds what one measurement of a feature may use.

    Attributes:
        system: This system is measured.
        client: This connection to it is open.
        count: The work is to be done this many times.
        tenants: The database `tenants` has this many tables.
    """

    system: S
    client: Connector
    count: int
    tenants: int


type Work[S: System] = Callable[[Turn[S]], float | None]
"""Work may return the seconds that count in place of its own duration."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Feature:
    """A feature is one row of the table.

    Attributes:
        work: This is what a user of one MariaDB does, if there is such a thing.
        on_cluster: A user of a cluster does this instead.
        before: This work precedes each turn, and is not measured.
        count: A turn does the work this many times, and the figures are for one time.
        once: The work takes so long that it gets only one round.
        compress: The client asks for compression.
        delayed: The nodes are far from each other.
    """

    work: Work[System] | None
    on_cluster: Work[Cluster] | None = None
    before: Callable[[Turn[System]], object] | None = None
    count: int = 1
    once: bool = False
    compress: bool = False
    delayed: bool = False


def _key() -> int:
    return _random.randint(1, PRODUCTS)


def _select() -> str:
    return f"SELECT code FROM product WHERE id = {_key()}"


def _update() -> str:
    return f"UPDATE product SET sold = sold + 1 WHERE id = {_key()}"


def _updates() -> list[str]:
    return [_update() for _ in range(BATCH_UPDATES)]


def _sale() -> dict[str, object]:
    return {"id": next(_numbers), "product": _key(), "buyer": f"buyer {_key()}"}


def _insert(rows: int = 1) -> str:
    return f"INSERT INTO sale VALUES {', '.join(str(tuple(_sale().values())) for _ in range(rows))}"


def _sql(request: Callable[[], Sequence[str]]) -> Work[System]:
    def work(turn: Turn[System]) -> None:
        for _ in range(turn.count):
            turn.client.run(*request())

    return work


def _http(path: str, body: Callable[[], object]) -> Work[Cluster]:
    def work(turn: Turn[Cluster]) -> None:
        with contextlib.closing(http.client.HTTPConnection(HOST, turn.system.follower.http_port)) as client:
            for _ in range(turn.count):
                client.request(
                    "POST", path, json.dumps(body()).encode(), {"Content-Type": "application/json"}
                )
                response = client.getresponse()
                text = response.read()
                if response.status != HTTPStatus.OK:
                    raise RuntimeError(f"POST {path} got the status {response.status}: {text[:500]!r}")

    return work


def _shared[S: System](work: Work[S]) -> Work[S]:
    """Return work that several clients divide among themselves."""

    def share(turn: Turn[S]) -> None:
        with Connector(turn.system.port) as client:
            work(replace(turn, client=client, count=turn.count // CLIENTS))

    def whole(turn: Turn[S]) -> None:
        with ThreadPoolExecutor(CLIENTS) as threads:
            list(threads.map(share, [turn] * CLIENTS))

    return whole


def _without_key_checks(turn: Turn[System], statement: str) -> None:
    statements = (statement.format(f"model_{number}") for number in range(MODELS))
    turn.client.run("SET foreign_key_checks = 0", *statements, "SET foreign_key_checks = 1")


def _migrate(turn: Turn[System]) -> None:
    """Run three DDL statements for each model, then inspect it and record the step, as frameworks do."""
    for number in range(MODELS):
        table = f"model_{number}"
        turn.client.run(
            f"CREATE TABLE {table} (id BIGINT AUTO_INCREMENT PRIMARY KEY, title VARCHAR(80), parent BIGINT)",
            f"CREATE INDEX by_title ON {table} (title)",
            f"ALTER TABLE {table} ADD FOREIGN KEY (parent) REFERENCES model_{max(0, number - 1)} (id)",
            f"SHOW FULL COLUMNS FROM {table}",
            _insert(),
        )


def _pipeline(turn: Turn[System]) -> None:
    turn.client.run("BEGIN")
    turn.client.pipeline(_updates())
    turn.client.run("COMMIT")


def _fetch(turn: Turn[System]) -> None:
    turn.client.fetch(f"SELECT * FROM history LIMIT {turn.count * CURSOR_ROWS}", CURSOR_ROWS)


def _show_tables(turn: Turn[System]) -> None:
    numbers = (_random.randrange(turn.tenants) for _ in range(turn.count))
    turn.client.run(*(f"SHOW CREATE TABLE tenants.tenant_{number}" for number in numbers))


@cache
def _dump(system: System) -> bytes:
    names = (f"tenant_{number}" for number in range(MODELS))
    return system.command(*client_command("mariadb-dump", system.port, "tenants", *names))


def _load_dump(turn: Turn[System]) -> None:
    turn.system.command(*client_command("mariadb", turn.system.port, DATABASE), given=_dump(turn.system))


def _checksum(turn: Turn[System], names: Iterable[str]) -> None:
    turn.client.run(f"CHECKSUM TABLE {', '.join(names)} EXTENDED")


def _server_status(turn: Turn[System]) -> None:
    turn.system.command(*client_command("mariadb-admin", turn.system.port, "status"))


def _switch_over(turn: Turn[Cluster]) -> float:
    """Return the longest time between two commits of a client while its node becomes the leader."""
    system, commits = turn.system, [time.perf_counter()]
    with ThreadPoolExecutor(1) as threads:
        command = threads.submit(system.wolfscale, "switch-over", "--to", system.follower.name)
        ended = False
        while not ended:
            ended = command.done()
            turn.client.run(_update())
            commits.append(time.perf_counter())
            time.sleep(0.01)
        command.result()
    trio.from_thread.run(system.find_roles)
    return max(later - earlier for earlier, later in itertools.pairwise(commits))


_SELECTS = _sql(lambda: [_select()])
_QUERIES = _http("/query", lambda: {"sql": "SELECT code FROM product WHERE id = ?", "parameters": [_key()]})
_BATCHES = {
    f"batch: {BATCH_UPDATES} `UPDATE`s in one text": Feature(
        work=_sql(lambda: ["BEGIN", "; ".join(_updates()), "COMMIT"])
    ),
    f"batch: {BATCH_UPDATES} `UPDATE`s, pipelined": Feature(work=_pipeline),
}
FEATURES: dict[str, Feature] = {
    "short: a point select": Feature(work=_SELECTS, count=300),
    "short: an `UPDATE`": Feature(work=_sql(lambda: [_update()]), count=50),
    "DDL: a statement of a migration": Feature(
        work=_migrate,
        before=partial(_without_key_checks, statement="DROP TABLE IF EXISTS {}"),
        count=3 * MODELS,
    ),
    "DDL: `TRUNCATE`": Feature(
        work=partial(_without_key_checks, statement="TRUNCATE {}"),
        before=partial(_without_key_checks, statement="CREATE TABLE IF NOT EXISTS {} LIKE product"),
        count=MODELS,
    ),
    "DDL: a small table of a dump": Feature(
        work=_load_dump, before=lambda turn: _dump(turn.system), count=MODELS, once=True
    ),
    **_BATCHES,
    **{
        f"{name}, {1000 * ROUND_TRIP_SECONDS:g} ms between nodes": replace(each, delayed=True, once=True)
        for name, each in _BATCHES.items()
    },
    f"HTTP: a batch of {BATCH_INSERTS:,} inserts": Feature(
        work=_sql(lambda: [_insert(BATCH_INSERTS)]),
        on_cluster=_http(
            "/write/batch",
            lambda: {
                "writes": [
                    {"kind": "insert", "table": "sale", "values": _sale()} for _ in range(BATCH_INSERTS)
                ]
            },
        ),
    ),
    "HTTP: an insert": Feature(
        work=_sql(lambda: [_insert()]),
        on_cluster=_http("/write/insert", lambda: {"table": "sale", "values": _sale()}),
        count=30,
    ),
    "HTTP: a point query": Feature(work=_SELECTS, on_cluster=_QUERIES, count=60),
    f"HTTP: a point query, {CLIENTS} clients": Feature(
        work=_shared(_SELECTS), on_cluster=_shared(_QUERIES), count=25 * CLIENTS
    ),
    f"HTTP: a query of {RESULT_ROWS:,} rows": Feature(
        work=_sql(lambda: [LARGE_RESULT]),
        on_cluster=_http("/query", lambda: {"sql": LARGE_RESULT, "max_rows": RESULT_ROWS}),
        count=2,
    ),
    "session: `GET_LOCK` and `RELEASE_LOCK`": Feature(
        work=_sql(lambda: ["SELECT GET_LOCK('report', 5)", "SELECT RELEASE_LOCK('report')"]), count=80
    ),
    "session: `LOCK TABLES`, `UPDATE`, `UNLOCK TABLES`": Feature(
        work=_sql(lambda: ["LOCK TABLES product WRITE", _update(), "UNLOCK TABLES"]), count=20
    ),
    f"session: a cursor's fetch of {CURSOR_ROWS} rows": Feature(work=_fetch, count=300),
    "session: `SHOW CREATE TABLE` of any small table": Feature(work=_show_tables, count=80),
    "session: a point select with compression": Feature(work=_SELECTS, count=300, compress=True),
    "command: `verify` of all small tables": Feature(
        work=lambda turn: _checksum(turn, (f"tenants.tenant_{number}" for number in range(turn.tenants))),
        on_cluster=lambda turn: turn.system.wolfscale("verify", "tenants", "--percent", "100"),
        once=True,
    ),
    f"command: `verify` of {EVENTS:,} rows": Feature(
        work=partial(_checksum, names=["history"]),
        on_cluster=lambda turn: turn.system.wolfscale("verify", f"{DATABASE}.history", "--percent", "100"),
        once=True,
    ),
    "command: `status`": Feature(
        work=_server_status, on_cluster=lambda turn: turn.system.wolfscale("status")
    ),
    # These two leave caches empty, so they come last.
    "node: a restart": Feature(work=lambda turn: turn.system.restart(), once=True),
    "node: a writer's pause in a switchover": Feature(work=None, on_cluster=_switch_over, once=True),
}
