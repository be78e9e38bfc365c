"""A command group can have a default subcommand, which the user may omit."""

import difflib
import os
from typing import Any, ClassVar

import typer.core

from wolfscale.cli.common.exits import CommandError, Exit

_HELP = ("-h", "--help")
_LIKELY_COMMANDS = (
    *("status", "state", "show", "info", "list", "ls", "history", "progress", "help", "check", "verify"),
    *("create", "run", "now", "start", "stop", "cancel", "pause", "resume", "enable", "disable"),
    *("restore", "delete", "remove", "rm", "prune", "purge", "clean"),
)
"""Similar programs have these subcommands, so a user who types one hardly means a directory."""
_MISTYPED = 0.8
"""A word that is this similar to a subcommand's name counts as that name, mistyped."""


class DefaultCommandGroup(typer.core.TyperGroup):
    """This group runs a default subcommand, so `wolfscale backup DIR` means `wolfscale backup create DIR`."""

    default: ClassVar[str]
    """The group runs this subcommand when the user names none."""
    directory: ClassVar[str | None] = None
    """This argument of the default subcommand names a directory that it creates; None if there is none."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the arguments, inserting the default subcommand if they name none.

        Raises:
            CommandError: the name of the new directory looks like a subcommand.
        """
        if args and args[0] not in (*self.commands, *_HELP):
            if self.directory is not None and not ctx.resilient_parsing:
                self._check_directory(ctx, self.directory, args)
            args = [self.default, *args]
        return super().parse_args(ctx, args)

    def _check_directory(self, ctx: Any, argument: str, args: list[str]) -> None:
        command = self.commands[self.default]
        lenient = typer.Context(command, resilient_parsing=True)
        values, _, _ = command.make_parser(lenient).parse_args(list(args))
        word = values.get(argument)
        # A service that continues an existing archive must keep starting, whatever the directory's name.
        if not isinstance(word, str) or os.sep in word or os.path.isdir(word):
            return
        if word.lower() in _LIKELY_COMMANDS or difflib.get_close_matches(
            word, self.commands, cutoff=_MISTYPED
        ):
            raise CommandError(
                f"{word} looks like a command, so it is not taken for a directory",
                exit_code=Exit.USAGE,
                next_step=f"put one of {', '.join(self.commands)} directly after `{ctx.command_path}`; for a "
                f"directory of that name, write ./{word}",
            )
