"""The node sets these global variables on behalf of an administrator (pure).

MariaDB requires SUPER for them, which would also let an account change what replication depends on. No listed
variable names a file, holds SQL, or limits or changes the statements of the node's own sessions.
docs/differences.md repeats the list.
"""

import re

from wolfscale.mysql.lexer import TokenKind
from wolfscale.proxy.sql.set_statement import Assignment, Scope

DELEGATED = frozenset(
    {
        "event_scheduler",
        "innodb_buffer_pool_size",
        "innodb_io_capacity",
        "innodb_io_capacity_max",
        "innodb_print_all_deadlocks",
        "log_output",
        "log_queries_not_using_indexes",
        "log_slow_admin_statements",
        "log_slow_filter",
        "log_slow_min_examined_row_limit",
        "log_slow_query",
        "log_slow_query_time",
        "log_slow_rate_limit",
        "log_slow_verbosity",
        "long_query_time",
        "max_connections",
        "min_examined_row_limit",
        "slow_query_log",
        "table_definition_cache",
        "table_open_cache",
        "thread_cache_size",
        "userstat",
        "wsrep_sync_wait",
    }
)
WITHOUT_SUPER = frozenset({"max_connections"})
"""MariaDB itself lets an account with CONNECTION ADMIN set these variables, in any form of SET."""

_KEYWORDS = frozenset({"DEFAULT", "TRUE", "FALSE"})
_NUMBER = r"(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][-+]?[0-9]+)?"
_CONSTANT = re.compile(rf"DEFAULT|TRUE|FALSE|'[A-Za-z0-9_,]*'|{_NUMBER}(?: \* {_NUMBER})*")


def is_delegated(name: str, value: str) -> bool:
    """Return whether the node may set a variable to a value, which is SQL that runs with all privileges."""
    return name in DELEGATED and _CONSTANT.fullmatch(value) is not None


def delegated_value(assignment: Assignment) -> str | None:
    """Return the value of an assignment as SQL for the node, or None if the node may not make it."""
    match assignment.tokens:
        case [token] if token.word in _KEYWORDS:
            value = token.word
        case [token] if token.kind is not TokenKind.NUMBER:
            value = f"'{token.value}'"
        case tokens if all(token.kind in (TokenKind.NUMBER, TokenKind.SYMBOL) for token in tokens):
            value = " ".join(token.value for token in tokens)
        case _:
            return None
    return (
        value if assignment.scope is Scope.GLOBAL and is_delegated(assignment.name.lower(), value) else None
    )
