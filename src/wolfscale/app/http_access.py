"""A node derives its HTTP tokens, host names, TLS and limits from the configuration and cluster secret."""

import socket
import ssl
from collections.abc import Sequence
from pathlib import Path

from wolfscale.api.access import AccessPolicy, TokenBook
from wolfscale.api.previous_tokens import PreviousTokens
from wolfscale.api.server import ServerOptions
from wolfscale.api.serving.origins import is_loopback
from wolfscale.api.tokens import FILE_NAME, Token, TokenFile, TokenList, made_tokens, write_tokens
from wolfscale.common import logs
from wolfscale.config import Config, outward_addresses, parse_address, previous_secret
from wolfscale.host.security.certificates import GivenCertificate, ServerCertificate

log = logs.logger("wolfscale.app.http_access")

_HOSTS_FILE = Path("/etc/hosts")


def http_options(config: Config, secret: bytes) -> ServerOptions:
    """Build the HTTP server's options from the configuration and the cluster secret.

    Tokens and a CA certificate that the cluster generates itself are written to the data directory.

    Raises:
        WolfScaleError: a file that the operator provided cannot be used.
        OSError: the data directory cannot be written.
    """
    api = config.api
    previous = previous_secret(config, secret)
    outgoing = made_tokens(previous) if previous is not None and api.tokens_file is None else ()
    given = None
    if api.tls_cert is not None and api.tls_key is not None:
        given = GivenCertificate(api.tls_cert, api.tls_key)
    return ServerOptions(
        policy=AccessPolicy(
            tokens=_tokens(config, secret, outgoing),
            previous_tokens=PreviousTokens(token.value for token in outgoing),
            token_on_loopback=api.require_token_on_loopback,
            allowed_origins=api.allowed_origins,
            own_names=own_names(config),
            admin_users=api.admin_user_ids(),
            https_only=api.tls,
            unencrypted_tokens=api.allow_unencrypted_tokens,
            serves_data=api.serve_data,
        ),
        tls=given.context if given else _own_certificate(config, secret, previous),
        given=given,
        body_bytes=api.max_body_kb << 10,
        connections=api.max_connections,
    )


def own_names(config: Config, hosts_file: Path = _HOSTS_FILE) -> tuple[str, ...]:
    """Return the host names and addresses that clients may use for this node, without a DNS lookup."""
    host = socket.gethostname()
    names = [
        config.node.id,
        host,
        *_full_names(host, hosts_file),
        parse_address(config.advertised_address()).host,
        *outward_addresses(config.api.bind_address),
        *config.api.tls_names,
    ]
    return tuple(dict.fromkeys(name.lower() for name in names))


def _full_names(host: str, hosts_file: Path) -> list[str]:
    """Return this machine's fully qualified names that the hosts file maps to loopback, as on Debian.

    A DNS lookup could be slow. Other loopback names are ignored, because ad-blocking lists add thousands of
    them.
    """
    try:
        lines = hosts_file.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return []
    entries = [line.partition("#")[0].split() for line in lines]
    names = [name for address, *names in filter(None, entries) if is_loopback(address) for name in names]
    return [name for name in names if name.partition(".")[0].lower() == host.partition(".")[0].lower()]


def _tokens(config: Config, secret: bytes, outgoing: Sequence[Token]) -> TokenBook:
    if config.api.tokens_file is not None:
        return TokenFile(config.api.tokens_file)
    tokens = made_tokens(secret)
    logs.hide(*(token.value for token in (*tokens, *outgoing)))
    path = config.data_dir / FILE_NAME
    if write_tokens(path, tokens):
        log.info("wrote the API tokens that HTTP clients on other machines need", path=path)
    return TokenList((*tokens, *outgoing))


def _own_certificate(config: Config, secret: bytes, previous: bytes | None) -> ssl.SSLContext:
    names = ("localhost", "127.0.0.1", "::1", *own_names(config))
    certificate = ServerCertificate.from_secret(secret, config.node.id, names, previous)
    path = certificate.write_authority(config.data_dir)
    log.info("serving HTTP with the cluster's own certificate", trust=path, names=" ".join(certificate.names))
    return certificate.context()
