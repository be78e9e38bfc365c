"""`wolfscale validate` and the status name the options of MariaDB that a cluster does not fully honour."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from wolfscale.mysql.connection_options import UNHONOURED
from wolfscale.replication.mariadb.hardening import encryption_option, requires_tls, tls_1_3_only
from wolfscale.replication.mariadb.settings import needed_settings, overruled, variable_of
from wolfscale.replication.members.notice import OptionEffect

_PASSWORD_HISTORY = OptionEffect(
    option="password_reuse_check",
    effect="each server has its own history, so a new leader may accept an old password, and a member "
    "that remembers it then needs a repair",
    remedy="change passwords only with ALTER USER, which every server records, or unload the plugin",
    harmful=True,
)
_OWN_CLOCK = OptionEffect(
    option="secure_timestamp",
    effect="with YES a follower uses its own clock, so the times that DDL and system versioning "
    "store differ between the servers",
    remedy="set it to REPLICATION, restart the node, and run `wolfscale verify`",
    harmful=True,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Port:
    """The node serves clients on a port in this way.

    Attributes:
        is_public: whether other machines can reach the port.
        offers_tls: whether clients can use TLS.
        has_certificate: whether the operator has given the port a certificate.
        allows_plain_data: whether the operator lets HTTP serve rows to other machines without TLS.
    """

    is_public: bool
    offers_tls: bool
    has_certificate: bool
    allows_plain_data: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Ports:
    """A node has a port for its proxy and one for its HTTP API; None stands for one that is disabled."""

    proxy: Port | None
    api: Port | None


def option_effects(
    ports: Ports, hardening: Mapping[str, str], arguments: Sequence[str], *, is_managed: bool
) -> Iterator[OptionEffect]:
    """Yield each option that acts otherwise than on a single server.

    Args:
        ports: the ports on which the node serves clients.
        hardening: the server's watched variables, from `hardening_of`.
        arguments: the options that the operator has given the server, as far as they are known.
        is_managed: whether the node runs the server as its child.
    """
    yield from _of_tls(ports, hardening)
    replaced = {setting.name: setting for _, setting in overruled(arguments)}
    if not is_managed:
        # The node can replace only the dynamic variables of an external server.
        replaced = {name: setting for name, setting in replaced.items() if setting.dynamic}
    given = {variable_of(argument) for argument in arguments}
    # `--skip-ssl` sets `ssl`, but `skip_networking` is a name of its own.
    given |= {name.partition("_")[2] for name in given if name.startswith(("skip_", "disable_"))}
    given -= {setting.name for setting in needed_settings()} - replaced.keys()
    served = _served(ports, hardening, is_managed=is_managed)
    for name, option in UNHONOURED.items():
        if name in (given if option.default is None else hardening) and name not in served:
            yield OptionEffect(
                option=name, effect=option.effect, remedy=option.remedy, harmful=option.harmful
            )
    for name, setting in replaced.items():
        if name not in UNHONOURED:
            yield OptionEffect(
                option=name,
                effect=f"the node replaces it with `{setting.line}`, since {setting.reason}",
                remedy="remove it, or give it that value",
            )
    if "password_reuse_check_interval" in hardening:
        yield _PASSWORD_HISTORY
    if hardening.get("secure_timestamp") == "YES":
        yield _OWN_CLOCK
    if encryption := encryption_option(hardening):
        yield OptionEffect(
            option=encryption,
            effect="the replicated log, binary logs, relay logs and other files hold the rows of encrypted "
            "tables in clear",
            remedy="keep the files that `wolfscale validate` lists on an encrypted file system",
        )


def _served(ports: Ports, hardening: Mapping[str, str], *, is_managed: bool) -> set[str]:
    """Return the options of `UNHONOURED` whose purpose this node serves, so that they need no mention."""
    names = set()
    if not any(port and port.is_public for port in (ports.proxy, ports.api)):
        names |= {"bind_address", "skip_networking"}
    if ports.proxy and ports.proxy.has_certificate:
        names |= {"ssl_cert", "ssl_key"}
    if tls_1_3_only(hardening):
        names.add("tls_version")
    if not is_managed:
        names.add("port")  # The node finds an external server by its port.
    return names


def _of_tls(ports: Ports, hardening: Mapping[str, str]) -> Iterator[OptionEffect]:
    proxy, api = ports.proxy, ports.api
    if requires_tls(hardening) and proxy and not proxy.offers_tls:
        yield OptionEffect(
            option="require_secure_transport",
            effect="the proxy offers no TLS, so it refuses every client",
            remedy="set tls = true in [proxy], or turn the option off",
            harmful=True,
        )
    if requires_tls(hardening) and api and api.is_public and api.allows_plain_data:
        yield OptionEffect(
            option="require_secure_transport",
            effect="the HTTP API still serves data without TLS",
            remedy="remove allow_unencrypted_tokens from [api], or bind it to 127.0.0.1",
            harmful=True,
        )
    if tls_1_3_only(hardening) and api and api.is_public:
        yield OptionEffect(
            option="tls_version",
            effect="the HTTP API still accepts TLS 1.2",
            remedy="bind it to 127.0.0.1, and let a reverse proxy serve other machines",
        )
