"""A poll reads a real server's responses in any pieces, and refuses whatever else arrives."""

from contextlib import suppress

import pytest
import trio.testing
from hypothesis import given
from hypothesis import strategies as st

from tests.support.mariadb import ScratchMariaDB
from wolfscale.mysql.client import DEFAULT_CAPABILITIES, Connection
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.framing import header
from wolfscale.mysql.polling import Poll
from wolfscale.mysql.transport import PacketStream


@pytest.fixture(scope="module")
def server():
    with ScratchMariaDB() as started:
        yield started


@pytest.mark.mariadb
async def test_responses_may_arrive_byte_by_byte(server):
    async with await server.connect() as connection:
        results = []
        poll = Poll(connection, results.append)
        for sql in (b"SELECT '', NULL UNION SELECT 'a', 1", b"SELECT 1 LIMIT 0", b"SELECT ''"):
            poll.ask(sql)
            while poll.is_asking:
                poll.take(await connection.packets.stream.receive_some(1))
    assert results == [[(b"", None), (b"a", b"1")], [], [(b"",)]]


@pytest.mark.mariadb
@pytest.mark.parametrize(
    ("sql", "error"),
    [
        (b"SELECT nothing", ServerError),
        (b"SELECT (SELECT 1 UNION SELECT seq) FROM mysql.seq_1_to_2", ServerError),
        (b"DO 1", RemoteProtocolError),
    ],
)
async def test_response_without_all_rows_ends_the_poll(server, sql, error):
    async with await server.connect() as connection:
        poll = Poll(connection, pytest.fail)
        poll.ask(sql)
        with pytest.raises(error):
            await poll.run()


@pytest.mark.mariadb
async def test_killed_connection_ends_an_idle_poll(server):
    async with await server.connect() as connection, await server.connect() as killer:
        await killer.query(f"KILL {connection.connection_id}")
        with pytest.raises(ConnectionLost):
            await Poll(connection, pytest.fail).run()


@given(st.lists(st.binary(max_size=12) | st.sampled_from([b"\1", b"\2", b"\xfe\0\0", b"\xfc", b"\xff"])))
def test_any_packets_give_rows_or_an_error_of_the_protocol(payloads):
    packets = PacketStream(trio.testing.memory_stream_pair()[0])
    poll = Poll(Connection(packets, None, DEFAULT_CAPABILITIES), lambda _rows: None)
    with suppress(RemoteProtocolError, ServerError):
        poll.take(b"".join(header(len(payload), 0) + payload for payload in payloads))
