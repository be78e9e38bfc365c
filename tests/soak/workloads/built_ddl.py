"""Migrations go through the usual procedure, which builds its ALTER TABLE as text."""

import random
from collections.abc import Sequence

from tests.soak.excuses import Risks
from tests.soak.workloads.scripted import Migrations
from tests.support.cluster.clients import Client

_HAS_COLUMN = (
    "EXISTS (SELECT 1 FROM information_schema.columns "
    "WHERE table_schema = DATABASE() AND table_name = t AND column_name = c)"
)
_RUN = "PREPARE ddl FROM @ddl; EXECUTE ddl; DEALLOCATE PREPARE ddl"


def procedures(database: str) -> tuple[str, ...]:
    """Return the statements that make `add_column` and `drop_column`, which may be called again."""
    head = f"CREATE OR REPLACE PROCEDURE {database}.{{}}(t CHAR(64), c CHAR(64){{}}) SQL SECURITY INVOKER"
    return (
        f"{head.format('add_column', ', definition TEXT')} IF NOT {_HAS_COLUMN} THEN "
        f"SET @ddl = CONCAT('ALTER TABLE ', t, ' ADD ', c, ' ', definition); {_RUN}; END IF",
        f"{head.format('drop_column', '')} IF {_HAS_COLUMN} THEN "
        f"SET @ddl = CONCAT('ALTER TABLE ', t, ' DROP ', c); {_RUN}; END IF",
    )


class BuiltDdl(Migrations):
    """Each statement has the same result on every server, so no member may fetch a table for it."""

    DATABASE = "built"
    SCHEMA = (
        "CREATE OR REPLACE DATABASE built CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci",
        "CREATE TABLE built.filled (id INT PRIMARY KEY) SELECT seq AS id FROM built.seq_1_to_20",
        "CREATE TABLE built.empty (n INT)",
        *procedures("built"),
    )
    PAUSE_SECONDS = 2.0
    RISKS = Risks(conflicts=True, failover={1180, 1213, 1317, 1927})
    """A procedure that commits is neither replayed nor looked up, and built SQL leaves unknown state."""

    def script(self, chance: random.Random) -> Sequence[str]:
        table, definition = chance.choice(
            (
                ("filled", "INT NOT NULL DEFAULT 7"),
                ("filled", "DATETIME(6) DEFAULT NOW(6)"),
                ("empty", "CHAR(36) DEFAULT UUID()"),
                ("empty", "SERIAL"),
            )
        )
        return [f"CALL drop_column('{table}', 'x')", f"CALL add_column('{table}', 'x', '{definition}')"]

    def _use(self, client: Client, number: int, place: int, chance: random.Random) -> None:
        """Take one step, since a session with unknown state ends long after the fault that explains it."""
        if not self.stage.is_catching_up:
            self.step(client, chance)
            self._steps[place] += 1
        self.stopping.wait(2 * self.PAUSE_SECONDS * chance.random())
