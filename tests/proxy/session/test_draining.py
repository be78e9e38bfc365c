"""A proxy that stops takes these commands for a pool's check, and ends the session there."""

import pytest

from wolfscale.proxy.session.draining import is_pool_check


@pytest.mark.parametrize("command", [b"\x0e", b"\x03select 1", b"\x03/* ping */ SELECT 1"])
def test_check_ends_a_session_unless_it_has_just_logged_in(command: bytes) -> None:
    assert is_pool_check(command, age=1, elapsed=0)
    assert not is_pool_check(command, age=0.1, elapsed=0)


def test_reset_ends_a_session_only_if_no_ping_has_come_for_a_while() -> None:
    assert not is_pool_check(b"\x1f", age=9, elapsed=0.1)
    assert is_pool_check(b"\x1f", age=9, elapsed=0.6)


def test_query_of_the_application_is_no_check() -> None:
    assert not is_pool_check(b"\x03SELECT 1 FROM users", age=9, elapsed=9)
