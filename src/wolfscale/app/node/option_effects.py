"""`wolfscale validate` and the status name the options of MariaDB that a cluster does not fully honour."""

from collections.abc import Iterator, Mapping

from wolfscale.config import Config, parse_address
from wolfscale.config.addresses import is_loopback
from wolfscale.replication.mariadb.hardening import (
    encryption_option,
    requires_tls,
    tls_1_3_only,
)
from wolfscale.replication.mariadb.settings import overruled, variable_of
from wolfscale.replication.members.notice import OptionEffect

_WHEN_SET = {
    "password_reuse_check_interval": OptionEffect(
        option="password_reuse_check",
        effect="each server has its own history, so a new leader may accept an old password, and a member "
        "that remembers it then needs a repair",
        remedy="change passwords only with ALTER USER, which every server records, or unload the plugin",
        harmful=True,
    ),
    "init_connect": OptionEffect(
        option="init_connect",
        effect="it runs on each server that a session uses, and ends the login on a follower if it writes",
        remedy="let it only set session variables, and record logins with server_audit",
    ),
    "max_password_errors": OptionEffect(
        option="max_password_errors",
        effect="each server counts by itself, so a client has that many attempts on every node",
        remedy="divide the limit by the number of nodes",
    ),
    "max_user_connections": OptionEffect(
        option="max_user_connections",
        effect="each server counts its own connections, and all HTTP requests count as one account",
        remedy="allow for the connections that the leader gets from all nodes",
    ),
    "ssl_cipher": OptionEffect(
        option="ssl_cipher",
        effect="it does not apply to clients, whose TLS ends at the proxy",
        remedy="set tls_version=TLSv1.3 to rule out the ciphers of TLS 1.2",
    ),
}


def option_effects(config: Config, hardening: Mapping[str, str]) -> Iterator[OptionEffect]:
    """Yield each option that acts otherwise than on a single server.

    Args:
        config: the node's configuration.
        hardening: the server's watched variables, from `hardening_of`.
    """
    yield from _of_tls(config, hardening)
    yield from _of_arguments(config)
    yield from (effect for name, effect in _WHEN_SET.items() if name in hardening)
    if hardening.get("secure_timestamp") == "YES":
        yield OptionEffect(
            option="secure_timestamp",
            effect="with YES a follower uses its own clock, so the times that DDL and system versioning "
            "store differ between the servers",
            remedy="set it to REPLICATION, restart the node, and run `wolfscale verify`",
            harmful=True,
        )
    if encryption := encryption_option(hardening):
        yield OptionEffect(
            option=encryption,
            effect="the replicated log, binary logs, relay logs and other files hold the rows of encrypted "
            "tables in clear",
            remedy="keep the files that `wolfscale validate` lists on an encrypted file system",
        )


def _of_tls(config: Config, hardening: Mapping[str, str]) -> Iterator[OptionEffect]:
    proxy, api = config.proxy, config.api
    if requires_tls(hardening) and proxy.enabled and not proxy.tls:
        yield OptionEffect(
            option="require_secure_transport",
            effect="the proxy offers no TLS, so it refuses every client",
            remedy="set tls = true in [proxy], or turn the option off",
            harmful=True,
        )
    if requires_tls(hardening) and api.enabled and not api.tls and _is_public(api.bind_address):
        yield OptionEffect(
            option="require_secure_transport",
            effect="the HTTP API still serves data without TLS",
            remedy="set tls = true in [api], or bind it to 127.0.0.1",
            harmful=True,
        )
    if tls_1_3_only(hardening) and api.enabled and api.tls and _is_public(api.bind_address):
        yield OptionEffect(
            option="tls_version",
            effect="the HTTP API still accepts TLS 1.2",
            remedy="bind it to 127.0.0.1, and let a reverse proxy serve other machines",
        )


def _of_arguments(config: Config) -> Iterator[OptionEffect]:
    if not config.database.is_managed:
        return
    options = config.database.options
    for setting in dict.fromkeys(setting for _, setting in overruled(options)):
        yield OptionEffect(
            option=setting.name,
            effect=f"the node replaces it with `{setting.line}`, since {setting.reason}",
            remedy="give it that value in [database] options",
        )
    if any(each.enabled and _is_public(each.bind_address) for each in (config.proxy, config.api)):
        for name in sorted({"bind_address", "skip_networking"} & set(map(variable_of, options))):
            yield OptionEffect(
                option=name,
                effect="it applies to MariaDB's own port, and other machines still reach the node's ports",
                remedy="set bind_address in [proxy] and [api]",
            )


def _is_public(bind_address: str) -> bool:
    return not is_loopback(parse_address(bind_address).host)
