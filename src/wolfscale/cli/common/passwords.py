"""Commands take passwords from a file or a terminal, never from the command line, which others can see."""

import sys
from pathlib import Path
from typing import Annotated

import typer

from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.host.text_files import OtherEncoding, decode_typed

PasswordOption = Annotated[
    Path | None,
    typer.Option(
        "--password-file",
        metavar="FILE",
        help='A file with the password, or "-" for standard input. Default: it is asked for.',
    ),
]


def read_password(file: Path | None, *, is_new: bool = False) -> str:
    """Read a password from a file, or else ask for it, twice if it is a new one.

    Raises:
        CommandError: there is no password to be had.
    """
    if file is None:
        if not sys.stdin.isatty():
            raise CommandError(
                "there is no terminal to ask for a password",
                exit_code=Exit.USAGE,
                next_step='name a file with --password-file, or "-" and write it to standard input',
            )
        password: str = typer.prompt("Password", hide_input=True, confirmation_prompt=is_new)
        return password
    try:
        text = decode_typed(sys.stdin.buffer.read() if str(file) == "-" else file.read_bytes())
    except OSError as error:
        raise CommandError(f"{file} cannot be read: {error.strerror}", exit_code=Exit.USAGE) from error
    except OtherEncoding as error:
        raise CommandError(f"{file} {error.reason}", exit_code=Exit.USAGE) from error
    text = text.removesuffix("\n")
    if not text:
        raise CommandError("the password must not be empty", exit_code=Exit.USAGE)
    return text
