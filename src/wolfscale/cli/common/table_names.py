"""Commands take the name of a database or of a table as SQL writes it."""

import re

from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.mysql.changed_tables import TableName

_PART = r"(`(?:[^`]|``)+`|[^.`]+)"
_NAME = re.compile(rf"{_PART}(?:\.{_PART})?")


def parse_name(text: str) -> TableName:
    """Parse DATABASE or DATABASE.TABLE.

    Raises:
        CommandError: the text is neither.
    """
    if (found := _NAME.fullmatch(text)) is None:
        raise not_a_name(text)
    return TableName(*(part[1:-1].replace("``", "`") if "`" in part else part for part in found.groups("")))


def not_a_name(text: str) -> CommandError:
    """Return the error for an argument that can name no database or table."""
    return CommandError(
        f"{text!r} is not the name of a database or table",
        exit_code=Exit.USAGE,
        next_step="write shop or shop.orders, and put a name with a dot in backticks",
    )
