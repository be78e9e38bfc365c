"""A scene has a client without autocommit on a follower, and another client on the leader."""

import itertools
import time
from contextlib import contextmanager

import pymysql
import trio

from tests.support.cluster.proxy import rows, status
from tests.support.waiting import TIMEOUT

SCHEMA = (
    *(f"CREATE OR REPLACE TABLE {name} (id INT PRIMARY KEY, n INT) SELECT 1 id, 0 n" for name in "abC"),
    "CREATE OR REPLACE TABLE aria (n INT) ENGINE=Aria SELECT 0 n",
    "CREATE OR REPLACE VIEW viewed AS SELECT n FROM b",
)
_digests = itertools.count()


class Scene:
    """This class runs the two clients' statements, and finds out where they ran."""

    def __init__(self, client, other, follower):
        self.client, self.other, self.follower = client, other, follower

    def run(self, sql):
        return rows(self.client, sql)

    def read(self, table, alias="n"):
        """Return a table's value, and whether the follower read it."""
        before = status(self.client, "local_transaction_reads")
        [(value,)] = self.run(f"SELECT n AS {alias} FROM {table}")
        return value, status(self.client, "local_transaction_reads") != before

    def first_read(self, table):
        """Read with a digest about which the proxy has learned nothing."""
        return self.read(table, f"n{next(_digests)}")

    def split(self, *tables, start="ROLLBACK"):
        """Begin transactions until one has read the tables locally, which a busy follower may not."""
        for _ in attempts():
            self.run("ROLLBACK")
            self.run(start)
            if all(self.first_read(table)[1] for table in tables):
                return

    def deferring(self, *tables):
        """Begin transactions until one has read "a" and then the tables locally, and defers their locks."""
        for _ in attempts():
            self.split("a", *tables)
            if self.held().isdisjoint(tables):
                return

    def held(self):
        """Return the tables that are locked on the leader, without making it demand any lock."""
        sql = (
            "SELECT table_name FROM information_schema.metadata_lock_info "
            "WHERE table_schema = 'demo' AND lock_type = 'Table metadata lock' "
            "AND lock_mode <> 'MDL_SHARED'"  # InnoDB's background threads take this mode at any time
        )
        return {name for (name,) in rows(self.other, sql)}

    def is_locked(self, table):
        try:
            rows(self.other, f"LOCK TABLES {table} WRITE NOWAIT")
        except pymysql.OperationalError as error:
            return error.args[0] == 1205
        rows(self.other, "UNLOCK TABLES")
        return False


def attempts():
    deadline = time.monotonic() + TIMEOUT
    while True:
        assert time.monotonic() < deadline
        yield


@contextmanager
def scene_in(cluster, **options):
    leader = trio.run(cluster.wait_writable)
    follower = cluster.followers(leader)[0]
    with cluster.clients.connect(follower, **options) as client, cluster.clients.connect(leader) as other:
        for sql in SCHEMA:
            rows(other, sql)
        client.autocommit(False)
        yield Scene(client, other, follower)
