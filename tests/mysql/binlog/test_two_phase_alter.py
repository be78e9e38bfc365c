"""The groups of an ALTER in two phases are read as one plain ALTER, and any bytes are read without harm."""

from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.binlog.events import parse_query, thread_of_group
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, check_checksum
from wolfscale.mysql.binlog.selection import whole_events
from wolfscale.mysql.binlog.two_phase_alter import (
    Execution,
    Phase,
    build_phase,
    is_dummy,
    is_start_alter,
    read_alter,
)

GTID = Gtid(domain=0, server_id=3, sequence=70)
FLAGS, SQL_MODE, TIME_ZONE, MICROSECONDS = 0, 1, 5, 128
executions = st.builds(
    Execution,
    timestamp=st.integers(0, 2**32 - 1),
    thread_id=st.integers(0, 2**32 - 1),
    variables=st.fixed_dictionaries(
        {FLAGS: st.binary(min_size=4, max_size=4), SQL_MODE: st.binary(min_size=8, max_size=8)},
        optional={TIME_ZONE: st.just(b"\x03UTC"), MICROSECONDS: st.binary(min_size=3, max_size=3)},
    ).map(lambda variables: dict(sorted(variables.items()))),
    database=st.binary(max_size=20),
    sql=st.text(max_size=30).map(lambda text: f"ALTER TABLE t{text}".encode()),
)


def group_of(phase, execution):
    return build_phase(GTID, phase, GTID.sequence if phase is Phase.START else 60, execution, comment="")


@given(st.sampled_from(Phase), executions)
def test_phase_is_read_back_and_becomes_a_plain_group_with_the_same_lengths(phase, execution):
    group = group_of(phase, execution)
    alter = read_alter([group[:7], group[7:]])
    assert (alter.phase, alter.start, alter.execution) == (
        phase,
        70 if phase is Phase.START else 60,
        execution,
    )
    events = list(whole_events([alter.in_one_phase]))
    assert list(map(len, events)) == list(map(len, whole_events([group])))
    for event in events:
        check_checksum(event)
    assert read_alter([alter.in_one_phase]) is None
    assert is_start_alter([group]) is (phase is Phase.START)
    assert not is_start_alter([alter.in_one_phase])
    sql = parse_query(events[1], end=len(events[1]) - CHECKSUM_BYTES).sql.encode()
    if phase is Phase.COMMIT:
        assert (sql, thread_of_group(alter.in_one_phase)) == (execution.sql, execution.thread_id)
    else:
        assert is_dummy(sql)


@given(executions, executions)
def test_execution_covers_only_itself_whether_or_not_the_time_zone_was_used(one, other):
    assert one.in_time_zone("SYSTEM").covers(one)
    assert one.in_time_zone("UTC").covers(one.in_time_zone("UTC"))
    assert one.in_time_zone("SYSTEM").covers(one.in_time_zone("UTC")) is (TIME_ZONE in one.variables)
    assert one.in_time_zone("UTC").covers(other) <= (one.in_time_zone("UTC") == other.in_time_zone("UTC"))


@given(st.sampled_from(Phase), executions, st.data())
def test_damaged_group_is_read_without_an_exception_and_keeps_its_length(phase, execution, data):
    group = bytearray(group_of(phase, execution))
    for _ in range(data.draw(st.integers(1, 3))):
        group[data.draw(st.integers(0, len(group) - 1))] = data.draw(st.integers(0, 255))
    damaged = bytes(group[: data.draw(st.sampled_from([len(group), len(group) // 2, 0]))])
    alter = read_alter([damaged])
    assert is_start_alter([damaged]) or alter is None or alter.phase is not Phase.START
    assert alter is None or len(alter.in_one_phase) == len(damaged)
