"""`wolfscale validate` checks a configuration, and any external MariaDB that the node is to take over."""

import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import trio
import typer

from wolfscale.app.node.database import build_external_server
from wolfscale.backup.errors import StoreFailed
from wolfscale.backup.store.rclone import Remote
from wolfscale.cli.common.clear_files import clear_files
from wolfscale.cli.common.configuration import ConfigOption, locate, read
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cluster.configured_options import configured_effects
from wolfscale.cluster.identity import certificate_files, given_to_clients, node_account
from wolfscale.common.reports.wording import shown_time
from wolfscale.config import Config, DatabaseMode
from wolfscale.config.sizes import sizes_of
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.mariadb_versions import is_untested, series_name, tested_series
from wolfscale.node.peers.tls import Credentials
from wolfscale.replication.mariadb.hardening import encryption_option, hardening_of
from wolfscale.replication.mariadb.server.adoption import Obstacle
from wolfscale.replication.mariadb.server.managed import DATA_NAME, find_program
from wolfscale.replication.mariadb.server.process import program_version
from wolfscale.replication.mariadb.server.server_files import ServerFiles, read_server_files
from wolfscale.replication.mariadb.settings import Boot, ServerOptions, boot_arguments, managed_arguments
from wolfscale.replication.recovery.node_record import RECORD_FILE, DataState, RecordStore
from wolfscale.replication.server_errors import OptionsRejected, RecordDamaged


def command(config: ConfigOption = None) -> None:
    """Check the configuration and list all that is wrong with it, with line and likely intended key.

    The exit code is 2 if the file is wrong, if a certificate cannot be loaded, or if MariaDB could
    not start with its options. The command names certificates that expire soon, a series of MariaDB
    that has not been tested, and the options of MariaDB that act otherwise in a cluster, each with
    what to use instead. If tables can be encrypted, it lists the files that hold their rows in
    clear. It shows the numbers that "auto" stands for within the limits of this shell; a service may
    have other limits.

    With an external MariaDB server that the node has not taken over yet, also show what the server lacks,
    as commands for root; the exit code is 1 as long as it cannot be taken over. Nothing is started,
    and nothing is changed but a small file that is written to the target of backups and deleted.
    """
    path = locate(config)
    settings = read(path)
    _check_certificates(settings)
    files = _check_options(settings, path)
    typer.echo(f"{path} is valid: node {settings.node.id}, {settings.database_mode.value} MariaDB")
    if not settings.node.witness:
        typer.echo(f"a node started here runs {sizes_of(settings)}")
    _show_series(settings)
    _show_options(settings, files)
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
        files = certificate_files(settings)
        peers = Credentials.from_files(files).loaded if files is not None else ()
        clients = [each for given in given_to_clients(settings.proxy, settings.api) for each in given.loaded]
    except WolfScaleError as error:
        raise CommandError(str(error), exit_code=Exit.USAGE) from error
    for each in dict.fromkeys((*peers, *clients)):
        if each.ends and time.time() >= each.due:
            typer.echo(f"warning: the certificate {each.file} expires at {shown_time(each.ends)}")


def _check_options(settings: Config, path: Path) -> ServerFiles | None:
    """Return the settings that MariaDB would start with, or None if they are all defaults or unknown.

    Raises:
        CommandError: MariaDB would not start.
    """
    place = f"[database] options in {path}" if settings.database.is_managed else "MariaDB's option files"
    next_step = f"correct {place} before you start or restart the node"
    try:
        files = _server_files(settings)
    except OptionsRejected as error:
        raise CommandError(str(error), exit_code=Exit.USAGE, next_step=next_step) from error
    except (WolfScaleError, OSError) as error:
        typer.echo(f"warning: MariaDB's options were not checked: {error}")
        return None
    if files is not None and files.faults:
        message = f"MariaDB could not start with its options: {'; '.join(files.faults)}"
        raise CommandError(message, exit_code=Exit.USAGE, next_step=next_step)
    return files


def _show_series(settings: Config) -> None:
    """Print a note if the installed MariaDB is of a series that WolfScale was not tested with."""
    if settings.database_mode is DatabaseMode.NONE:
        return
    try:
        version = trio.run(program_version, settings.database.mariadbd or find_program("mariadbd"))
    except WolfScaleError:
        return  # a configuration may be checked on a machine without MariaDB
    if is_untested(version):
        typer.echo(
            f"note: WolfScale was tested with MariaDB {tested_series()}, but not with {series_name(version)}"
        )
        typer.echo("  next: try your application and a failover on it, or use a tested series")


def _show_options(settings: Config, files: ServerFiles | None) -> None:
    """Print the options of MariaDB that the cluster does not fully honour."""
    variables = files.values if files else {}
    hardening = hardening_of(variables)
    for found in configured_effects(settings, hardening, files.given if files else ()):
        typer.echo(f"{'warning' if found.harmful else 'note'}: {found.option}: {found.effect}")
        typer.echo(f"  next: {found.remedy}")
    if encryption_option(hardening):
        _show_clear_files(settings, variables)


def _show_clear_files(settings: Config, variables: Mapping[str, str]) -> None:
    typer.echo("these files hold rows of encrypted tables in clear:")
    for files in clear_files(settings, variables):
        options = f"; to encrypt, set {', '.join(files.encrypted_by)}" if files.encrypted_by else ""
        typer.echo(f"  {files.place}: {files.content}{options}")
    typer.echo(
        "a witness's log holds them in clear too, as do backups and archives outside an rclone remote "
        "of type crypt"
    )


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
        typer.echo(
            f"note: the node cannot delete files there, so the store must expire old backups: {undeleted}"
        )


def server_variables(settings: Config) -> Mapping[str, str]:
    """Ask mariadbd for the variables that it would start with, unless they are all defaults."""
    files = _server_files(settings)
    return files.values if files else {}


def _server_files(settings: Config) -> ServerFiles | None:
    database, mode = settings.database, settings.database_mode
    if mode is DatabaseMode.NONE or (mode is DatabaseMode.MANAGED and not database.options):
        return None
    program = database.mariadbd or find_program("mariadbd")
    if mode is DatabaseMode.EXTERNAL:
        return read_server_files(program, database.options)
    arguments = [*managed_arguments(ServerOptions(extra=database.options)), *boot_arguments(Boot())]
    # The program loads the plugins that are installed in the data, and so knows their options.
    return read_server_files(
        program, ["--no-defaults", *arguments, f"--datadir={settings.data_dir / DATA_NAME}"]
    )


def _is_taken_over(record: Path) -> bool:
    """Return whether the node has taken over its server; a restore or failed first clone does not count."""
    try:
        return record.exists() and RecordStore.open(record).current.data is DataState.PRESENT
    except RecordDamaged, OSError:
        return True


def _show_server(settings: Config) -> bool:
    """Print what an external server still lacks, and return whether the node can take the server over."""
    try:
        server = build_external_server(settings, node_account(settings, b""))
        obstacles = trio.run(lambda: server.obstacles(adopts=True))
    except WolfScaleError as error:
        typer.echo(f"the MariaDB server cannot be examined: {error}")
        return False
    always = [obstacle for obstacle in obstacles if not obstacle.of_its_data]
    able = "cannot be taken over yet; run these commands as root:" if always else "can be taken over"
    typer.echo(f"the MariaDB server on {server.data_directory} {able}")
    _show(always)
    at_first = [obstacle for obstacle in obstacles if obstacle.of_its_data]
    if at_first:
        typer.echo("\non the cluster's first machine, whose data the cluster begins with, run these too:")
    _show(at_first)
    return not always


def _show(obstacles: Sequence[Obstacle]) -> None:
    for obstacle in obstacles:
        typer.echo(f"\n# {obstacle.what}")
        for line in obstacle.commands:
            typer.echo(line)
