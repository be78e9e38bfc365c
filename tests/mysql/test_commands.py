import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.commands import BinlogDump, ChangeUser
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import LocalProtocolError, RemoteProtocolError
from wolfscale.mysql.prepared_commands import (
    LAST_PREPARED_STATEMENT,
    StatementExecute,
    statement_id,
    with_statement_id,
)

CAPABILITIES = int(Capability.PLUGIN_AUTH | Capability.CONNECT_ATTRS | Capability.SECURE_CONNECTION)

data = st.binary(max_size=40)
names = data.filter(lambda value: b"\0" not in value)
u16 = st.integers(0, 0xFFFF)
u32 = st.integers(0, 0xFFFFFFFF)
changes = st.builds(
    ChangeUser,
    user=names,
    auth_response=data,
    database=names,
    collation=u16,
    plugin=names,
    attributes=st.dictionaries(data, data, max_size=3),
)
dumps = st.builds(BinlogDump, server_id=u32, position=u32, flags=u16, file=data)


@given(changes)
def test_change_of_user_round_trips(command: ChangeUser) -> None:
    payload = command.build()
    assert payload[0] == Command.CHANGE_USER
    assert ChangeUser.parse(payload, CAPABILITIES) == command


@given(dumps)
def test_binlog_dump_round_trips(command: BinlogDump) -> None:
    payload = command.build()
    assert payload[0] == Command.BINLOG_DUMP
    assert BinlogDump.parse(payload) == command


@given(st.binary(max_size=60) | changes.map(ChangeUser.build), st.sampled_from([0, CAPABILITIES]))
def test_change_of_user_of_any_bytes_cut_anywhere_is_read_or_refused(whole: bytes, capabilities: int) -> None:
    for length in range(len(whole) + 1):
        try:
            ChangeUser.parse(whole[:length], capabilities)
        except RemoteProtocolError as error:
            assert error.errno == 1835  # noqa: PT017


@pytest.mark.parametrize("length", range(1, 11))
def test_binlog_dump_cut_before_its_file_is_refused(length: int) -> None:
    with pytest.raises(RemoteProtocolError) as caught:
        BinlogDump.parse(BinlogDump(server_id=1).build()[:length])
    assert caught.value.errno == 1835


def test_statement_id_is_read_and_replaced_in_place() -> None:
    payload = StatementExecute(7, 1, 1, b"rest").build()
    assert statement_id(payload) == 7
    moved = with_statement_id(payload, LAST_PREPARED_STATEMENT)
    assert moved == StatementExecute(LAST_PREPARED_STATEMENT, 1, 1, b"rest").build()
    with pytest.raises(RemoteProtocolError):
        statement_id(b"\x17\0\0")


def test_change_of_user_may_end_after_the_schema() -> None:
    assert ChangeUser.parse(b"\x11app\0\0db\0", CAPABILITIES) == ChangeUser(user=b"app", database=b"db")


def test_change_of_user_with_a_long_response_is_our_mistake() -> None:
    with pytest.raises(LocalProtocolError):
        ChangeUser(user=b"app", auth_response=bytes(256)).build()
