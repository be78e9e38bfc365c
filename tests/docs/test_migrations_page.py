"""The manual's table of what blocks writers is true of the MariaDB that is installed."""

import pymysql
import pytest

from tests.docs.pages import DOCS, cells
from tests.support.mariadb import ScratchMariaDB

pytestmark = pytest.mark.mariadb

PAGE = (DOCS / "migrations.md").read_text(encoding="utf-8")
HEAD, _, *ROWS = map(cells, PAGE[PAGE.index("| change |") :].partition("\n\n")[0].splitlines())
ORDERS = (
    "CREATE TABLE orders (id INT PRIMARY KEY, buyer INT, seller INT, quantity INT NOT NULL, "
    "note VARCHAR(20), name VARCHAR(50), INDEX (seller), FOREIGN KEY (buyer) REFERENCES users (id) {})"
)
ITEMS = "CREATE TABLE items (id INT, FOREIGN KEY (id) REFERENCES orders (id) ON DELETE CASCADE)"
ATTEMPTS = {
    "instant": "ALGORITHM=INSTANT, LOCK=NONE",
    "online": "ALGORITHM=INPLACE, LOCK=NONE",
    "online copy": "LOCK=NONE",
    "blocks": "LOCK=SHARED",
}
NOT_SUPPORTED = {1845, 1846}


def behaviour(server: ScratchMariaDB, change: str, example: str, action: str) -> str | None:
    """Return the least disturbing way in which the server makes a change."""
    server.execute(
        "USE shop",
        "DROP TABLE IF EXISTS items, orders",
        ORDERS.format(action),
        ITEMS,
        "INSERT INTO orders VALUES (1, 1, 1, 1, 'a', 'b')",
    )
    checks = f"SET foreign_key_checks = {int('`foreign_key_checks = 0`' not in change)}"
    for name, clauses in ATTEMPTS.items():
        try:
            server.execute("USE shop", checks, f"ALTER TABLE orders {example.strip('`')}, {clauses}")
            return name
        except pymysql.MySQLError as error:
            if error.args[0] not in NOT_SUPPORTED:
                raise
    return None


def test_each_change_blocks_writers_as_the_page_says() -> None:
    with ScratchMariaDB() as server:
        series = ".".join(server.execute("SELECT VERSION()")[0][0].split(".")[:2])
        if series not in HEAD:
            pytest.skip(f"the page has no column for {series}")
        server.execute(
            "CREATE DATABASE shop CHARACTER SET utf8mb4",
            "CREATE TABLE shop.users (id INT PRIMARY KEY) SELECT 1 id",
        )
        assert len(ROWS) > 10
        for row in ROWS:
            said = row[HEAD.index(series)]
            assert behaviour(server, *row[:2], "") == said, row
            for action in ("ON DELETE CASCADE", "ON UPDATE SET NULL"):
                assert behaviour(server, *row[:2], action) == said.replace("online copy", "blocks"), row
