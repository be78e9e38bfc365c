"""Each command lives in its own module, which is imported only when the command is run.

`wolfscale start` runs as long as its node, so it must not load code that only `demo` or `status` needs. The
command list and shell completion import no command at all, which keeps them fast.
"""

import gc
import importlib
import keyword
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from types import ModuleType
from typing import Any, Final

import typer
import typer.core
import typer.main

from wolfscale import __version__
from wolfscale.cli.common.audited import AUDITED, Audited
from wolfscale.cli.common.exits import Exit, expected_errors, is_interrupt, leave
from wolfscale.common import logs
from wolfscale.errors import WolfScaleError

GROUPS: Final = {
    "Set up and run": {
        "demo": "Run a whole cluster on this machine.",
        "init": "Write a commented configuration.",
        "validate": "Check a configuration.",
        "start": "Run a node.",
        "proxy": "Run a proxy where there is no node.",
        "reload": "Apply a changed configuration without a restart.",
        "account": "Create an account for clients, or change its password.",
        "time-zones": "Load time zones into MariaDB.",
        "import": "Move databases in from a running MariaDB, Galera or MySQL.",
    },
    "Inspect": {
        "status": "Show the cluster's members, and what is wrong.",
        "history": "List the changes of leader, with their times and causes.",
        "top": "Show the statements that load the cluster.",
        "info": "Show versions and what is configured.",
        "wal": "Look into a node's log.",
    },
    "Change the members": {
        "switch-over": "Transfer leadership to another member.",
        "move-votes": "Make other members the voters.",
        "remove": "Remove a member from the cluster.",
        "leave": "Remove this machine's node from its cluster.",
    },
    "Back up and restore": {
        "backup": "Back up all data; show, list or verify the backups.",
        "archive": "Keep the log as files, for a restore to any moment.",
        "restore": "Make a new cluster's first node from a backup.",
        "restore-tables": "Bring tables as they were into a new database.",
        "undo": "Find a wrong transaction, and take it back.",
    },
    "Repair": {
        "verify": "Compare the members' data, and repair it.",
        "take-over": "Make the survivors a cluster, after a majority is lost.",
        "accept-skipped": "Clear the error about what a forced recovery has skipped.",
        "accept-data": "Accept a single node's data after a failed drill.",
    },
}
"""The help text lists the commands under these headings, each with its summary."""
COMMANDS: Final = {name: text for group in GROUPS.values() for name, text in group.items()}
"""This table maps each command to its summary."""

HELP: Final = (
    "MariaDB on several machines: commits by quorum, automatic failover, any node takes any statement."
)
EPILOG: Final = (
    "Exit codes: 0 done, 1 failed or not in order, 2 the command line or the configuration cannot be used, "
    "3 no node answers, 4 the node wants a token, 5 restored data is short or suspect, 130 ended by Ctrl-C."
)
_CONTEXT: Final = {"help_option_names": ["-h", "--help"]}


class CommandGroup(typer.core.TyperGroup):
    """The top-level command group knows its commands by name, and imports a command only to run it."""

    def __init__(self, **attributes: Any) -> None:
        super().__init__(**attributes)
        # typer reads these names for its "did you mean"; the commands themselves come from `get_command`.
        self.commands = dict.fromkeys(COMMANDS)  # type: ignore[assignment]
        self._lists = False

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the arguments, and reject with a hint any command option that precedes the command."""
        own = {"--", *(name for parameter in self.get_params(ctx) for name in parameter.opts)}
        first = args[0].partition("=")[0] if args and not ctx.resilient_parsing else ""
        if first.startswith("-") and first not in own:
            example = "wolfscale status --config FILE"
            ctx.fail(f"No such option: {first}. A command's options stand behind it, as in `{example}`")
        return super().parse_args(ctx, args)

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        """Return the named command, or a stub while commands are listed; return None for an unknown name."""
        if cmd_name not in COMMANDS:
            return None
        if self._lists:
            return typer.core.TyperCommand(name=cmd_name, help=COMMANDS[cmd_name], rich_markup_mode=None)
        return build_command(cmd_name)

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """Write the groups of commands for the help text, without importing them."""
        width = max(map(len, COMMANDS))
        for heading, group in GROUPS.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), text) for name, text in group.items()])

    def shell_complete(self, ctx: Any, incomplete: str) -> Any:
        """Return the shell completions for a partly typed command name or option."""
        with self._listing():
            return super().shell_complete(ctx, incomplete)

    @contextmanager
    def _listing(self) -> Iterator[None]:
        self._lists = True
        try:
            yield
        finally:
            self._lists = False


def _show_version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"wolfscale {__version__}")
        raise typer.Exit


def build_command(name: str) -> Any:
    """Import and build the command of this name from its module in `wolfscale.cli` (`-` becomes `_`)."""
    module = name.replace("-", "_") + "_" * keyword.iskeyword(name)
    command = _load(f"wolfscale.cli.{module}").command
    if isinstance(command, typer.Typer):
        built = typer.main.get_command(command)
        built.name = name
    else:
        app = _typer()
        app.command(name, epilog=EPILOG)(command)
        built = typer.main.get_command(app)
    for whole_name, each in runnable_commands(name, built):
        way = AUDITED.get(whole_name, Audited.TELLS_NODE)
        if way not in (Audited.READ_ONLY, Audited.BY_PROCESS):
            each.callback = partial(_run_recorded, whole_name, way, each.params, each.callback)
    return built


def _load(module: str) -> ModuleType:
    """Import a module, and keep the garbage collector from its objects, since nearly all of them stay."""
    if module in sys.modules:
        return sys.modules[module]
    gc.disable()
    try:
        return importlib.import_module(module)
    finally:
        gc.freeze()
        gc.enable()


def runnable_commands(name: str, command: Any) -> Iterator[tuple[str, Any]]:
    """Yield a command with its whole name, or each command of a group, such as "import start"."""
    if isinstance(command, typer.core.TyperGroup):
        for word, inner in command.commands.items():
            yield from runnable_commands(f"{name} {word}", inner)
    else:
        yield name, command


def _run_recorded(*arguments: Any, **values: Any) -> None:
    _load("wolfscale.cli.common.recording").run_recorded(*arguments, **values)


def build() -> Any:
    """Build the top-level `wolfscale` command."""
    app = _typer(add_completion=True)

    @app.callback(cls=CommandGroup, epilog=EPILOG, no_args_is_help=True)
    def options(
        version: bool = typer.Option(
            False, "--version", callback=_show_version, is_eager=True, help="Show the version and exit."
        ),
    ) -> None:
        """Handle the options that precede the command."""

    # Without this typer would take the callback's own docstring as the program's help.
    app.info.help = HELP
    return typer.main.get_command(app)


def _typer(*, add_completion: bool = False) -> typer.Typer:
    return typer.Typer(
        name="wolfscale",
        help=HELP,
        add_completion=add_completion,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        context_settings=_CONTEXT,
    )


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the command line; expected errors end the process with a message and an exit code."""
    given = list(sys.argv[1:] if arguments is None else arguments)
    try:
        try:
            build()(given, prog_name="wolfscale")
        finally:
            logs.flush()  # an error's message comes after the lines that led to it
    except (KeyboardInterrupt, WolfScaleError, BaseExceptionGroup, OSError) as error:
        if is_interrupt(error):
            raise SystemExit(int(Exit.INTERRUPTED)) from None
        expected = expected_errors(error)
        if not expected:
            raise
        leave(*expected)
