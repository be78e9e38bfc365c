"""`wolfscale import check` and `start` name the source and its databases by these arguments."""

import re
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from wolfscale.cli.exits import CommandError, Exit
from wolfscale.cli.passwords import read_password
from wolfscale.config import parse_address
from wolfscale.host.text_files import OtherEncoding, read_typed
from wolfscale.importing.source import Source, Tls

SourceArgument = Annotated[
    str, typer.Argument(metavar="USER@HOST[:PORT]", help="One server, not a load balancer, and its account.")
]
DatabasesArgument = Annotated[list[str], typer.Argument(metavar="DATABASE...", help="What to import.")]
TlsOption = Annotated[bool, typer.Option("--tls", help="Use TLS, and verify the source's certificate.")]
AuthorityOption = Annotated[
    Path | None, typer.Option("--tls-ca", metavar="FILE", help="The same, with this CA and not the system's.")
]
UnverifiedOption = Annotated[bool, typer.Option("--tls-unverified", help="Use TLS with any certificate.")]

_FORM = "write it as in mover@db.example.com:3306, and give the password by --password-file"
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[\sA-Za-z0-9+/=]+-----END CERTIFICATE-----")


def source_of(
    text: str, password_file: Path | None, *, tls: bool, authority: Path | None, unverified: bool
) -> Source:
    """Return the source that a command line names.

    Raises:
        CommandError: an argument cannot be used.
    """
    user, _, place = text.rpartition("@")
    # The text is not repeated, since it may hold a password.
    if not user or not place or ":" in user or "/" in place:
        raise CommandError("the source is not USER@HOST[:PORT]", exit_code=Exit.USAGE, next_step=_FORM)
    try:
        address = parse_address(place if ":" in place.rpartition("]")[2] else f"{place}:3306")
    except ValueError as error:
        raise CommandError(f"the source's address {error}", exit_code=Exit.USAGE, next_step=_FORM) from error
    if place.startswith(":"):
        raise CommandError("the source's address has no host", exit_code=Exit.USAGE, next_step=_FORM)
    if unverified and (tls or authority):
        raise CommandError("--tls-unverified excludes --tls and --tls-ca", exit_code=Exit.USAGE)
    return Source(
        host=address.host,
        port=address.port,
        user=user,
        tls=Tls.UNVERIFIED if unverified else Tls.VERIFIED if tls or authority else Tls.OFF,
        authority=_certificates(authority) if authority else "",
        password=read_password(password_file),
    )


def distinct(databases: Sequence[str]) -> list[str]:
    """Return each database once."""
    return list(dict.fromkeys(databases))


def _certificates(file: Path) -> str:
    try:
        text = "\n".join(_CERTIFICATE.findall(read_typed(file)))
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=text)
    except (OtherEncoding, ssl.SSLError, ValueError) as error:
        raise CommandError(f"{file} holds no certificate in PEM form", exit_code=Exit.USAGE) from error
    return text
