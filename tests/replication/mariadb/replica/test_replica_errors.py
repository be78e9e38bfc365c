"""What stopped a replica's threads, as SHOW SLAVE STATUS tells it."""

import pytest

from wolfscale.mysql.error_numbers import Errno
from wolfscale.replication.mariadb.replica.replica_errors import passes
from wolfscale.replication.mariadb.replica.replica_threads import ReplicaStatus, failure

DIFFERENT_ERRORS = (
    "Query caused different errors on master and slave.     Error on master: message (format)='Table "
    "'%-.192s.%-.192s' doesn't exist' error code=1146 ; Error on slave: actual message='no error', error "
    "code=0. Default database: 'd'. Query: 'DROP DATABASE d'"
)
"""MariaDB 10.11.19's, whose Last_SQL_Errno is 0."""
NO_ROOM = "Error 'Got error 28 \"No space left on device\" from storage engine Aria' on query."
NO_FILE = "Error 'Got error 194 \"Tablespace is missing for a table\" from storage engine InnoDB' on query."
NO_FILE_TO_REBUILD = "Error 'Got error 41 \"Unknown error 41\" from storage engine InnoDB' on query."
NO_ROOM_FOR_INDEX = (
    "Error 'Got error 59 'Temp file write failure' from InnoDB' on query. Default database: 'd'. Query: "
    "'ALTER TABLE t ADD INDEX (v), ALGORITHM=COPY'"
)
"""The same server's."""


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (ReplicaStatus(configured=True, io_running=True, sql_running=True), (0, "")),
        (ReplicaStatus(configured=True, sql_errno=1062, sql_error="Duplicate"), (1062, "Duplicate")),
        (ReplicaStatus(configured=True, sql_running=True, io_errno=1236, io_error="gone"), (1236, "gone")),
        (
            ReplicaStatus(configured=True, io_running=True, sql_error=DIFFERENT_ERRORS),
            (Errno.UNKNOWN_ERROR, DIFFERENT_ERRORS),
        ),
    ],
    ids=["none", "applying", "reading", "without a number"],
)
def test_failure_is_the_error_that_stopped_a_thread(status: ReplicaStatus, expected: tuple[int, str]) -> None:
    assert failure(status) == expected


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (ReplicaStatus(configured=True, io_errno=1595, io_error="heartbeat is not compatible"), True),
        (ReplicaStatus(configured=True, io_errno=1623, io_error="heartbeat"), True),
        (ReplicaStatus(configured=True, io_errno=1236, io_error="position unknown"), False),
        (ReplicaStatus(configured=True, sql_errno=1594, sql_error="relay log"), True),
        (ReplicaStatus(configured=True, sql_errno=1205, sql_error="lock wait"), True),
        (ReplicaStatus(configured=True, sql_errno=1878, sql_error="Temporary file write failure"), True),
        (ReplicaStatus(configured=True, sql_errno=1296, sql_error=NO_ROOM_FOR_INDEX), True),
        (ReplicaStatus(configured=True, sql_errno=1296, sql_error="Got error 122 'internal'"), False),
        (ReplicaStatus(configured=True, sql_errno=3, sql_error="Error writing file"), True),
        (ReplicaStatus(configured=True, sql_errno=1, sql_error="Can't create/write to file"), False),
        (ReplicaStatus(configured=True, sql_errno=1062, sql_error="Duplicate", io_errno=1595), False),
        (ReplicaStatus(configured=True, io_running=True, sql_error=DIFFERENT_ERRORS), False),
        (ReplicaStatus(configured=True, sql_errno=1030, sql_error=NO_ROOM), True),
        (ReplicaStatus(configured=True, sql_errno=1030, sql_error=NO_FILE), False),
        (ReplicaStatus(configured=True, sql_errno=1030, sql_error=NO_FILE_TO_REBUILD), False),
    ],
    ids=[
        "relay log",
        "heartbeat",
        "position",
        "torn relay log",
        "lock wait",
        "full tmpdir at an index",
        "full tmpdir at a copied table",
        "another error of an engine",
        "full tmpdir at a sort",
        "missing directory",
        "duplicate",
        "without a number",
        "no room",
        "no file",
        "no file to rebuild",
    ],
)
def test_only_what_speaks_of_the_data_costs_a_clone(status: ReplicaStatus, expected: bool) -> None:
    assert passes(status) is expected
