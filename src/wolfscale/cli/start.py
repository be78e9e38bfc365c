"""`wolfscale start` runs a node until a signal stops it."""

import errno
import os
import sys
from pathlib import Path
from typing import Annotated, Final

import typer

from wolfscale.app.member import run
from wolfscale.cli.common.configuration import ConfigOption, as_command_error, locate, read
from wolfscale.cli.common.events import LogFormatOption, LogLevel, LogLevelOption, configure_logs
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cluster.bootstrap import note_path
from wolfscale.cluster.leadership.removal import RemovedFromCluster
from wolfscale.cluster.sites.calls import RestartNeeded
from wolfscale.common import logs
from wolfscale.common.logs import audit
from wolfscale.config import ConfigError, misleading_address

_OF_THE_DISK: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EIO, errno.EROFS})


def command(
    bootstrap: Annotated[
        bool,
        typer.Option(
            "--bootstrap",
            help="Make a new cluster with this node alone. On a node that has been a member it only rejoins.",
        ),
    ] = False,
    config: ConfigOption = None,
    log_format: LogFormatOption = logs.LogFormat.TEXT,
    log_level: LogLevelOption = LogLevel.INFO,
) -> None:
    """Run a node: its log, its MariaDB, its proxy and its HTTP API, until SIGTERM or Ctrl-C."""
    settings = read(config)
    if (misleading := misleading_address(settings)) is not None:
        address, peer = misleading
        raise CommandError(
            f"this node's address, {address}, leads to another machine when the node at {peer} uses it",
            exit_code=Exit.USAGE,
            next_step="set advertise_address in [node] to the address by which that one reaches this machine",
        )
    configure_logs(settings, log_format, log_level)
    try:
        code = run(settings, bootstrap=bootstrap, note=note_path(locate(config)), source=locate(config))
    except ConfigError as error:
        raise as_command_error(error) from error
    except RestartNeeded:
        # The process keeps its id, so no service manager is needed, and none notices.
        options = ["--config", str(locate(config)), "--log-format", log_format.value]
        options += ["--log-level", log_level.value]
        audit.flush()
        os.execv(sys.executable, [sys.executable, "-m", "wolfscale", "start", *options])
    except RemovedFromCluster as error:
        raise CommandError(
            str(error),
            exit_code=Exit.USAGE,  # the service manager must not restart the node
            next_step=f"to let it join again as a new member, empty {settings.data_dir}",
        ) from error
    except OSError as error:
        raise _in_directory(error, settings.data_dir) from error
    raise typer.Exit(code)


def _in_directory(error: OSError, directory: Path) -> OSError:
    """Add the node's directory to a disk error that names no file; return other errors unchanged."""
    if error.errno in _OF_THE_DISK and error.filename is None:
        return OSError(error.errno, error.strerror, str(directory))
    return error
