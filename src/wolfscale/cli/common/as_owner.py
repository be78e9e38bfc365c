"""Commands that run statements on the leader as the node's own account share these helpers."""

from collections.abc import Awaitable, Callable
from pathlib import Path

import trio

from wolfscale.cli.common.configuration import as_command_error, read
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cluster.client.leader_sessions import NoLeader
from wolfscale.config import Config, ConfigError, find_secret
from wolfscale.errors import first_leaf


def read_with_secret(config: Path | None) -> Config:
    """Load a node's configuration, and check that the cluster secret is readable too.

    Raises:
        CommandError: the configuration or the secret cannot be read.
    """
    settings = read(config)
    try:
        find_secret(settings)
    except ConfigError as error:
        raise as_command_error(error) from error
    return settings


def run_as_owner(work: Callable[[], Awaitable[None]]) -> None:
    """Run an async function that needs a leader, and turn a missing leader into a command error.

    Raises:
        CommandError: no leader accepts writes.
    """
    try:
        trio.run(work)
    except* NoLeader as group:
        raise CommandError(
            str(first_leaf(group)), exit_code=Exit.UNREACHABLE, next_step="see `wolfscale status`"
        ) from group
