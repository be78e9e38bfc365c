"""The node classifies a failed start by the server's error log; only a fault in the data needs a clone."""

import re
from typing import Final

from wolfscale.replication.mariadb.server.process import excerpt
from wolfscale.replication.server_errors import ServerHindered, ServerStartFailed

_OPTION_CODES: Final = range(2, 14)
"""MariaDB's programs exit with these codes on a bad option (my_getopt.h), and with 1 on any other error."""
_OPTIONS: Final = (
    "Its options are wrong: correct `[database] options`, or its option files, and restart the node."
)
_HINDRANCES: Final = (
    (
        re.compile(r"Can't start server ?:"),
        "Stop the program that uses its port or socket, or give it another one.",
    ),
    (
        re.compile(r"Out of memory|Cannot (map|allocate memory for) .*buffer.?pool"),
        "Free some memory, or give it a smaller buffer pool.",
    ),
    (re.compile(r"No space left on device|[Oo]ut of disk space"), "Make room on its disk."),
    (
        re.compile(
            r"Too many arguments|Error while setting value|is not a compiled character set|Unknown locale"
        ),
        _OPTIONS,
    ),
)


def start_failure(what: str, log: str, exit_code: int | None = None) -> ServerStartFailed:
    """Return the error for a server that did not start.

    Args:
        what: the start of the message, which precedes the excerpt of the error log.
        log: the server's error log since this start.
        exit_code: the server's exit code; None if it is unknown.
    """
    text = f"{what}\n{excerpt(log)}"
    if exit_code in _OPTION_CODES:
        return ServerHindered(f"{text}\n{_OPTIONS}", log)
    for words, remedy in _HINDRANCES:
        if words.search(log):
            return ServerHindered(f"{text}\n{remedy}", log)
    return ServerStartFailed(text, log)
