"""This table says of each command how it gets into the audit trail, or why it need not."""

from enum import Enum, auto
from typing import Final


class Audited(Enum):
    """A command gets into a node's audit trail in one of these ways."""

    TELLS_NODE = auto()
    """It tells a node of its beginning and its end."""
    OVER_HTTP = auto()
    """The node logs its request. On a node's machine it also tells that node, which so learns of sudo."""
    AT_NEXT_START = auto()
    """It fills the data directory of a stopped node, and leaves its record there."""
    BY_PROCESS = auto()
    """The node or proxy that it runs, or reaches through a local socket, logs that."""
    READ_ONLY = auto()
    """It neither changes a cluster nor copies its data."""


_COMMANDS: Final = {
    Audited.TELLS_NODE: (
        *("account create", "account password", "time-zones", "undo run", "restore-tables"),
        *("import start", "import dump", "import resume", "import compare", "import finish", "import cancel"),
        *("backup create", "backup drill", "archive run", "accept-data", "move-votes", "take-over"),
    ),
    Audited.OVER_HTTP: ("switch-over", "remove", "leave", "verify", "accept-skipped", "backup now"),
    Audited.AT_NEXT_START: ("restore",),
    Audited.BY_PROCESS: ("start", "proxy", "demo", "reload"),
    Audited.READ_ONLY: (
        *("init", "validate", "status", "history", "top", "info", "wal inspect"),
        *("import check", "import status", "undo find", "archive find"),
        *("backup status", "backup list", "backup verify"),
    ),
}
AUDITED: Final = {name: way for way, names in _COMMANDS.items() for name in names}
"""A test fails for a command that is missing here."""

SHOWN_ARGUMENTS: Final = frozenset(
    {
        *("name", "names", "node", "nodes", "to", "what", "into", "database", "databases", "table"),
        *("columns", "kept", "without_rows", "at_finish", "gtids", "since", "until", "character_set"),
        *("source", "target", "backup", "destination"),
    }
)
"""These parameters hold names, times or places. The text of any other, such as SQL, is never logged."""
