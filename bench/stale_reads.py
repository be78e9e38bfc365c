"""This module checks that a read sees the write that another node has just acknowledged."""

import time
from collections.abc import Sequence
from contextlib import ExitStack

import pymysql
from pymysql.constants import ER
from pymysql.cursors import Cursor

from bench.sysbench import Endpoint

ROWS = 7
"""This number has no divisor in common with the periods of the nodes and of the kinds of reads."""


def _is_stale(writer: Cursor, reader: Cursor, number: int) -> bool:
    row, value = 1 + number % ROWS, str(time.time_ns())
    writer.execute(f"UPDATE sbtest1 SET pad = '{value}' WHERE id = {row}")
    # A proxy may treat a transaction's read, a range and a point select differently.
    in_transaction = number % 5 == 0
    if in_transaction:
        reader.execute("BEGIN")
    condition = f"= {row}" if number % 4 else f"BETWEEN {row} AND {row}"
    reader.execute(f"SELECT pad FROM sbtest1 WHERE id {condition}")
    found = reader.fetchone()
    if in_transaction:
        reader.execute("COMMIT")
    return found != (value,)


def check(endpoint: Endpoint, session: Sequence[str], seconds: float) -> list[bool]:
    """Write through each node and read through each other one in turn; return which reads were stale."""
    nodes = len(endpoint.ports)
    outcomes: list[bool] = []
    with ExitStack() as stack:
        cursors = [stack.enter_context(endpoint.connect(number)).cursor() for number in range(nodes)]
        for cursor in cursors:
            for sql in session:
                cursor.execute(sql)
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            number = len(outcomes)
            other = number + 1 + number // nodes % (nodes - 1)
            try:
                outcomes.append(_is_stale(cursors[number % nodes], cursors[other % nodes], number))
            except pymysql.OperationalError as error:
                # Galera refuses a write whose row another node has just changed.
                if error.args[0] != ER.LOCK_DEADLOCK:
                    raise
    return outcomes
