"""`wolfscale validate` checks a configuration, and any external MariaDB that the node is to take over."""

import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import trio
import typer

from wolfscale.app.commands.clear_files import clear_files
from wolfscale.app.node.database import build_external_server
from wolfscale.app.node.identity import certificate_files, given_certificates, node_account
from wolfscale.app.node.option_effects import option_effects
from wolfscale.backup.errors import StoreFailed
from wolfscale.backup.store.rclone import Remote
from wolfscale.cli.common.configuration import ConfigOption, locate, read
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.config import Config, DatabaseMode
from wolfscale.config.sizes import sizes_of
from wolfscale.errors import WolfScaleError
from wolfscale.node.peers.tls import Credentials
from wolfscale.replication.mariadb.hardening import encryption_option, hardening_of
from wolfscale.replication.mariadb.server.adoption import Obstacle
from wolfscale.replication.mariadb.server.managed import find_program
from wolfscale.replication.mariadb.server.server_files import read_server_files
from wolfscale.replication.mariadb.settings import ServerOptions, managed_arguments
from wolfscale.replication.recovery.node_record import RECORD_FILE, DataState, RecordStore
from wolfscale.replication.server_errors import RecordDamaged
from wolfscale.security.certificates import GivenCertificate
from wolfscale.security.expiry import expiries, shown_time


def command(config: ConfigOption = None) -> None:
    """Check the configuration and list all that is wrong with it, with line and likely intended key.

    Certificates that it names are loaded, and a warning tells which of them expires soon. Options
    of MariaDB that act otherwise in a cluster are named with their effect. If tables can be encrypted, it
    lists the files that hold their rows in clear. It shows the numbers that "auto" stands for within the
    limits of this shell; a service may have other limits.

    With an external MariaDB server that the node has not taken over yet, also show what the server lacks,
    as commands for root; the exit code is 1 as long as it cannot be taken over. Nothing is started,
    and nothing is changed but a small file that is written to the target of backups and deleted.
    """
    path = locate(config)
    settings = read(path)
    _check_certificates(settings)
    typer.echo(f"{path} is valid: node {settings.node.id}, {settings.database_mode.value} MariaDB")
    if not settings.node.witness:
        typer.echo(f"a node started here runs {sizes_of(settings)}")
    _show_options(settings)
    _show_store(settings)
    if (
        settings.database_mode is DatabaseMode.EXTERNAL
        and not _is_taken_over(settings.data_dir / RECORD_FILE)
        and not _show_server(settings)
    ):
        raise typer.Exit(int(Exit.FAILED))


def _check_certificates(settings: Config) -> None:
    """Load the operator's certificates as a node would, and warn about those that expire soon.

    Raises:
        CommandError: a certificate cannot be used.
    """
    try:
        if (files := certificate_files(settings)) is not None:
            Credentials.from_files(files)
        for section in (settings.proxy, settings.api):
            if section.tls_cert is not None and section.tls_key is not None:
                GivenCertificate(section.tls_cert, section.tls_key)
    except WolfScaleError as error:
        raise CommandError(str(error), exit_code=Exit.USAGE) from error
    for expiry in expiries(given_certificates(settings)):
        if time.time() >= expiry.due:
            typer.echo(f"warning: the certificate {expiry.path} ends at {shown_time(expiry.ends)}")


def _show_options(settings: Config) -> None:
    """Print the options of MariaDB that the cluster does not fully honour."""
    try:
        variables = server_variables(settings)
    except (WolfScaleError, OSError) as error:
        typer.echo(f"warning: MariaDB's options were not checked: {error}")
        variables = {}
    hardening = hardening_of(variables)
    for found in option_effects(settings, hardening):
        typer.echo(f"{'warning' if found.harmful else 'note'}: {found.option}: {found.effect}")
        typer.echo(f"  next: {found.remedy}")
    if encryption_option(hardening):
        _show_clear_files(settings, variables)


def _show_clear_files(settings: Config, variables: Mapping[str, str]) -> None:
    typer.echo("these files hold rows of encrypted tables in clear:")
    for files in clear_files(settings, variables):
        options = f"; to encrypt, set {', '.join(files.encrypted_by)}" if files.encrypted_by else ""
        typer.echo(f"  {files.place}: {files.content}{options}")
    typer.echo("so do a witness's log, and backups and archives outside an rclone remote of type crypt")


def _show_store(settings: Config) -> None:
    """Print whether this user can use the target of the automatic backups."""
    backup = settings.backup
    if backup.target is None or settings.node.witness:
        return
    try:
        undeleted = Remote(target=backup.target, config=backup.rclone_config).try_out()
    except (StoreFailed, OSError) as error:
        typer.echo(f"warning: the target of backups cannot be read and written: {error}")
        return
    typer.echo(f"the target of backups, {backup.target}, can be read and written")
    if undeleted:
        typer.echo(f"note: nothing can be deleted there, so the store's own rules must do that: {undeleted}")


def server_variables(settings: Config) -> Mapping[str, str]:
    """Ask mariadbd for the variables that it would start with, unless they are all defaults."""
    database, mode = settings.database, settings.database_mode
    if mode is DatabaseMode.NONE or (mode is DatabaseMode.MANAGED and not database.options):
        return {}
    program = database.mariadbd or find_program("mariadbd")
    if mode is DatabaseMode.EXTERNAL:
        return read_server_files(program, database.options).values
    arguments = managed_arguments(ServerOptions(extra=database.options))
    # The program would load the plugins that are installed in its default data directory.
    with tempfile.TemporaryDirectory() as empty:
        return read_server_files(program, ["--no-defaults", *arguments, f"--datadir={empty}"]).values


def _is_taken_over(record: Path) -> bool:
    """Return whether the node has taken over its server; a restore or failed first clone does not count."""
    try:
        return record.exists() and RecordStore.open(record).current.data is DataState.PRESENT
    except (RecordDamaged, OSError):
        return True


def _show_server(settings: Config) -> bool:
    """Print what an external server still lacks, and return whether the node can take the server over."""
    try:
        server = build_external_server(settings, node_account(settings, b""))
        obstacles = trio.run(lambda: server.obstacles(adopts=True))
    except WolfScaleError as error:
        typer.echo(f"the MariaDB server cannot be looked at: {error}")
        return False
    always = [obstacle for obstacle in obstacles if not obstacle.of_its_data]
    able = "cannot be taken over yet; as root:" if always else "can be taken over"
    typer.echo(f"the MariaDB server on {server.data_directory} {able}")
    _show(always)
    at_first = [obstacle for obstacle in obstacles if obstacle.of_its_data]
    if at_first:
        typer.echo("\non the cluster's first machine, with whose data and accounts the cluster begins, also:")
    _show(at_first)
    return not always


def _show(obstacles: Sequence[Obstacle]) -> None:
    for obstacle in obstacles:
        typer.echo(f"\n# {obstacle.what}")
        for line in obstacle.commands:
            typer.echo(line)
