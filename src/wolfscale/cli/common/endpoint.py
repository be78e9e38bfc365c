"""Commands choose a node's HTTP endpoint and token here, and turn failed requests into advice."""

import os
import tomllib
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Final

import typer

from wolfscale.api.calls import Access
from wolfscale.api.errors import (
    ApiError,
    AuthorityInvalidError,
    CertificateExpiredError,
    CertificateNotTrustedError,
    EndpointInvalidError,
    TokenRefusedError,
)
from wolfscale.cli.common.configuration import as_command_error
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.config import Address, Config, ConfigError, find_config, load, parse_address
from wolfscale.host.text_files import OtherEncoding, read_typed

DEFAULT_ENDPOINT: Final = "http://127.0.0.1:8080"
TOKEN_VARIABLE: Final = "WOLFSCALE_TOKEN"
_LOOPBACK: Final = {"0.0.0.0": "127.0.0.1", "::": "::1"}
"""A listener on a wildcard address is reached from its own machine at these loopback addresses."""

EndpointOption = Annotated[
    str | None,
    typer.Option(
        "--endpoint",
        "-e",
        metavar="URL",
        envvar="WOLFSCALE_ENDPOINT",
        help="A node's HTTP API, as in host:8080; https is used where it is needed. "
        "Default: [api] bind_address as configured.",
    ),
]
TokenFileOption = Annotated[
    Path | None,
    typer.Option(
        "--token-file",
        metavar="FILE",
        exists=True,
        dir_okay=False,
        readable=True,
        help="A file that holds the token for a node on another machine. "
        f"Default: the token in the variable {TOKEN_VARIABLE}.",
    ),
]
AuthorityOption = Annotated[
    Path | None,
    typer.Option(
        "--ca-file",
        metavar="FILE",
        envvar="WOLFSCALE_CA_FILE",
        exists=True,
        dir_okay=False,
        readable=True,
        help="The authority (PEM) that an https node's certificate must come from. "
        "Default: the system's, and that of the configured node's cluster.",
    ),
]


def target(
    endpoint: str | None,
    config: Path | None,
    token_file: Path | None,
    ca_file: Path | None,
    *,
    right: str = "monitor",
) -> tuple[str, Access]:
    """Return the URL and credentials for a request, with the least privileged token that grants `right`.

    Unless an endpoint is given, the URL is that of the configured node. The token and the CA certificate are
    then read from that node's files, if this user may read them. The CA certificate serves for any endpoint,
    since all nodes share it.

    Raises:
        CommandError: the named configuration cannot be used, or the given token is invalid.
    """
    given = access(token_file, ca_file, right=right)
    if endpoint is not None:
        with suppress(ConfigError):
            given = replace(given, cluster_ca_file=_own_ca_file(load(config or find_config())))
        return endpoint, given
    try:
        found = config or find_config()
    except ConfigError:
        return DEFAULT_ENDPOINT, given
    try:
        settings = load(found)
    except ConfigError as error:
        # A user who cannot read the configuration's secret files may still query the node's status.
        address = _bind_address(found)
        if address is not None:
            return _url(address), given
        if config is not None:
            raise as_command_error(error) from error
        return DEFAULT_ENDPOINT, given
    if not settings.api.enabled:
        raise CommandError(
            "this node serves no HTTP: enabled = false in [api]",
            exit_code=Exit.USAGE,
            next_step="name another node with --endpoint http://HOST:PORT",
        )
    url = _url(settings.api.bind_address, encrypted=settings.api.tls)
    return url, replace(
        given if given.token else _own_token(settings, right),
        ca_file=given.ca_file or _own_ca_file(settings),
    )


def _own_token(config: Config, right: str) -> Access:
    path = config.api.tokens_file or config.data_dir / "api-tokens"
    try:
        return _token_in(read_typed(path), right)
    except OSError, OtherEncoding:
        return Access()


def _own_ca_file(config: Config) -> Path | None:
    path = config.data_dir / "tls-authority.pem"
    return path if config.api.tls_cert is None and os.access(path, os.R_OK) else None


def _url(bind_address: str, *, encrypted: bool = False) -> str:
    address = parse_address(bind_address)
    host = _LOOPBACK.get(address.host, address.host)
    return f"{'https' if encrypted else 'http'}://{Address(host=host, port=address.port)}"


def _bind_address(path: Path) -> str | None:
    """Return the HTTP address from an otherwise unusable configuration, or None if it cannot be read."""
    try:
        address = tomllib.loads(read_typed(path))["api"]["bind_address"]
        parse_address(address)
    except OSError, OtherEncoding, ValueError, LookupError, TypeError, AttributeError:
        return None
    return str(address)


def access(token_file: Path | None, ca_file: Path | None, *, right: str = "monitor") -> Access:
    """Return the HTTP credentials: the token from its file or from `WOLFSCALE_TOKEN`, and the CA file.

    Raises:
        CommandError: the file or the variable holds no valid token.
    """
    if token_file is not None:
        try:
            found = _token_in(read_typed(token_file), right)
        except OtherEncoding as error:
            raise CommandError(f"{token_file} {error.reason}", exit_code=Exit.USAGE) from error
        if found.token is None:
            raise CommandError(
                f"{token_file} holds no token: the file must have a token alone, or the format of a node's "
                "api-tokens",
                exit_code=Exit.USAGE,
                next_step=_TOKENS,
            )
    else:
        token = os.environ.get(TOKEN_VARIABLE, "").strip() or None
        if token is not None and not _is_token(token):
            raise CommandError(
                f"the variable {TOKEN_VARIABLE} does not hold a valid token",
                exit_code=Exit.USAGE,
                next_step=_TOKENS,
            )
        found = _with_token(token)
    return replace(found, ca_file=ca_file)


def _token_in(text: str, right: str) -> Access:
    """Return a token file's only token, or the least privileged of its tokens that grants `right`."""
    lines = [words for line in text.splitlines() if (words := line.partition("#")[0].split())]
    if len(lines) == 1 and len(lines[0]) == 1 and _is_token(lines[0][0]):
        return _with_token(lines[0][0])
    listed = [(words[0], words[1]) for words in lines if len(words) in {2, 3} and _is_token(words[1])]
    by_right = dict(listed)
    enough = _RIGHTS[_RIGHTS.index(right) :]
    token = next((by_right[word] for word in (*enough, *reversed(_RIGHTS)) if word in by_right), None)
    return Access(
        token=token, only_monitors={word for word, value in listed if value == token} == {"monitor"}
    )


def _with_token(token: str | None) -> Access:
    """Return the credentials for a token whose right only its own text can tell."""
    return Access(token=token, only_monitors=token is not None and token.startswith("ws_monitor_"))


def _is_token(text: str) -> bool:
    return text.isascii() and text.isprintable() and not any(map(str.isspace, text))


_RIGHTS: Final = ("monitor", "read", "write", "admin")
_TOKENS: Final = (
    "give one of the cluster's tokens with --token-file FILE or in the variable WOLFSCALE_TOKEN. Each node "
    "keeps them in the file api-tokens in its data directory, unless tokens_file in [api] names another one; "
    "on the node's own machine, run the command as root or as the node's user"
)


def no_response(error: ApiError) -> CommandError:
    """Convert a failed HTTP request into a command error with an exit code and a next step."""
    if isinstance(error, TokenRefusedError):
        return CommandError(str(error), exit_code=Exit.REFUSED, next_step=_TOKENS)
    if isinstance(error, EndpointInvalidError):
        return CommandError(str(error), exit_code=Exit.USAGE, next_step="correct --endpoint")
    if isinstance(error, AuthorityInvalidError):
        return CommandError(
            str(error),
            exit_code=Exit.USAGE,
            next_step="name the node's tls-authority.pem, a copy from its data directory, with --ca-file",
        )
    if isinstance(error, CertificateExpiredError):
        return CommandError(
            str(error),
            exit_code=Exit.UNREACHABLE,
            next_step="replace the files that tls_cert and tls_key in [api] name on that machine: its node "
            "reads them within a minute, without a restart",
        )
    if isinstance(error, CertificateNotTrustedError):
        return CommandError(
            str(error),
            exit_code=Exit.UNREACHABLE,
            next_step=(
                "name the node's tls-authority.pem, a copy from its data directory, with --ca-file; a name "
                "that the certificate lacks belongs in tls_names in [api]"
            ),
        )
    return CommandError(
        str(error),
        exit_code=Exit.UNREACHABLE,
        next_step=(
            "check that the node is running (`wolfscale start`), and that this is its [api] bind_address, "
            "or name another node with --endpoint http://HOST:PORT"
        ),
    )
