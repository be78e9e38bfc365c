"""This module generates docs/command-line.md from the commands, so that the page always matches `--help`."""

import inspect
import re
import textwrap
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

import typer

from wolfscale.cli.commands import COMMANDS, HIDDEN, build, build_command
from wolfscale.cli.common.exits import Exit
from wolfscale.cli.pages.command_notes import NOTES

_WIDTH: Final = 100
_COMMON_FROM: Final = 4
"""An option that this many commands share is described once."""
_TABLE: Final = "\n| option | meaning |\n|---|---|\n"

_HEAD: Final = """\
# Command line

For whoever runs WolfScale: every command, option and exit code, as in `wolfscale COMMAND --help`.
Some commands have further notes below their options.

An error is one line with what happened, and a line `next:` with what to do. Only a bug in WolfScale
shows a traceback.

`start` and `proxy` write [events](alerts.md#the-format-of-messages) to standard error.

## Exit codes

| code | meaning |
|---|---|
"""

_EXITS: Final = {
    Exit.OK: "Success. `status`: the node that answers can serve clients. `start`, `proxy`: stopped as "
    "asked.",
    Exit.FAILED: "It failed, or it found something wrong: a node that cannot serve, a failed step of the "
    "tour, a full disk, a port that is in use.",
    Exit.USAGE: "The command line or the configuration is invalid; trying again changes nothing. systemd "
    "does not restart the service after it.",
    Exit.UNREACHABLE: "No node answers at the endpoint.",
    Exit.REFUSED: "A node answers, and needs a token or another one.",
    Exit.INEXACT: "`restore`, `restore-tables`: the data is in place, but ends early or is suspect.",
    Exit.INTERRUPTED: "Ended by Ctrl-C, except `start`, `proxy`, `demo` and `status --watch`, which end so "
    "normally.",
}

_MORE: Final = """
## Environment

| variable | option that it replaces |
|---|---|
| `WOLFSCALE_CONFIG` | `--config` |
| `WOLFSCALE_ENDPOINT` | `--endpoint` |
| `WOLFSCALE_TOKEN` | `--token-file`: the token itself, which every user could see as an argument |
| `WOLFSCALE_CA_FILE` | `--ca-file` |
| `WOLFSCALE_LOG_FORMAT` | `--log-format`, also of the nodes of `demo` |
| `WOLFSCALE_LOG_LEVEL` | `--log-level`, also of the nodes of `demo` |
| `WOLFSCALE_SECRET` | `secret` in `[cluster]` of the configuration |

## Completion

`wolfscale --install-completion` lets the shell complete commands and options (bash, zsh, fish,
PowerShell); `wolfscale --show-completion` shows what it would install.
"""

_FOOT: Final = """
This page is written by `make reference`; change `src/wolfscale/cli/` instead.
"""


def command_line_page() -> str:
    """Return docs/command-line.md as Markdown: exit codes, variables, then each command with its options."""
    parts = [_HEAD]
    parts += [f"| {code.value} | {meaning} |\n" for code, meaning in _EXITS.items()]
    parts.append(_MORE)
    context = typer.Context(build(), info_name="wolfscale")
    commands = {
        path: (command.help or "", [_row(one, context) for one in command.params if not one.hidden])
        for name in COMMANDS
        if name not in HIDDEN
        for path, command in _leaves(f"wolfscale {name}", build_command(name))
    }
    uses = Counter(row for _, rows in commands.values() for row in rows)
    common = {
        row: option[1]
        for row, count in uses.items()
        if count >= _COMMON_FROM and (option := re.match(r"\| `[^`]*?(--[\w-]+)", row))
    }
    parts += ["\n## Common options\n", _TABLE, *common]
    for path, (text, rows) in commands.items():
        parts.append(f"\n## {path}\n\n{_wrapped(text)}\n")
        if own := [row for row in rows if row not in common]:
            parts += [_TABLE, *own]
        if shared := [f"`{common[row]}`" for row in rows if row in common]:
            parts.append(f"\nCommon options: {', '.join(shared)}.\n")
        if path in NOTES:
            parts.append(f"\n{NOTES[path]}")
    parts.append(_FOOT)
    return "".join(parts)


def _leaves(path: str, command: Any) -> Iterator[tuple[str, Any]]:
    """Yield a command with its path, or its subcommands if it has any."""
    commands = getattr(command, "commands", {})
    for name, inner in commands.items():
        yield from _leaves(f"{path} {name}", inner)
    if not commands:
        yield path, command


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
