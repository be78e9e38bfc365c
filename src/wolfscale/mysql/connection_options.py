"""A client's connection ends at the proxy, so some of MariaDB's options for connections do not reach it.

This module lists the options that are not honoured, which `wolfscale validate` and the status name. A test
lists the others, and compares both with the installed MariaDB.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Unhonoured:
    """An option does not act on the proxy's clients as it does on those of a single server.

    Attributes:
        default: the value that asks for nothing, as SHOW VARIABLES shows it. It is None if a server's value
            does not show whether the operator has given the option, because MariaDB or the node computes it.
        effect: what happens in the cluster.
        remedy: what to use instead.
        harmful: whether clients get in whom the operator means to keep out.
    """

    default: str | None
    effect: str
    remedy: str
    harmful: bool = False


_CERTIFICATE = Unhonoured(
    default=None,
    effect="it applies to MariaDB's own port and socket, and clients see the proxy's certificate",
    remedy="set tls_cert and tls_key in [proxy]",
)
_CLIENT_CERTIFICATES = Unhonoured(
    default="",
    effect="the proxy checks no client's certificate, so accounts with REQUIRE X509, ISSUER or SUBJECT "
    "cannot log in",
    remedy="give these accounts a password and REQUIRE SSL",
)
_REVOKED_CERTIFICATES = Unhonoured(
    default="",
    effect="the proxy checks no client's certificate, so a revoked one keeps nobody out",
    remedy="lock the account with ALTER USER ... ACCOUNT LOCK",
    harmful=True,
)
_ADDRESS = Unhonoured(
    default=None,
    effect="it applies to MariaDB's own port, and other machines still reach the node's ports",
    remedy="set bind_address in [proxy] and [api]",
)
_EXTRA_PORT = "it does not apply to the proxy, which has only one port"
_ADMINISTRATORS = "connect to the proxy, which admits three administrators beyond [proxy] max_connections"


def _keepalive(kernel_name: str) -> Unhonoured:
    return Unhonoured(
        default="0",
        effect="the proxy's connections to clients have the kernel's keepalive settings",
        remedy=f"set the sysctl net.ipv4.{kernel_name} on each node",
    )


UNHONOURED: dict[str, Unhonoured] = {
    "ssl": Unhonoured(
        default=None,
        effect="it does not decide whether the proxy offers TLS, but accounts with REQUIRE SSL need it on",
        remedy="set tls and require_tls in [proxy]",
    ),
    "ssl_cert": _CERTIFICATE,
    "ssl_key": _CERTIFICATE,
    "ssl_ca": _CLIENT_CERTIFICATES,
    "ssl_capath": _CLIENT_CERTIFICATES,
    "ssl_crl": _REVOKED_CERTIFICATES,
    "ssl_crlpath": _REVOKED_CERTIFICATES,
    "ssl_cipher": Unhonoured(
        default="",
        effect="it does not apply to clients, whose TLS ends at the proxy",
        remedy="set tls_version=TLSv1.3 to rule out the ciphers of TLS 1.2",
    ),
    "tls_version": Unhonoured(
        default="TLSv1.2,TLSv1.3",
        effect="the proxy accepts TLS 1.2 and 1.3, unless the value is TLSv1.3 alone",
        remedy="set it to TLSv1.3, or remove it",
    ),
    "bind_address": _ADDRESS,
    "skip_networking": _ADDRESS,
    "port": Unhonoured(
        default=None,
        effect="it is not the port of the proxy, to which clients connect",
        remedy="set bind_address in [proxy], or port in [database] for MariaDB's own port",
    ),
    "proxy_protocol_networks": Unhonoured(
        default=None,
        effect="the node replaces it, since its MariaDB gets the clients' addresses from the proxy",
        remedy="list the load balancers in proxy_protocol_networks of [proxy]",
    ),
    "skip_grant_tables": Unhonoured(
        default="OFF",
        effect="MariaDB checks no privilege and refuses to change accounts, so the cluster is not safe",
        remedy="remove it; `wolfscale account password` replaces a lost password",
        harmful=True,
    ),
    "secure_auth": Unhonoured(
        default="ON",
        effect="the proxy refuses passwords in the format of MySQL 4.0 even if the option is off",
        remedy="give these accounts new passwords with ALTER USER",
    ),
    "max_password_errors": Unhonoured(
        default="4294967295",
        effect="each server counts by itself, so a client has that many attempts on every node",
        remedy="divide the limit by the number of nodes",
    ),
    "max_connect_errors": Unhonoured(
        default="100",
        effect="each server counts by itself, so a host may fail that often on every node",
        remedy="divide the limit by the number of nodes",
    ),
    "max_user_connections": Unhonoured(
        default="0",
        effect="each server counts its own connections, and all HTTP requests count as one account",
        remedy="allow for the connections that the leader gets from all nodes",
    ),
    "max_connections": Unhonoured(
        default=None,
        effect="it limits the connections of all proxies to this server, and each proxy has a limit of its "
        "own for clients",
        remedy="set max_connections in [proxy], and allow here for the clients of all nodes",
    ),
    "init_connect": Unhonoured(
        default="",
        effect="it runs on each server that a session uses, and ends the login on a follower if it writes",
        remedy="let it only set session variables, and record logins with server_audit",
    ),
    "connect_timeout": Unhonoured(
        default="10",
        effect="the proxy gives a client 20 seconds to log in",
        remedy="remove it; a load balancer in front of the proxy can set a shorter limit",
    ),
    "max_allowed_packet": Unhonoured(
        default=None,
        effect="the node replaces it with 1 GiB, since a replica must accept the largest row",
        remedy="remove it, and set the limit in the clients' drivers",
    ),
    "extra_port": Unhonoured(default="0", effect=_EXTRA_PORT, remedy=_ADMINISTRATORS),
    "extra_max_connections": Unhonoured(default="1", effect=_EXTRA_PORT, remedy=_ADMINISTRATORS),
    "back_log": Unhonoured(
        default=None,
        effect="the proxy's port queues up to 1024 new connections",
        remedy="remove it; the sysctl net.core.somaxconn can lower that number",
    ),
    "tcp_keepalive_time": _keepalive("tcp_keepalive_time"),
    "tcp_keepalive_interval": _keepalive("tcp_keepalive_intvl"),
    "tcp_keepalive_probes": _keepalive("tcp_keepalive_probes"),
    "tcp_nodelay": Unhonoured(
        default="ON", effect="the proxy always sends to clients without delay", remedy="remove it"
    ),
    "progress_report_time": Unhonoured(
        default="5",
        effect="the proxy sends clients no progress reports",
        remedy="read a statement's progress in SHOW PROCESSLIST",
    ),
    "redirect_url": Unhonoured(
        default="",
        effect="clients of the proxy are not told the address",
        remedy="give the clients the addresses of the nodes, or that of a load balancer",
    ),
    "session_track_system_variables": Unhonoured(
        default=None,
        effect="the node replaces it with the variables that the proxy needs",
        remedy="let each client set it for its session",
    ),
    "session_track_transaction_info": Unhonoured(
        default="OFF",
        effect="the proxy responds to some statements itself, such as BEGIN, and reports no state then",
        remedy="let clients read the transaction's state from the status flags",
    ),
    "session_track_schema": Unhonoured(
        default=None,
        effect="the node switches it on, since the proxy must learn of each USE",
        remedy="remove it",
    ),
}
"""The options that keep clients out come first."""
