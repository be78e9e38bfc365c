"""This module defines the tables of a bank, and plans random transactions on them."""

import random
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from tests.support.snapshots.history import Row

TABLES = {"checking": range(4), "savings": range(4, 8), "loans": range(8, 12), "deposits": range(12, 16)}
"""This table gives the accounts of each table that clients write."""
CHILD, VIEW = "loan_copies", "savings_view"
SOURCES = TABLES | {CHILD: TABLES["loans"], VIEW: TABLES["savings"]}
"""The binary log has no rows for the child table or the view, although their contents change."""
FEWEST_READS = 8
"""So many reads of a transaction meet most of the tables."""

_COLUMNS = "id INT PRIMARY KEY, balance INT NOT NULL DEFAULT 0, length INT NOT NULL DEFAULT 0"
CREATE = (
    "DROP DATABASE IF EXISTS bank",
    "CREATE DATABASE bank",
    *(
        f"CREATE TABLE bank.{table} ({_COLUMNS}, entries TEXT NOT NULL DEFAULT '', KEY (id, balance, length))"
        for table in TABLES
    ),
    f"CREATE TABLE bank.{CHILD} ({_COLUMNS}, entries TEXT, "
    "FOREIGN KEY (id, balance, length) REFERENCES bank.loans (id, balance, length) ON UPDATE CASCADE)",
    f"CREATE SQL SECURITY INVOKER VIEW bank.{VIEW} AS SELECT * FROM bank.savings",
    *(
        f"INSERT INTO bank.{table} (id) VALUES {', '.join(f'({account})' for account in SOURCES[table])}"
        for table in (*TABLES, CHILD)
    ),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Select:
    """A planned SELECT must return one row for each of its accounts."""

    sql: str
    accounts: Sequence[int]


@dataclass(frozen=True, slots=True, kw_only=True)
class Update:
    """A planned UPDATE is one half of a transfer."""

    account: int
    amount: int

    def sql(self, number: int) -> str:
        """Return the statement for the transaction with this number."""
        [table] = (table for table, accounts in TABLES.items() if self.account in accounts)
        # MariaDB 10.11 may prefer the other index. In READ COMMITTED, an UPDATE that waits there misses its
        # row if the holder of the lock lowers the balance, which moves the row's entry behind the scan.
        return (
            f"UPDATE {table} FORCE INDEX (PRIMARY) SET balance = balance + {self.amount}, "
            f"length = length + 1, entries = CONCAT(entries, ' {number}') WHERE id = {self.account}"
        )


def select_all(sources: Sequence[str]) -> Select:
    """Return the SELECT of all rows of these tables or views."""
    return Select(
        sql=" UNION ALL ".join(f"SELECT * FROM {source}" for source in sources),
        accounts=sorted(account for source in sources for account in SOURCES[source]),
    )


def parse(rows: Iterable[Sequence[Any]]) -> dict[int, Row]:
    """Return the rows of a result set by account."""
    return {
        account: Row(
            balance=balance, length=length, entries=None if text is None else tuple(map(int, text.split()))
        )
        for account, balance, length, text in rows
    }


def plan(chance: random.Random, transfer_share: float) -> list[Select | Update]:
    """Return the statements of a transaction that only reads, or reads around a transfer."""
    # A view moves the rest of a transaction to the leader, so most transactions do without it.
    sources = chance.choice((list(SOURCES), list(TABLES), [*TABLES, CHILD], ["loans", CHILD]))

    def reads(fewest: int) -> list[Select | Update]:
        return [_select(chance, sources) for _ in range(chance.randint(fewest, fewest + 4))]

    if chance.random() >= transfer_share:
        return reads(FEWEST_READS)
    # Writing in the order of the accounts keeps deadlocks rare.
    debited, credited = sorted(chance.sample(select_all(list(TABLES)).accounts, 2))
    amount = chance.randint(1, 1000)
    return [
        *(reads(FEWEST_READS) if chance.random() < 0.9 else []),
        Update(account=debited, amount=-amount),
        *reads(0),
        Update(account=credited, amount=amount),
        *reads(FEWEST_READS),
    ]


def _select(chance: random.Random, sources: Sequence[str]) -> Select:
    source, kind = chance.choice(sources), chance.random()
    if kind < 0.1:
        return select_all(list(TABLES))
    if kind < 0.7:
        return select_all([source])
    account = chance.choice(SOURCES[source])
    return Select(sql=f"SELECT * FROM {source} WHERE id = {account}", accounts=[account])
