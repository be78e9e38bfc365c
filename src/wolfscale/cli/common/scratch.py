"""Commands that restore a copy beside a node share its options, and remove it however they are ended."""

import signal
from pathlib import Path
from typing import Annotated, Final

import typer

from wolfscale.backup.service import options_of_data
from wolfscale.cli.validate import server_variables
from wolfscale.config import Config
from wolfscale.host.resources import own_resources
from wolfscale.replication.mariadb.settings import ServerOptions, variable_of

DIRECTORY: Final = Path("/var/tmp")
_MEMORY_SHARE: Final = 16
"""A node leaves about a quarter of the memory free, of which a copy beside it takes a quarter."""
_LEAST_POOL_MB: Final = 128

DirectoryOption = Annotated[
    Path, typer.Option("--directory", metavar="DIR", help="Where there is room for a copy of the data.")
]
BufferPoolOption = Annotated[
    int | None,
    typer.Option("--buffer-pool-mb", min=16, help="The copy's buffer pool. Default: a 16th of the memory."),
]


def scratch_options(settings: Config | None, buffer_pool_mb: int | None) -> ServerOptions:
    """Return the options of the copy's server."""
    # Other options may name files of the node's own server, and DATA DIRECTORY may name its tables' place.
    options = settings.database.options if settings else ()
    return ServerOptions(
        buffer_pool_mb=buffer_pool_mb or max(_LEAST_POOL_MB, own_resources().memory_mb // _MEMORY_SHARE),
        extra=(
            *(option for option in options if variable_of(option).startswith("plugin_load")),
            *options_of_data(server_variables(settings) if settings else {}),
            "--skip-symbolic-links",
        ),
    )


def interrupt_on_signals() -> None:
    """Let signals end the command as Ctrl-C does, also where a shell has made SIGINT ignored."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # nohup has asked to go on
        signal.signal(signal.SIGHUP, signal.getsignal(signal.SIGTERM))
