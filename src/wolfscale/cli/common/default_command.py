"""A command group can have a default subcommand, which the user may omit."""

from typing import Any, ClassVar

import typer.core

_HELP = ("-h", "--help")


class DefaultCommandGroup(typer.core.TyperGroup):
    """This group runs a default subcommand, so `wolfscale backup DIR` means `wolfscale backup create DIR`."""

    default: ClassVar[str]
    """The group runs this subcommand when the user names none."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the arguments, inserting the default subcommand if they name none."""
        if args and args[0] not in (*self.commands, *_HELP):
            args = [self.default, *args]
        return super().parse_args(ctx, args)
