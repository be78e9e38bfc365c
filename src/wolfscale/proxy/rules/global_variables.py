"""A client may not set these global variables; all others are set on every node (pure).

docs/refused.md repeats the table and its reasons. `refusals` lists the variables that may not be set in
session scope either.
"""

from wolfscale.mysql.lexer import TokenKind
from wolfscale.proxy.rules.sync_wait import SYNC_WAIT, SYNC_WAIT_NAMES
from wolfscale.proxy.sql.set_statement import Assignment, Scope

MIN_CONNECTIONS = 50
MAX_PACKET_BYTES = 1 << 30
"""This is the highest max_allowed_packet that MariaDB accepts."""

# Each reason continues the sentence "the global value of ... cannot be changed, because".
_REPLICA_THREADS = "the node manages how its server applies the log"
_BINLOG = "the node manages the binary log, which it needs for replication and recovery"
_DURABILITY = "the node decides when logs are synced; set durability in [database] instead"
_ENGINE = (
    "a replica would keep the engine that it started with; set the session's value, or give every node "
    "--default-storage-engine in [database] options"
)
_EXPRESSIONS = (
    "a replica would keep the old value, and fill columns differently in ALTER TABLE; set the session's "
    "value, or give every node the option in [database] options"
)
_ACTION = "it starts an action on one server only; run the statement on that server's own socket"
_TRACKING = "the proxy needs it to learn what a session has changed"
_READ_ONLY = "the cluster's own transactions must be able to write"

REFUSED_GLOBALS: dict[str, str] = {
    "INIT_CONNECT": "its statements would run on every server without the proxy's checks",
    "INIT_SLAVE": _REPLICA_THREADS,
    "INIT_REPLICA": _REPLICA_THREADS,
    "TX_READ_ONLY": _READ_ONLY,
    "TRANSACTION_READ_ONLY": _READ_ONLY,
    "DEFAULT_STORAGE_ENGINE": _ENGINE,
    "STORAGE_ENGINE": _ENGINE,
    "BLOCK_ENCRYPTION_MODE": _EXPRESSIONS,
    "DEFAULT_REGEX_FLAGS": _EXPRESSIONS,
    "DEFAULT_WEEK_FORMAT": _EXPRESSIONS,
    "DIV_PRECISION_INCREMENT": _EXPRESSIONS,
    "DEFAULT_PASSWORD_LIFETIME": "the node's own account would expire; use ALTER USER ... PASSWORD EXPIRE",
    "PROXY_PROTOCOL_NETWORKS": "the server must accept each client's address from the proxy",
    "INNODB_FLUSH_LOG_AT_TRX_COMMIT": _DURABILITY,
    "INNODB_FLUSH_LOG_AT_TIMEOUT": _DURABILITY,
    "INNODB_FAST_SHUTDOWN": "the node decides how its server shuts down",
    "SYNC_BINLOG": _DURABILITY,
    "LOG_BIN_COMPRESS": _BINLOG,
    "LOG_BIN_COMPRESS_MIN_LEN": _BINLOG,
    "MAX_BINLOG_SIZE": _BINLOG,
    "MAX_BINLOG_TOTAL_SIZE": _BINLOG,
    "EXPIRE_LOGS_DAYS": _BINLOG,
    "ENCRYPT_BINLOG": _BINLOG,
    "READ_BINLOG_SPEED_LIMIT": _BINLOG,
    "INNODB_BUFFER_POOL_DUMP_NOW": _ACTION,
    "INNODB_BUFFER_POOL_LOAD_NOW": _ACTION,
    "INNODB_BUFFER_POOL_LOAD_ABORT": _ACTION,
    "INNODB_LOG_CHECKPOINT_NOW": _ACTION,
    "INNODB_TRUNCATE_TEMPORARY_TABLESPACE_NOW": _ACTION,
    "INNODB_MONITOR_ENABLE": _ACTION,
    "INNODB_MONITOR_DISABLE": _ACTION,
    "INNODB_MONITOR_RESET": _ACTION,
    "INNODB_MONITOR_RESET_ALL": _ACTION,
    "DEBUG": _ACTION,
    "DEBUG_DBUG": _ACTION,
    "DEBUG_SYNC": _ACTION,
}
"""This table maps each refused global variable, in upper case, to the reason for refusing it."""

REFUSED_FAMILIES: tuple[tuple[str, str], ...] = (
    ("BINLOG_", _BINLOG),
    ("MASTER_", _REPLICA_THREADS),
    ("RELAY_LOG_", _REPLICA_THREADS),
    ("REPLICATE_", "every replica must apply all changes"),
    ("SESSION_TRACK_", _TRACKING),
    ("SLAVE_", _REPLICA_THREADS),
    ("SQL_SLAVE_", "a replica that skips a transaction would differ from the leader"),
    ("SYNC_MASTER_", _REPLICA_THREADS),
    ("SYNC_RELAY_", _REPLICA_THREADS),
    ("WSREP_", "Galera and WolfScale cannot both order the commits"),
)
"""Global variables that start with these prefixes are refused for the given reasons."""

ALLOWED = frozenset(
    {SYNC_WAIT, "BINLOG_ANNOTATE_ROW_EVENTS", "BINLOG_ROW_METADATA", "BINLOG_ALTER_TWO_PHASE"}
)
"""These variables are allowed despite their prefix: three serve readers, and the node resets the last."""

NESTED = (
    "SET GLOBAL would change only one server here, and the next leader would lack the value; send it as a "
    "statement of its own, over the MySQL protocol"
)


def why_not_global(assignment: Assignment) -> str | None:
    """Return the reason why a global assignment is refused, or None if it is allowed."""
    name = variable_name(assignment)
    if "." in name:
        return "a named key cache cannot be changed, because it would exist on one server only"
    reason = REFUSED_GLOBALS.get(name)
    if reason is None and name not in ALLOWED:
        reason = next((why for prefix, why in REFUSED_FAMILIES if name.startswith(prefix)), None)
    if reason is None and name.startswith("TRANSACTION ") and "READ" in _properties(assignment):
        return f"the global access mode cannot be changed, because {_READ_ONLY}"
    if name == "MAX_CONNECTIONS" and not (is_default(assignment) or _is_least(assignment, MIN_CONNECTIONS)):
        return f"max_connections must be a number of at least {MIN_CONNECTIONS}, since nodes connect too"
    if name == "MAX_SESSION_MEM_USED" and not is_default(assignment):
        reason = "it would also end the nodes' own sessions; set the session's value"
    if name == "MAX_ALLOWED_PACKET" and not _is_least(assignment, MAX_PACKET_BYTES):
        reason = "a replica must accept the largest row; the value is 1 GiB already"
    return f"the global value of {name.lower()} cannot be changed, because {reason}" if reason else None


def starts_action(assignment: Assignment) -> bool:
    """Return whether a global assignment makes the server do something, whatever value the variable shows."""
    return REFUSED_GLOBALS.get(assignment.name) is _ACTION


def variable_name(assignment: Assignment) -> str:
    """Return the name of the global variable that an assignment sets, in upper case."""
    if assignment.name.startswith("TRANSACTION ISOLATION"):
        return "TX_ISOLATION"
    return SYNC_WAIT if assignment.name in SYNC_WAIT_NAMES else assignment.name


def is_default(assignment: Assignment) -> bool:
    """Return whether the assigned value is the keyword DEFAULT."""
    return len(assignment.tokens) == 1 and assignment.tokens[0].word == "DEFAULT"


def sets_globals(assignments: tuple[Assignment, ...]) -> bool:
    """Return whether any of the assignments has global scope."""
    return any(assignment.scope is Scope.GLOBAL for assignment in assignments)


def _properties(assignment: Assignment) -> set[str]:
    """Return the first word of each characteristic in a SET GLOBAL TRANSACTION: ISOLATION or READ."""
    texts = assignment.name.removeprefix("TRANSACTION ").split(",")
    return {text.split()[0] for text in texts if text.split()}


def _is_least(assignment: Assignment, least: int) -> bool:
    """Return whether the assigned value is an integer literal of at least `least`."""
    token = assignment.tokens[0] if len(assignment.tokens) == 1 else None
    return (
        token is not None
        and token.kind is TokenKind.NUMBER
        and token.value.isdigit()
        and int(token.value) >= least
    )
