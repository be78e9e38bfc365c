"""This module derives the TLS options for MySQL clients from the configuration."""

import socket

from wolfscale.common import logs
from wolfscale.config import Config, outward_addresses, parse_address
from wolfscale.proxy.login.tls_options import TlsOptions

log = logs.logger("wolfscale.app.tls_settings")


def tls_options(config: Config, *, node: str, listen: str) -> TlsOptions | None:
    """Return the configured TLS options for MySQL clients, or None if TLS is off.

    Args:
        config: the configuration of the node or of the standalone proxy.
        node: the name for a certificate that the cluster generates.
        listen: the address on which clients are accepted.
    """
    proxy = config.proxy
    if not proxy.tls:
        log.info(
            "MySQL clients get no TLS ([proxy] tls = false): those of MariaDB 11.4 and later then end with "
            "error 2026 unless they have skip-ssl in their command line or my.cnf"
        )
        return None
    names = ["localhost", "127.0.0.1", "::1", node, socket.gethostname(), *outward_addresses(listen)]
    if config.node.advertise_address is not None:
        names.append(parse_address(config.node.advertise_address).host)
    return TlsOptions(
        certificate=proxy.tls_cert,
        key=proxy.tls_key,
        node=node,
        names=tuple(dict.fromkeys(name.lower() for name in (*names, *proxy.tls_names))),
    )
