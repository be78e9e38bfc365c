"""`wolfscale account` creates a client account or changes its password, from any node's machine."""

from typing import Annotated

import typer

from wolfscale.cli.common.accounts import change_password, create_account
from wolfscale.cli.common.as_owner import read_with_secret, run_as_owner
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.passwords import PasswordOption, read_password

command = typer.Typer(
    help="Create an account for clients, or change its password.",
    no_args_is_help=True,
    add_completion=False,
    rich_markup_mode=None,
)

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The account's name.")]


@command.command("create")
def create(
    name: NameArgument,
    database: Annotated[
        str | None,
        typer.Option(
            "--database", metavar="DATABASE", help="Grant all on this database, and create it if needed."
        ),
    ] = None,
    administrator: Annotated[
        bool,
        typer.Option(
            "--administrator",
            help="Give all privileges outside the system schemas, with the right to grant them.",
        ),
    ] = False,
    superuser: Annotated[
        bool,
        typer.Option(
            "--superuser",
            help="Give all that root has on a standalone MariaDB: for restoring dumps, Ansible and the like.",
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
            "an account needs some privileges",
            exit_code=Exit.USAGE,
            next_step="add --database DATABASE, --administrator, --superuser or --replica",
        )
    settings = read_with_secret(config)
    password = read_password(password_file, is_new=True)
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
    password = read_password(password_file, is_new=True)
    run_as_owner(lambda: change_password(settings, name, password))
    typer.echo(f"changed the password of {name}")
