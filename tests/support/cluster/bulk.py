"""This helper fills a cluster's log with large rows."""

import random

from tests.support.cluster.under_test import ClusterUnderTest

MEBIBYTE = 1 << 20
MEBIBYTES_A_TRANSACTION = 4


def insert_bulk(cluster: ClusterUnderTest, number: int, mebibytes: int) -> None:
    """Insert rows of one MiB each that cannot be compressed, through a node's proxy."""
    source = random.Random(1)
    with cluster.clients.connect(number) as connection, connection.cursor() as cursor:
        for first in range(0, mebibytes, MEBIBYTES_A_TRANSACTION):
            rows = [(first + row, source.randbytes(MEBIBYTE)) for row in range(MEBIBYTES_A_TRANSACTION)]
            cursor.executemany("INSERT INTO bulk VALUES (%s, _binary %s)", rows)
