"""What a server answers to a change of user is read from any pieces, as a task's log-in reads it."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st
from proxy_pair import PASSWORD, Pair, shared_servers
from raw_client import MODERN_CLIENT, OLD_CLIENT

from wolfscale.mysql.auth import scramble, sha1_of_password
from wolfscale.mysql.constants import NATIVE_PASSWORD, Capability
from wolfscale.mysql.errors import RemoteProtocolError, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.handshake import HandshakeResponse, build_auth_switch
from wolfscale.mysql.proxy_protocol import build_v1
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.log_in import change_of_user, log_in, log_in_again
from wolfscale.proxy.backend.log_in_answers import read_log_in_answers
from wolfscale.sockets import open_unix_stream

servers = shared_servers
CHALLENGE = b"c" * 20
QUESTION = packet(build_auth_switch(NATIVE_PASSWORD, CHALLENGE), 1)
OK = packet(b"\0\0\0\2\0\0\0", 3)


@pytest.mark.mariadb
@pytest.mark.parametrize("version", [(10, 11, 0), (11, 0, 9)], ids=["tells each option", "is asked"])
@pytest.mark.parametrize("capabilities", [OLD_CLIENT, MODERN_CLIENT], ids=["old", "modern"])
async def test_answers_say_what_a_task_learns(
    servers: Pair, capabilities: int, version: tuple[int, ...]
) -> None:
    capabilities = int((capabilities | Capability.SESSION_TRACK) & ~Capability.CONNECT_WITH_DB)
    sha1, settings = (
        sha1_of_password(PASSWORD),
        (b"\x02demo", b"\x03SET NAMES latin1", b"\x03SET wait_timeout=77"),
    )
    credentials = Credentials(
        response=HandshakeResponse(capabilities=capabilities, user=b"app"),
        sha1_password=sha1,
        proxy_header=build_v1(("127.0.0.1", 1)),
        client_capabilities=capabilities,
    )
    stream = await open_unix_stream(servers.primary.socket_path)
    stream.send_first(credentials.proxy_header)
    first = await log_in(stream, credentials, leader=True, term=1)
    first.server_version = "{}.{}.{}-MariaDB".format(*max(version, first.version))
    connection, ok = await log_in_again(first, credentials, settings)
    try:
        _, challenge = connection.asked
        commands = connection.setup_commands(settings, again=True)
        request = packet(change_of_user(credentials), 0) + packet(scramble(sha1, challenge), 2)
        await stream.send_all(request + b"".join(packet(command, 0) for command in commands))
        data, answers = b"", None
        while answers is None:
            data += await stream.receive_some(1)
            answers = read_log_in_answers(data, challenge, capabilities, commands)
        assert answers == (ok, connection.tracker.status, connection.variables, connection.timeouts)
        assert answers.timeouts.session == 77
    finally:
        await connection.quit()


@pytest.mark.parametrize(
    "data", [QUESTION.replace(CHALLENGE, b"d" * 20), OK, QUESTION + QUESTION, QUESTION + OK * 3], ids=repr
)
def test_server_that_says_something_else_is_not_believed(data: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        read_log_in_answers(data, CHALLENGE, MODERN_CLIENT, (b"\x03DO 1",))


@given(st.lists(st.binary(max_size=12) | st.sampled_from([b"\1", b"\xfe\0\0\2\0", OK[4:]]), max_size=7))
def test_any_packets_are_read_or_refused(payloads: list[bytes]) -> None:
    data = QUESTION + OK + b"".join(packet(payload, 1) for payload in payloads)
    with contextlib.suppress(RemoteProtocolError, ServerError):
        answers = read_log_in_answers(data, CHALLENGE, MODERN_CLIENT, (b"\x03DO 1",))
        assert answers is None or answers.ok == OK[4:]
