"""Only the statement with which a new primary enables an event becomes a dummy event."""

import pytest

from tests.mysql.binlog.binlog_samples import gtid_event, query_event, recorded_events
from wolfscale.replication.binlog_server.dummy_events import with_dummy_events

ENABLE = b"ALTER DEFINER=`role` EVENT `a`.`b` /* on the new leader */ ENABLE"


@pytest.mark.parametrize("sql", [ENABLE, ENABLE.replace(b"`role`", "`a``\nö`@`%`".encode())])
def test_comment_keeps_the_length_and_position_of_the_statement(sql):
    comment = b"# Dummy event: the new leader enables an event".ljust(len(sql))
    assert with_dummy_events(gtid_event(1, 1) + query_event(sql)) == gtid_event(1, 1) + query_event(comment)


@pytest.mark.parametrize(
    "sql",
    [
        b"ALTER DEFINER=`role` EVENT `a`.`b` ENABLE",
        ENABLE + b" DO DELETE FROM t",
        ENABLE.replace(b"`b`", b"`b` RENAME TO `c`"),
        b"DROP TABLE t # " + ENABLE,
    ],
)
def test_statements_of_clients_stay(sql):
    assert with_dummy_events(query_event(sql)) == query_event(sql)


def test_other_events_stay():
    events = b"".join(recorded_events())
    assert with_dummy_events(events) == events
