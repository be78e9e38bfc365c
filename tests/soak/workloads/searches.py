"""A search form sends queries of ever new structures."""

import random
import time

from tests.soak.excuses import Risks
from tests.soak.workloads.base import Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows

BURST = 60
"""So many new queries in a row take more than the parser's share of a worker's time."""
ALWAYS_TRUE = ("id > 0", "token IS NOT NULL", "id NOT IN (-1, -2)", "id BETWEEN 0 AND 99", "ABS(id) = id")


class Searches(Workload):
    """A search sees its session's write, whether it is parsed, waits for the parser, or runs unparsed."""

    SCHEMA = (
        "DROP DATABASE IF EXISTS catalog",
        "CREATE DATABASE catalog",
        "CREATE TABLE catalog.articles (id INT PRIMARY KEY, token BIGINT) SELECT 1 AS id, 0 AS token",
    )
    DATABASE = "catalog"
    PAUSE_SECONDS = 2.0
    RISKS = Risks(failover={1180}, lost_reader={1213})
    """The UPDATE names no key."""

    def step(self, client: Client, chance: random.Random) -> None:
        token = time.monotonic_ns()
        rows(client, f"UPDATE articles SET token = GREATEST(token, {token})")
        for _ in range(BURST if chance.random() < 0.1 else 1):
            _search(client, chance, token)
        rows(client, "START TRANSACTION READ ONLY")
        _search(client, chance, token)
        rows(client, "COMMIT")


def _search(client: Client, chance: random.Random, token: int) -> None:
    terms = (f"{chance.choice(ALWAYS_TRUE)} {chance.choice(('AND', 'OR'))}" for _ in range(80))
    query = f"SELECT token FROM articles WHERE {' '.join(terms)} TRUE"
    [(found,)] = rows(client, query)
    assert found == token, f"{query} found {found} after the write of {token}"
