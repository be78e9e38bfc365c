"""These functions format a session's command and statement as SHOW PROCESSLIST would."""

import re

from wolfscale.mysql.constants import Command

INFO_CHARACTERS = 100
"""This many characters of a statement are shown, as in SHOW PROCESSLIST without FULL."""
SHOWN_BYTES = 4 * INFO_CHARACTERS
"""The characters that are shown of a statement fit into this many bytes, in any character set."""

# MariaDB sql/sql_parse.cc, command_name.
_NAMES: dict[int, str] = {
    Command.INIT_DB: "Init DB",
    Command.QUERY: "Query",
    Command.FIELD_LIST: "Field List",
    Command.STATISTICS: "Statistics",
    Command.PROCESS_INFO: "Processlist",
    Command.PROCESS_KILL: "Kill",
    Command.PING: "Ping",
    Command.CHANGE_USER: "Change user",
    Command.STMT_PREPARE: "Prepare",
    Command.STMT_EXECUTE: "Execute",
    Command.STMT_SEND_LONG_DATA: "Long Data",
    Command.STMT_CLOSE: "Close stmt",
    Command.STMT_RESET: "Reset stmt",
    Command.SET_OPTION: "Set option",
    Command.STMT_FETCH: "Fetch",
    Command.RESET_CONNECTION: "Reset connection",
    Command.STMT_BULK_EXECUTE: "Bulk_execute",
}
_SECRET = re.compile(r"identified|password", re.IGNORECASE)


def command_name(code: int) -> str:
    """Return MariaDB's name for a command code."""
    return _NAMES.get(code, "Query")


def shown_text(sql: bytes | bytearray) -> str:
    """Return the beginning of a statement for display, without anything that may be a password.

    Everything after the first IDENTIFIED or PASSWORD is hidden.
    """
    text = bytes(sql[:SHOWN_BYTES]).decode("utf-8", "replace")
    secret = _SECRET.search(text)
    if secret is not None:
        text = text[: secret.end()] + " <hidden>"
    return text[:INFO_CHARACTERS]
