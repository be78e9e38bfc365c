"""Each option of the installed MariaDB that concerns a client's connection is honoured, or named."""

import re
from collections.abc import Iterator, Mapping

import pytest

from tests.support.mariadb import ScratchMariaDB
from wolfscale.mysql.connection_options import UNHONOURED
from wolfscale.replication.mariadb.hardening import hardening_of
from wolfscale.replication.mariadb.option_effects import Port, Ports, option_effects
from wolfscale.replication.mariadb.server.managed import find_program
from wolfscale.replication.mariadb.server.server_files import read_server_files

pytestmark = pytest.mark.mariadb

OF_CONNECTIONS = re.compile(
    r"connect|ssl|tls|tcp|transport|packet|socket|proxy|redirect|network|resolve|client|password|auth|grant"
    r"|^net_|^idle_|^host_|^session_track_|^thread_(pool|handling|cache)|(^|_)port$|address|back_log"
    r"|^(wait|interactive)_timeout|^progress_|user_limits|infile|prepared_stmt"
)
OF_OTHER_THINGS = re.compile(
    # These concern replication or the engines.
    r"(debug|wsrep|slave|rpl|report|master|feedback|innodb|performance_schema)_.*|show_slave_auth_info"
    # These describe the build, are set by each client, or switch on a table in information_schema.
    r"|have_.*|version_.*|proxy_user|character_set_(client|connection)|collation_connection"
    r"|default_master_connection|thread_pool_(groups|queues|stats|waits)"
    # Only programs on the server's machine use its socket, and the configuration refuses another.
    r"|socket|unix_socket"
)
HONOURED = frozenset(
    {
        # The proxy enforces these itself, with the values that the servers have.
        *("require_secure_transport", "wait_timeout", "interactive_timeout", "idle_transaction_timeout"),
        *("idle_readonly_transaction_timeout", "idle_write_transaction_timeout"),
        *("net_read_timeout", "net_write_timeout"),
        # A server decides each login, and is told the client's address.
        *("skip_name_resolve", "host_cache_size", "character_set_client_handshake"),
        *("default_password_lifetime", "disconnect_on_expired_password", "old_passwords"),
        *("strict_password_validation", "old_style_user_limits"),
        # These act on a session's connections to the servers, whose errors and results the client gets.
        *("local_infile", "max_prepared_stmt_count", "session_track_state_change"),
        *("net_buffer_length", "net_retry_count"),
        *("thread_handling", "thread_cache_size", "thread_pool_dedicated_listener"),
        *("thread_pool_exact_stats", "thread_pool_idle_timeout", "thread_pool_max_threads"),
        *("thread_pool_oversubscribe", "thread_pool_prio_kickup_timer", "thread_pool_priority"),
        *("thread_pool_size", "thread_pool_stall_limit"),
    }
)
"""These options act through the proxy as they do on a single server."""
NEWER = {"redirect_url"}
"""MariaDB 10.11 lacks these options."""


@pytest.fixture(scope="module")
def variables() -> Iterator[Mapping[str, str]]:
    with ScratchMariaDB() as server:
        yield dict(server.execute("SHOW GLOBAL VARIABLES"))


@pytest.fixture(scope="module")
def options() -> Mapping[str, str]:
    return read_server_files(find_program("mariadbd"), ["--no-defaults"]).values


def test_every_option_for_connections_is_classified_once(
    variables: Mapping[str, str], options: Mapping[str, str]
) -> None:
    found = {
        name
        for name in (*variables, *options)
        if OF_CONNECTIONS.search(name) and not OF_OTHER_THINGS.fullmatch(name)
    }
    assert found | NEWER == HONOURED | UNHONOURED.keys()
    assert HONOURED.isdisjoint(UNHONOURED)


def test_server_with_its_defaults_has_no_option_that_is_named(
    variables: Mapping[str, str], options: Mapping[str, str]
) -> None:
    assert hardening_of(variables) == hardening_of(options) == {}


@pytest.mark.parametrize("name", UNHONOURED)
def test_option_that_is_not_honoured_is_named(name: str) -> None:
    port = Port(is_public=True, offers_tls=True, has_certificate=False)
    effects = option_effects(
        Ports(proxy=port, api=port), hardening_of({name: "7"}), [f"--{name}=7"], is_managed=True
    )
    assert [effect.option for effect in effects] == [name]
