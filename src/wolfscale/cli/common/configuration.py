"""Commands find and load the configuration here, and give the user a next step if it is unusable."""

import errno
import os
from pathlib import Path
from typing import Annotated

import typer

from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.config import Config, ConfigError, InvalidConfigError, find_config, load

ConfigOption = Annotated[
    Path | None,
    typer.Option(
        "--config",
        "-c",
        metavar="FILE",
        readable=False,  # `read` reports an unreadable file, with the next step
        help="The configuration. Default: WOLFSCALE_CONFIG, ./wolfscale.toml, /etc/wolfscale/wolfscale.toml.",
    ),
]


def locate(path: Path | None) -> Path:
    """Return the given configuration path, or the default configuration file if no path is given."""
    try:
        return path if path is not None else find_config()
    except ConfigError as error:
        raise CommandError(
            str(error), exit_code=Exit.USAGE, next_step="`wolfscale init` writes a configuration"
        ) from error


def read(path: Path | None) -> Config:
    """Find, load and validate the configuration for a command.

    Raises:
        CommandError: no configuration exists, or it is unusable; the message lists every problem.
    """
    found = locate(path)
    try:
        return load(found)
    except ConfigError as error:
        raise as_command_error(error) from error


def as_command_error(error: ConfigError) -> CommandError:
    """Convert a configuration error into a command error with an exit code and a next step."""
    if not isinstance(error, InvalidConfigError):
        return CommandError(str(error), exit_code=Exit.USAGE, next_step="see docs/configuration.md")
    if not error.path.exists():
        return CommandError(
            f"there is no configuration {error.path}",
            exit_code=Exit.USAGE,
            next_step=f"check the name, or write one with `wolfscale init --config {error.path}`",
        )
    if not os.access(error.path, os.R_OK) or not error.path.is_file():
        return CommandError(
            str(error),
            exit_code=Exit.USAGE,
            next_step="name a file that this user may read with --config, or run this as root",
        )
    count = len(error.problems)
    headline = "the configuration cannot be used" if count == 1 else f"the configuration has {count} problems"
    next_step = f"correct {error.path}, then try `wolfscale validate --config {error.path}`"
    if all(problem.reason.endswith(os.strerror(errno.EACCES)) for problem in error.problems):
        next_step = "run this as root or as the node's user, who must be able to read the node's secrets"
    return CommandError(f"{headline}:\n{error}", exit_code=Exit.USAGE, next_step=next_step)
