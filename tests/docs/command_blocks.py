"""This module describes the commands as Markdown, so that docs/command-line.md always matches `--help`."""

import inspect
import re
import textwrap
from collections import Counter
from typing import Any, Final

import typer

from wolfscale.cli.commands import COMMANDS, build, build_command, runnable_commands

_WIDTH: Final = 100
_COMMON_FROM: Final = 4
"""An option that this many commands share is described once."""
_TABLE: Final = "\n| option | meaning |\n|---|---|\n"


def command_blocks() -> dict[str, str]:
    """Return the section on the common options and that of each command, by the names of their blocks."""
    context = typer.Context(build(), info_name="wolfscale")
    commands = {
        path: (command.help or "", [_row(one, context) for one in command.params if not one.hidden])
        for name in COMMANDS
        for path, command in runnable_commands(f"wolfscale {name}", build_command(name))
    }
    uses = Counter(row for _, rows in commands.values() for row in rows)
    common = {
        row: option[1]
        for row, count in uses.items()
        if count >= _COMMON_FROM and (option := re.match(r"\| `[^`]*?(--[\w-]+)", row))
    }
    blocks = {"common options": "".join(["## Common options\n", _TABLE, *common])}
    for path, (text, rows) in commands.items():
        parts = [f"## {path}\n\n{_wrapped(text)}\n"]
        if own := [row for row in rows if row not in common]:
            parts += [_TABLE, *own]
        if shared := [f"`{common[row]}`" for row in rows if row in common]:
            parts.append(f"\nCommon options: {', '.join(shared)}.\n")
        blocks[path] = "".join(parts)
    return blocks


def _wrapped(text: str) -> str:
    """Wrap the paragraphs of a help text to the line width of the other documentation pages."""
    paragraphs = inspect.cleandoc(text).split("\n\n")
    return "\n\n".join(textwrap.fill(" ".join(one.split()), _WIDTH) for one in paragraphs)


def _row(parameter: Any, context: Any) -> str:
    names, meaning = (" ".join(text.split()) for text in parameter.get_help_record(context))
    # typer shows an argument's type beside its name.
    names = (
        names.removesuffix(" <path>")
        .removesuffix(" <str>")
        .removesuffix(" <list[str]>")
        .replace("|", "` or `")
        .replace("<", "")
        .replace(">", "")
    )
    return f"| `{names}` | {meaning.replace('|', chr(92) + '|')} |\n"
