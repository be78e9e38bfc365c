"""`wolfscale account` creates a client account or changes its password, from any node's machine."""

import sys
from pathlib import Path
from typing import Annotated

import typer

from wolfscale.app.standalone_proxy.accounts import change_password, create_account
from wolfscale.cli.as_owner import read_with_secret, run_as_owner
from wolfscale.cli.configuration import ConfigOption
from wolfscale.cli.exits import CommandError, Exit
from wolfscale.host.text_files import OtherEncoding, decode_typed

command = typer.Typer(
    help="Create an account for clients, or change its password.",
    no_args_is_help=True,
    add_completion=False,
    rich_markup_mode=None,
)

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The account's name.")]
PasswordOption = Annotated[
    Path | None,
    typer.Option(
        "--password-file",
        metavar="FILE",
        help='A file with the password, or "-" for standard input. Default: it is asked for.',
    ),
]


@command.command("create")
def create(
    name: NameArgument,
    database: Annotated[
        str | None,
        typer.Option(
            "--database", metavar="DATABASE", help="Give all rights on this one; created if absent."
        ),
    ] = None,
    administrator: Annotated[
        bool,
        typer.Option(
            "--administrator",
            help="Give all rights outside the system schemas, with the right to hand them on.",
        ),
    ] = False,
    superuser: Annotated[
        bool,
        typer.Option(
            "--superuser",
            help="Give all that root has on a plain MariaDB: for restoring dumps, Ansible and the like.",
        ),
    ] = False,
    replica: Annotated[
        bool,
        typer.Option(
            "--replica",
            help="Let it copy all data and read the binary log: for replicas outside, Debezium and the like.",
        ),
    ] = False,
    password_file: PasswordOption = None,
    config: ConfigOption = None,
) -> None:
    """Create an account for clients from any address; run it on any node's machine, as the node's user."""
    if database is None and not (administrator or superuser or replica):
        raise CommandError(
            "an account without rights is of no use",
            exit_code=Exit.USAGE,
            next_step="add --database DATABASE, --administrator, --superuser or --replica",
        )
    settings = read_with_secret(config)
    password = _password(password_file)
    run_as_owner(
        lambda: create_account(
            settings,
            name,
            password,
            database=database,
            administrator=administrator,
            superuser=superuser,
            replica=replica,
        )
    )
    typer.echo(f"created {name}; it can log in at every node")


@command.command("password")
def change(name: NameArgument, password_file: PasswordOption = None, config: ConfigOption = None) -> None:
    """Change the password of an account for clients from any address."""
    settings = read_with_secret(config)
    password = _password(password_file)
    run_as_owner(lambda: change_password(settings, name, password))
    typer.echo(f"changed the password of {name}")


def _password(file: Path | None) -> str:
    if file is None:
        if not sys.stdin.isatty():
            raise CommandError(
                "there is no terminal to ask for a password",
                exit_code=Exit.USAGE,
                next_step='name a file with --password-file, or "-" and write it to standard input',
            )
        password: str = typer.prompt("Password", hide_input=True, confirmation_prompt=True)
        return password
    try:
        text = decode_typed(sys.stdin.buffer.read() if str(file) == "-" else file.read_bytes())
    except OSError as error:
        raise CommandError(f"{file} cannot be read: {error.strerror}", exit_code=Exit.USAGE) from error
    except OtherEncoding as error:
        raise CommandError(f"{file} {error.reason}", exit_code=Exit.USAGE) from error
    text = text.removesuffix("\n")
    if not text:
        raise CommandError("the password must not be empty", exit_code=Exit.USAGE)
    return text
