"""These rules find the variables and configuration keys whose values differ between members (pure)."""

import functools
import hmac
from collections.abc import Iterator, Mapping

import msgspec

from wolfscale.mysql.mariadb_versions import parse_version
from wolfscale.mysql.redaction import shorten
from wolfscale.mysql.variables import Names, may_be_secret, may_matter

_COMPARED = Names(
    "binlog_row_metadata max_binlog_cache_size max_binlog_stmt_cache_size",
    "slave_run_triggers_for_rbr slave_type_conversions",
)
"""These variables of replication are left to the operator, and act on whichever member leads or follows."""
_IGNORED = Names(
    # The node sets these by its role and its size.
    "event_scheduler max_connections",
    # These describe the machine or the build.
    "lower_case_file_system thread_stack feedback_* gssapi_* file_key_management_file* server_audit_loc_info",
    # Time zones and the rules for passwords have findings of their own.
    "time_zone system_time_zone cracklib_* password_reuse_check_* simple_password_check_*",
)
_MAX_CHARACTERS = 1000


class ServerVariables(msgspec.Struct, frozen=True, kw_only=True):
    """A server had these global variables at one moment.

    Attributes:
        version: the server's version.
        values: the variables that should be equal on all members.
        replicated: the values from clients' SET GLOBAL that the server had been given by then.
    """

    version: str
    values: dict[str, str]
    replicated: dict[str, str]


class MemberSettings(msgspec.Struct, frozen=True, kw_only=True):
    """A member sends these settings to a peer that asks for them.

    Attributes:
        keys: the keys of its configuration that should be equal on all members that use them.
        server: its server's variables, without secrets; None unless it has a server that serves.
    """

    keys: dict[str, str] = {}
    server: ServerVariables | None = None


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """A setting differs between members.

    Attributes:
        name: a variable of MariaDB, or `[section] key` of the configuration.
        values: the value on each member that was compared, by name; None if its server lacks the variable.
        follows_version: whether members with the same version of MariaDB have the same value.
    """

    name: str
    values: dict[str, str | None]
    follows_version: bool = False


@functools.cache
def must_agree(variable: str) -> bool:
    """Return whether a variable should have the same value on all members."""
    return variable in _COMPARED or (may_matter(variable) and variable not in _IGNORED)


def without_secrets(server: ServerVariables, key: bytes) -> ServerVariables:
    """Replace each value that may hold a secret with a hash, which is equal on members that share `key`."""

    def hashed(value: str) -> str:
        digest = hmac.digest(key, b"variable " + value.encode(errors="replace"), "sha256")
        return f"<hidden {digest[:4].hex()}>"

    def shown(name: str, value: str) -> str:
        is_secret = may_be_secret(name, value) or (name == "init_connect" and value)
        return hashed(value) if is_secret else shorten(value, _MAX_CHARACTERS)

    return ServerVariables(
        version=server.version,
        values={name: shown(name, value) for name, value in server.values.items()},
        replicated={name: hashed(value) for name, value in server.replicated.items()},
    )


def differences(members: Mapping[str, MemberSettings]) -> tuple[Difference, ...]:
    """Return the settings that differ between members, which are given by name."""
    servers = {name: each.server for name, each in members.items() if each.server is not None}
    return (*_of_servers(_equally_far(servers)), *_of_keys(members))


def _equally_far(servers: Mapping[str, ServerVariables]) -> Mapping[str, ServerVariables]:
    """Return the most servers that have applied the same SET GLOBAL statements; the others will follow."""
    groups = (
        {name: server for name, server in servers.items() if server.replicated == one.replicated}
        for one in servers.values()
    )
    return max(groups, key=len, default={})


def _of_servers(servers: Mapping[str, ServerVariables]) -> Iterator[Difference]:
    for variable in sorted({variable for server in servers.values() for variable in server.values}):
        values = {name: server.values.get(variable) for name, server in servers.items()}
        by_version = {(parse_version(servers[name].version), value) for name, value in values.items()}
        follows_version = len(by_version) == len(dict(by_version))
        if follows_version:
            # Each version adds and removes variables.
            values = {name: value for name, value in values.items() if value is not None}
        if len(set(values.values())) > 1:
            yield Difference(name=variable, values=values, follows_version=follows_version)


def _of_keys(members: Mapping[str, MemberSettings]) -> Iterator[Difference]:
    for key in sorted({key for member in members.values() for key in member.keys}):
        values: dict[str, str | None] = {
            name: member.keys[key] for name, member in members.items() if key in member.keys
        }
        if len(set(values.values())) > 1:
            yield Difference(name=key, values=values)
