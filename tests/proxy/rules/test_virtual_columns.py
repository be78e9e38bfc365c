"""What replicas make of virtual columns that each session computes differently: a limit, written in docs/."""

from collections.abc import Iterator

import pytest

from tests.support.proxy.pair import Pair
from tests.support.waiting import until_blocking

pytestmark = pytest.mark.mariadb


@pytest.fixture(scope="module")
def own_servers() -> Iterator[Pair]:
    """A pair of this module's own, since its replica stops."""
    pair = Pair()
    try:
        pair.start()
        yield pair
    finally:
        pair.stop()


@pytest.mark.parametrize(
    ("column", "settings"),
    [
        ("VARCHAR(30) AS (FROM_UNIXTIME(a))", "SET time_zone = '+10:00'"),
        ("FLOAT AS (RAND())", "DO 1"),
        ("DECIMAL(20,19) AS (a / 3)", "SET div_precision_increment = 12"),
    ],
)
@pytest.mark.parametrize("key", ["", " PRIMARY KEY"])
def test_fact_31_replica_finds_no_row_by_a_virtual_column_that_depends_on_the_session(
    own_servers: Pair, column: str, settings: str, key: str
) -> None:
    own_servers.primary.execute(f"CREATE OR REPLACE TABLE demo.computed (a INT{key}, b INT, v {column})")
    own_servers.primary.execute(
        settings,
        "INSERT INTO demo.computed (a, b) VALUES (1, 1)",
        "UPDATE demo.computed SET b = 2",
    )
    position = own_servers.primary.execute("SELECT @@gtid_binlog_pos")[0][0]
    applied = _applies(own_servers, position)
    assert applied == (bool(key) or own_servers.version >= (11,))  # 11.8 leaves virtual columns out
    if not applied:
        own_servers.replica.execute("STOP SLAVE", f"SET GLOBAL gtid_slave_pos = '{position}'", "START SLAVE")


def _applies(pair: Pair, position: str) -> bool:
    """Whether the replica comes to a position; false: it has stopped before."""

    def has_come() -> bool:
        return pair.replica.execute("SELECT @@gtid_slave_pos")[0][0] == position

    def has_stopped() -> bool:
        # This counts SQL threads. Slave_running is also OFF while the I/O thread is connecting.
        return pair.replica.execute("SHOW STATUS LIKE 'Slaves_running'")[0][1] == "0"

    until_blocking(lambda: has_come() or has_stopped(), f"the replica neither stops nor comes to {position}")
    return has_come()
