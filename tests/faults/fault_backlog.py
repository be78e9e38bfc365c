"""Transactions that get in each other's way when they are applied in parallel, made by the server itself."""

import random
import subprocess
from collections.abc import Awaitable, Callable, Sequence

import pytest
import trio

from wolfscale.mysql.mariadb_versions import can_apply_in_parallel

_VERSION = subprocess.getoutput("PATH=$PATH:/usr/sbin mariadbd --version")
NEEDS_WORKERS = pytest.mark.skipif(
    not can_apply_in_parallel(_VERSION), reason="this MariaDB is too old to apply in parallel"
)

WRITERS = 4
KEYS = 200
SCHEMA = (
    "CREATE DATABASE busy",
    "USE busy",
    "CREATE TABLE done (id INT AUTO_INCREMENT PRIMARY KEY)",
    "CREATE TABLE hot (id INT PRIMARY KEY, n INT)",
    "INSERT INTO hot VALUES (1, 0)",
    "CREATE TABLE parent (id INT PRIMARY KEY, u INT UNIQUE)",
    "CREATE TABLE child (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES parent (id) "
    "ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE grandchild (c INT, FOREIGN KEY (c) REFERENCES child (id) ON DELETE SET NULL)",
    "CREATE TABLE keyless (a INT, b INT)",
    "CREATE TABLE hashed (id INT PRIMARY KEY, u TEXT UNIQUE)",
    "CREATE TABLE history (id INT PRIMARY KEY, u INT) WITH SYSTEM VERSIONING",
    "CREATE TABLE texts (id INT PRIMARY KEY, u TEXT, FULLTEXT (u))",
)
CHANGES = (
    "UPDATE hot SET n = n + 1",
    *(f"INSERT INTO {table} VALUES (x, y)" for table in ("parent", "child", "keyless", "hashed", "history")),
    *(f"DELETE FROM {table} WHERE id = x" for table in ("parent", "hashed", "history", "texts")),
    *(f"UPDATE {table} SET u = y WHERE id = x" for table in ("parent", "hashed", "history")),
    "UPDATE parent SET id = y WHERE id = x",
    "UPDATE child SET p = y WHERE id = x",
    "INSERT INTO grandchild VALUES (x)",
    "UPDATE keyless SET b = y WHERE a = x",
    "DELETE FROM keyless WHERE a = x",
    "REPLACE INTO texts VALUES (x, CONCAT('word', y))",
    "SET STATEMENT foreign_key_checks = 0 FOR INSERT INTO child VALUES (x, y | 1)",
    "SAVEPOINT s; UPDATE parent SET u = NULL WHERE id = x; ROLLBACK TO s",
)
BUSY_WORKERS = (
    "SELECT COUNT(*) FROM information_schema.processlist "
    "WHERE command = 'Slave_worker' AND state NOT LIKE 'Waiting for work%'"
)

Run = Callable[[Sequence[str]], Awaitable[object]]
"""Runs statements in one session of the primary."""


async def write_backlog(run: Run, transactions: int, chance: random.Random) -> None:
    """Have several sessions try so many transactions; those that commit have a row in `done`."""
    cases = " ".join(f"WHEN {number} THEN {change};" for number, change in enumerate(CHANGES))
    loop = (
        "BEGIN NOT ATOMIC DECLARE x, y INT; "
        f"FOR turn IN 1..{transactions // WRITERS} DO BEGIN "
        # A key that is taken, a parent that is missing, a deadlock, a row that has changed.
        "DECLARE EXIT HANDLER FOR 1062, 1452, 1761, 1213, 1020 ROLLBACK; "
        "START TRANSACTION; INSERT INTO done VALUES (); "
        f"SET x = FLOOR(RAND() * {KEYS}) & ~@read_committed, y = FLOOR(RAND() * {KEYS}); "
        f"CASE FLOOR(RAND() * {len(CHANGES)}) {cases} END CASE; COMMIT; END; END FOR; END"
    )
    async with trio.open_nursery() as nursery:
        for writer in range(WRITERS):
            level = "READ COMMITTED" if writer % 2 else "REPEATABLE READ"
            seeds = f"SET rand_seed1 = {chance.randrange(1 << 29)}, rand_seed2 = {chance.randrange(1 << 29)}"
            # READ COMMITTED changes only even parents, and unchecked children have odd ones: where the two
            # meet, any replica of MariaDB diverges (MARIADB.md, 37.7).
            session = [
                f"SET SESSION TRANSACTION ISOLATION LEVEL {level}",
                f"SET @read_committed = {writer % 2}",
            ]
            nursery.start_soon(run, ["USE busy", *session, seeds, loop])
