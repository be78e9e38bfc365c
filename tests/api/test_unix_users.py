"""The kernel names the owner of a client's socket, and nobody where that is in doubt."""

import os
import select
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.api.api_serving import exchange, serving
from tests.support.requirements import Requirement
from wolfscale.api import server
from wolfscale.api.serving.unix_users import UserNames, can_tell_users, peer_user

OTHER_USER = 54321


@contextmanager
def connected(
    bound: str = "127.0.0.1", dialled: str = "127.0.0.1"
) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Yield the client's and the server's end of a connection."""
    family = socket.AF_INET6 if ":" in bound else socket.AF_INET
    with (
        socket.create_server((bound, 0), family=family, dualstack_ipv6=bound == "::") as listener,
        # A port that `connect` chooses may be shared with other connections, and then cannot be bound again.
        socket.create_connection((dialled, listener.getsockname()[1]), source_address=("", 0)) as client,
        listener.accept()[0] as accepted,
    ):
        assert can_tell_users(listener)
        yield client, accepted


@pytest.mark.requires(Requirement.ROOT)
@pytest.mark.parametrize(
    ("bound", "dialled"),
    [
        ("127.0.0.1", "127.0.0.1"),
        ("127.8.9.10", "127.8.9.10"),
        ("0.0.0.0", "127.0.0.1"),
        ("127.0.0.1", "::ffff:127.0.0.1"),
        ("::", "127.0.0.1"),
        ("::", "::ffff:127.0.0.1"),
        ("::1", "::1"),
    ],
)
def test_owner_of_the_clients_end_is_found_in_each_family(bound: str, dialled: str) -> None:
    with connected(bound, dialled) as (client, accepted):
        assert peer_user(accepted) == 0
        os.fchown(client.fileno(), OTHER_USER, -1)
        assert peer_user(accepted) == OTHER_USER


def test_client_that_has_finished_sending_is_known_until_it_closes() -> None:
    with connected() as (client, accepted):
        client.shutdown(socket.SHUT_WR)
        assert accepted.recv(1) == b""
        assert peer_user(accepted) == os.geteuid()
        client.close()
        assert peer_user(accepted) is None


def test_client_that_has_reset_is_not_taken_for_a_listener_on_its_port() -> None:
    with connected() as (client, accepted):
        address = client.getsockname()
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()
        select.select([accepted], [], [])
        with socket.create_server(address):
            assert peer_user(accepted) is None


async def test_kernel_that_names_no_users_leaves_everybody_monitoring(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(server, "can_tell_users", lambda _: False)
    async with serving() as port:
        assert (await exchange(port, "GET", "/status")).status == 200
        assert (await exchange(port, "GET", "/ids")).status == 401
    assert "even root needs a token" in caplog.text


async def test_user_without_a_name_is_shown_by_id() -> None:
    names = UserNames()
    assert await names.name_of(OTHER_USER) == str(OTHER_USER)
