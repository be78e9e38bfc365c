"""This module runs SQLAlchemy's transactions of ten reads on three of sysbench's tables."""

import contextlib
import random
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import sqlalchemy
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from bench.sysbench import DATABASE, HOST, PASSWORD, ROWS, USER, Endpoint

READS, TABLES = 10, 3


class _Row(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)
    k: Mapped[int]
    c: Mapped[str]
    pad: Mapped[str]


_MODELS = [type(f"Row{n}", (_Row,), {"__tablename__": f"sbtest{n}"}) for n in range(1, TABLES + 1)]


def transaction(engine: sqlalchemy.Engine) -> None:
    """Load ten rows by their keys, and commit."""
    with Session(engine) as session, session.begin():
        # The keys differ, since a session does not query for a row that it already holds.
        for count, key in enumerate(random.sample(range(1, ROWS + 1), READS)):
            session.get_one(_MODELS[count % TABLES], key)


@contextlib.contextmanager
def clients(endpoint: Endpoint, count: int, level: str | None) -> Iterator[list[sqlalchemy.Engine]]:
    """Yield a connected engine for each client; without a level it has the server's default."""
    ports = (endpoint.ports[client % len(endpoint.ports)] for client in range(count))
    engines = [
        sqlalchemy.create_engine(
            f"mysql+pymysql://{USER}:{PASSWORD}@{HOST}:{port}/{DATABASE}",
            connect_args={"ssl_disabled": True, "read_timeout": 60},
            isolation_level=level,
        )
        for port in ports
    ]
    try:
        for engine in engines:
            transaction(engine)
        yield engines
    finally:
        for engine in engines:
            engine.dispose()


def run(engines: Sequence[sqlalchemy.Engine], seconds: float) -> int:
    """Run transactions in a thread for each engine, and return their number."""
    deadline = time.monotonic() + seconds

    def repeat(engine: sqlalchemy.Engine) -> int:
        count = 0
        while time.monotonic() < deadline:
            transaction(engine)
            count += 1
        return count

    with ThreadPoolExecutor(len(engines)) as pool:
        return sum(pool.map(repeat, engines))


def fewest_seconds(engine: sqlalchemy.Engine, tries: int) -> float:
    """Return the fewest seconds that a transaction took right after another."""
    taken = []
    for _ in range(1 + tries):
        began = time.perf_counter()
        transaction(engine)
        taken.append(time.perf_counter() - began)
    # The first try cannot be delayed by work that its predecessor has left unfinished.
    return min(taken[1:])
