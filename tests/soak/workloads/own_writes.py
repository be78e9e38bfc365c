"""A session reads its own write back from a table that its statement has not named."""

import itertools
import random

from tests.soak.excuses import UNMARKED_COMMIT, Risks
from tests.soak.workloads.base import Stage, Workload
from tests.soak.workloads.packets import execute, prepare
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows

_COLUMNS = "id INT PRIMARY KEY, version INT UNIQUE"
_KEY = "FOREIGN KEY (version) REFERENCES own.{} (version) ON UPDATE"
_RAISE = "UPDATE {} SET version = GREATEST(version, {{}}) WHERE id = 1"
"""A write whose client has lost its connection may run after the next one."""
_WRITES = (_RAISE.format("top"), _RAISE.format("shown"), "SELECT raise_to({})")
_SOURCES = ("top", "audit", "middle", "own_far.leaf", "leaves", "nulled")


class OwnWrites(Workload):
    """Triggers, cascades and views show each write to its session, and no fault excuses a miss."""

    SCHEMA = (
        "DROP DATABASE IF EXISTS own_far",
        "CREATE DATABASE own_far",
        "DROP DATABASE IF EXISTS own",
        "CREATE DATABASE own",
        "USE own",
        f"CREATE TABLE top ({_COLUMNS})",
        f"CREATE TABLE audit ({_COLUMNS})",
        f"CREATE TABLE middle ({_COLUMNS}, {_KEY.format('top')} CASCADE)",
        f"CREATE TABLE nulled ({_COLUMNS}, {_KEY.format('middle')} SET NULL)",
        f"CREATE TABLE own_far.leaf ({_COLUMNS}, {_KEY.format('middle')} CASCADE)",
        *(f"INSERT INTO {table} VALUES (1, 0)" for table in _SOURCES if table != "leaves"),
        "CREATE DEFINER = app TRIGGER audited AFTER UPDATE ON top FOR EACH ROW "
        "UPDATE audit SET version = NEW.version",
        "CREATE DEFINER = app VIEW shown AS SELECT id, version FROM top",
        "CREATE DEFINER = app VIEW leaves AS SELECT id, version FROM own_far.leaf",
        "CREATE DEFINER = app FUNCTION raise_to(wanted INT) RETURNS INT DETERMINISTIC "
        f"BEGIN {_WRITES[0].format('wanted')}; RETURN 1; END",
    )
    DATABASE = "own"
    PAUSE_SECONDS = 0.5
    RISKS = Risks(conflicts=True, failover={1180, 1213}, lost_reader={1213})
    """Some writes use autocommit, and one that has lost its client may still hold the row."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._versions = itertools.count(1)

    def step(self, client: Client, chance: random.Random) -> None:
        version, source = next(self._versions), chance.choice(_SOURCES)
        write, read = chance.choice(_WRITES).format(version), f"SELECT id, version FROM {source}"
        if source == "nulled":
            rows(client, "UPDATE nulled SET version = (SELECT version FROM middle) WHERE id = 1")
            read += f" WHERE version < {version}"
        # The node learns here which tables the read depends on.
        rows(client, read)
        statement_id = prepare(client, read) if chance.random() < 0.5 else None
        commit = "COMMIT" if write.startswith("UPDATE") else UNMARKED_COMMIT
        statements = chance.choice(([write], [write], ["BEGIN", write, commit], [write, "BEGIN"]))
        for sql in statements:
            rows(client, sql)
        found = execute(client, statement_id) if statement_id else rows(client, read)
        assert found == ([] if source == "nulled" else [(1, version)]), f"{read}: {found} after {statements}"
        if statements[-1] == "BEGIN":
            rows(client, "COMMIT")
