"""`wolfscale import check` and `start` name the source and its databases by these arguments."""

import re
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.passwords import read_password
from wolfscale.config import parse_address
from wolfscale.host.text_files import OtherEncoding, read_typed
from wolfscale.importing.records import Choices
from wolfscale.importing.source import Source, Tls
from wolfscale.mysql.changed_tables import TableName

SourceArgument = Annotated[
    str, typer.Argument(metavar="USER@HOST[:PORT]", help="One server, not a load balancer, and its account.")
]
DatabasesArgument = Annotated[list[str], typer.Argument(metavar="DATABASE...", help="What to import.")]
TlsOption = Annotated[bool, typer.Option("--tls", help="Use TLS, and verify the source's certificate.")]
AuthorityOption = Annotated[
    Path | None, typer.Option("--tls-ca", metavar="FILE", help="Use TLS, and verify the source with this CA.")
]
UnverifiedOption = Annotated[bool, typer.Option("--tls-unverified", help="Use TLS with any certificate.")]
WithoutRowsOption = Annotated[
    list[str] | None,
    typer.Option("--without-rows", metavar="DB.TABLE", help="Leave this table empty; repeatable."),
]
AtFinishOption = Annotated[
    list[str] | None,
    typer.Option("--at-finish", metavar="DB.TABLE", help="Copy this table only at the finish; repeatable."),
]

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


def distinct(names: Sequence[str]) -> list[str]:
    """Return each name once."""
    return list(dict.fromkeys(names))


def choices_of(
    databases: Sequence[str], without_rows: Sequence[str] | None, at_finish: Sequence[str] | None
) -> Choices:
    """Return the tables that a command line names.

    Raises:
        CommandError: a table is outside the databases, or has both options.
    """

    def table(text: str) -> TableName:
        # Both parts may have dots of their own.
        for database in sorted(databases, key=len, reverse=True):
            if text.startswith(f"{database}.") and (name := text[len(database) + 1 :]):
                return TableName(database, name)
        raise CommandError(
            f"{text!r} names no table in the databases to import",
            exit_code=Exit.USAGE,
            next_step=f"write it as in {databases[0]}.cache, without backticks",
        )

    empty, late = (tuple(map(table, distinct(texts or ()))) for texts in (without_rows, at_finish))
    if both := [str(name) for name in empty if name in late]:
        raise CommandError(
            f"give either --without-rows or --at-finish for {', '.join(both)}", exit_code=Exit.USAGE
        )
    return Choices(without_rows=empty, at_finish=late)


def _certificates(file: Path) -> str:
    try:
        text = "\n".join(_CERTIFICATE.findall(read_typed(file)))
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=text)
    except (OtherEncoding, ssl.SSLError, ValueError) as error:
        raise CommandError(f"{file} holds no certificate in PEM format", exit_code=Exit.USAGE) from error
    return text
