"""This benchmark measures what statements of the shapes that frameworks send cost the proxies."""

import random
import statistics
import time
from collections.abc import Callable, Iterable, Sequence

import pymysql
import trio

from bench import page
from bench.processor_time import processes, seconds_of
from bench.scale import Scale
from bench.sysbench import DATABASE, Endpoint
from bench.systems import Systems, proxies

ROWS, ALIASES = 1000, 20_000
FIELDS = [f"field_of_the_model_{number}" for number in range(60)]
SCHEMA = (
    "CREATE TABLE stock (id INT PRIMARY KEY, amount INT, code CHAR(32))",
    f"INSERT INTO stock SELECT seq, 0, MD5(seq) FROM seq_1_to_{ROWS}",
    f"CREATE TABLE model (id INT PRIMARY KEY, {', '.join(f'{field} INT' for field in FIELDS)})",
    f"INSERT INTO model (id) SELECT seq FROM seq_1_to_{ROWS}",
    "CREATE TABLE document (id INT PRIMARY KEY, body MEDIUMTEXT)",
    "CREATE PROCEDURE look_up(wanted INT) READS SQL DATA SELECT code FROM stock WHERE id = wanted",
    "CREATE PROCEDURE restock(wanted INT) UPDATE stock SET amount = amount + 1 WHERE id = wanted",
)
SEARCH = "a search form with 10 to 50 conditions"
JSON = r"{\"size\": \"large\"}, " * 1300

Shape = Callable[[int], Sequence[str]]
"""A shape returns the statements of a request, given a number that no other request of the shape has."""

_random = random.Random(0)


def _key() -> int:
    return _random.randint(1, ROWS)


def _token(size: int = 16) -> str:
    return _random.randbytes(size).hex()


def _up_to(most: int, term: Callable[[], object], separator: str = ", ") -> str:
    return separator.join(str(term()) for _ in range(_random.randint(1, most)))


def _fields(name: str, count: int) -> str:
    return ", ".join(f"`{name}`.`{field}` AS `{name}_{field}`" for field in FIELDS[:count])


def _point() -> str:
    return f"SELECT code FROM stock WHERE id = {_key()}"


def _update() -> str:
    return f"UPDATE stock SET amount = amount + 1 WHERE id = {_key()}"


def _load(table: str = "model", alias: str = "") -> str:
    name, source = (alias, f"`{table}` `{alias}`") if alias else (table, f"`{table}`")
    return f"SELECT {_fields(name, 15)} FROM {source} WHERE `{name}`.`id` = {_key()}"


def _join() -> str:
    fields = ", ".join(_fields(alias, len(FIELDS)) for alias in "xyz")
    return f"SELECT {fields} FROM model x JOIN model y USING (id) JOIN model z USING (id) WHERE id = {_key()}"


def _count(condition: str) -> str:
    return f"SELECT COUNT(*) FROM stock WHERE {condition}"


def _composite_key() -> str:
    return f"(id = {_key()} AND amount {_random.choice(('= 0', '= 1', 'IS NULL'))})"


def _search() -> str:
    """Return a query with so many kinds of conditions that its structure hardly ever recurs."""
    kinds = ("= 1", "<> 1", "< 9", "> 0", ">= 1", "IS NULL", "IN (1, 2)", "LIKE '1%'", "BETWEEN 1 AND 9")
    fields = _random.sample(FIELDS, _random.randint(10, 50))
    conditions = "".join(f" AND {field} {_random.choice(kinds)}" for field in fields)
    return f"SELECT id FROM model WHERE id = {_key()}{conditions}"


def _in_savepoint() -> list[str]:
    name = f"`s{_token(6)}_x1`"
    return [f"SAVEPOINT {name}", _point(), f"RELEASE SAVEPOINT {name}"]


def _bulk_update() -> str:
    keys = [_key() for _ in range(_random.randint(1, 200))]
    cases = " ".join(f"WHEN (id = {key}) THEN {_key()}" for key in keys)
    return f"UPDATE stock SET amount = CASE {cases} END WHERE id IN ({', '.join(map(str, keys))})"


def _tenant(number: int) -> str:
    return f"tenant_{number}_posts"


POINT_SELECT, TENANTS = "point select", "… on a tenant's table that was not read before"
SHAPES: dict[str, Shape] = {
    POINT_SELECT: lambda _: [_point()],
    "an ORM's SELECT, 1 KiB": lambda _: [_load()],
    "… with a trace id in a comment": lambda _: [f"{_load()} /*traceparent='00-{_token()}-01'*/"],
    "… with a request id in front": lambda _: [f"/* request:{_token()} */ {_load()}"],
    "… with a fresh alias": lambda _: [_load(alias=f"t_{_token(4)}")],
    f"… with one of {ALIASES:,} tenants' names as its alias": lambda _: [
        _load(alias=_tenant(_random.randrange(ALIASES)))
    ],
    TENANTS: lambda number: [_load(_tenant(number))],
    "an ORM's join, 10 KiB": lambda _: [_join()],
    "`IN` with 1 to 500 numbers": lambda _: [_count(f"id IN ({_up_to(500, _key)})")],
    "`IN` with 1 to 500 strings": lambda _: [
        _count(f"id = 1 AND code IN ({_up_to(500, lambda: repr(_token()))})")
    ],
    "`OR` of 1 to 100 composite keys": lambda _: [_count(_up_to(100, _composite_key, " OR "))],
    SEARCH: lambda _: [_search()],
    f"a result of {ROWS:,} rows": lambda _: ["SELECT id, amount FROM stock"],
    "`SQL_CALC_FOUND_ROWS`, then `FOUND_ROWS()`": lambda _: [
        "SELECT SQL_CALC_FOUND_ROWS id FROM stock WHERE id < 30 LIMIT 5",
        "SELECT FOUND_ROWS()",
    ],
    "two `SET`s and a read": lambda number: [
        "SET NAMES utf8mb4",
        f"SET time_zone = '+0{number % 4}:00'",
        _point(),
    ],
    "a user variable and a read": lambda _: [f"SET @wanted = {_key()}", _count("id = @wanted")],
    "`USE` and a read": lambda _: [f"USE {DATABASE}", _point()],
    "a transaction of ten reads": lambda _: ["BEGIN", *(_point() for _ in range(10)), "COMMIT"],
    "Spring's read-only transaction of two reads": lambda _: [
        *("SET SESSION TRANSACTION READ ONLY", "SET autocommit=0", _point(), _point()),
        *("COMMIT", "SET autocommit=1", "SET SESSION TRANSACTION READ WRITE"),
    ],
    "savepoints with fresh names": lambda _: ["BEGIN", *_in_savepoint(), *_in_savepoint(), "COMMIT"],
    "`UPDATE`": lambda _: [_update()],
    "`UPDATE`, then a read": lambda _: [_update(), _point()],
    "`UPDATE` with `CASE` for 1 to 200 rows": lambda _: [_bulk_update()],
    "an upsert of 30 KiB of JSON": lambda number: [
        f"INSERT INTO document VALUES ({number % 20}, '{JSON}{number}') "
        "ON DUPLICATE KEY UPDATE body = VALUES(body)"
    ],
    "`CALL` that reads": lambda _: [f"CALL look_up({_key()})"],
    "`CALL` that writes": lambda _: [f"CALL restock({_key()})"],
}


def _run(
    connection: pymysql.Connection, shape: Shape, numbers: Iterable[int], seconds: float, pids: Sequence[int]
) -> tuple[float, float]:
    """Send requests until the numbers or the time run out; return a statement's seconds and its cost."""
    waited, count, deadline, before = 0.0, 0, time.monotonic() + seconds, seconds_of(pids)
    with connection.cursor() as cursor:
        for number in numbers:
            for statement in shape(number):
                began = time.perf_counter()
                cursor.execute(statement)
                while cursor.nextset():
                    pass
                waited += time.perf_counter() - began
                count += 1
            if time.monotonic() > deadline:
                break
    return waited / count, (seconds_of(pids) - before) / count


def _row(label: str, single: Endpoint, follower: Endpoint, pids: Sequence[int], scale: Scale) -> list[str]:
    requests = scale.tenants_per_round if label == TENANTS else 10**6
    seconds, shape = scale.shape_seconds, SHAPES[label]
    found = []
    # The unit has a session of its own, since a shape may leave state that changes how reads are served.
    with single.connect() as direct, follower.connect() as proxied, follower.connect() as fresh:
        if label == SEARCH:
            _run(proxied, shape, range(requests), 8 * seconds, ())  # the parser's burst outlasts a round
        for turn in range(1 + scale.rounds):
            numbers = range(turn * requests, (turn + 1) * requests)
            _, unit = _run(fresh, SHAPES[POINT_SELECT], range(10**6), seconds / 3, pids)
            through, cost = _run(proxied, shape, numbers, seconds, pids)
            plain, _ = _run(direct, shape, numbers, seconds / 4, ())
            found.append((1000 * plain, 1000 * through, cost, unit))
    # The first turn has filled the caches.
    plain, through, costs, units = zip(*found[1:], strict=True)
    times = page.compared([plain, through], ".2f")
    return [label, *times, f"{1e6 * statistics.median(costs):,.0f}", f"{page.ratio(costs, units):.1f}"]


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Send each shape to the single server and through a follower, by turns with point selects."""
    await systems.start()
    leader, follower = await proxies(systems.cluster)
    tenants = range((1 + scale.rounds) * scale.tenants_per_round)
    tables = [f"CREATE TABLE {_tenant(number)} LIKE model" for number in tenants]
    for endpoint in (systems.single, leader):
        await trio.to_thread.run_sync(endpoint.execute, *SCHEMA, *tables)
    pids = [pid for number in systems.cluster.numbers for pid in processes(systems.cluster, number)["proxy"]]
    table = []
    for label in SHAPES:
        await systems.wait_level()
        table.append(await trio.to_thread.run_sync(_row, label, systems.single, follower, pids, scale))
        print(*table[-1], sep=" | ", flush=True)
    return {"rows": page.rows(table), "seconds": scale.shape_seconds, "tenants": scale.tenants_per_round}
