"""A connection may be pooled only after commands and statements whose effects a reset undoes (pure).

After anything else the session's connections are closed. These rules do not see what stored functions and
triggers do; `wolfscale.mysql.session_reset` asks the server about that.
"""

from wolfscale.mysql.constants import Command
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.rules.sync_wait import SYNC_WAIT_NAMES
from wolfscale.proxy.sql.set_statement import Scope

REUSABLE_AFTER = frozenset(
    {
        *(Command.QUERY, Command.INIT_DB, Command.PING, Command.FIELD_LIST, Command.SET_OPTION),
        *(Command.STMT_PREPARE, Command.STMT_EXECUTE, Command.STMT_BULK_EXECUTE, Command.STMT_FETCH),
        *(Command.STMT_SEND_LONG_DATA, Command.STMT_RESET, Command.STMT_CLOSE),
    }
)
"""A connection may be pooled after these commands.

COM_RESET_CONNECTION is not among them, because it resets `net_write_timeout` but not the socket's copy of it.
"""

_VARIABLES = frozenset(
    {
        *("AUTOCOMMIT", "SQL_MODE", "TIME_ZONE", "LC_TIME_NAMES", "SQL_AUTO_IS_NULL", "SQL_SELECT_LIMIT"),
        *("CHARACTER_SET_CLIENT", "CHARACTER_SET_CONNECTION", "CHARACTER_SET_RESULTS"),
        *("COLLATION_CONNECTION", "GROUP_CONCAT_MAX_LEN", "FOREIGN_KEY_CHECKS", "UNIQUE_CHECKS"),
        *("TX_ISOLATION", "TRANSACTION_ISOLATION", "TX_READ_ONLY", "TRANSACTION_READ_ONLY"),
        *("WAIT_TIMEOUT", "MAX_STATEMENT_TIME", "LOCK_WAIT_TIMEOUT", "INNODB_LOCK_WAIT_TIMEOUT"),
        *("SESSION_TRACK_SCHEMA", "SESSION_TRACK_SYSTEM_VARIABLES", "DEFAULT_STORAGE_ENGINE"),
        *SYNC_WAIT_NAMES,
    }
)
"""Drivers and frameworks set these session variables, and a reset undoes all that they do."""


def is_reusable_after(statement: Statement) -> bool:
    """Return whether a statement is a query, DML, transaction control, USE or an ordinary SET."""
    return not statement.needs_marker and all(
        item.scope is not Scope.SESSION or item.name in _VARIABLES for item in statement.assignments
    )
