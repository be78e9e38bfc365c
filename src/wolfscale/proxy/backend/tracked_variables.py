"""The variables that servers report to the proxy, and the question for those that no answer tells (pure)."""

import functools
from collections.abc import Mapping, Sequence

from wolfscale.mariadb_versions import STORAGE_ENGINE, TRANSACTION_VARIABLES, Version
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.timeouts import TIMEOUT_VARIABLES
from wolfscale.proxy.rules.refusals import WATCHED_VARIABLES

TRACKED_VARIABLES = "autocommit,character_set_client,character_set_connection,character_set_results,time_zone"
"""MariaDB's own default of session_track_system_variables."""
CHANGES_OF_COMMITS = frozenset({b"completion_type", b"pseudo_thread_id"})
"""What a COMMIT also does, and whose its transaction is called in the log."""
CHECKS = (
    *("check_constraint_checks", "foreign_key_checks", "sql_big_selects", "sql_safe_updates"),
    *("explicit_defaults_for_timestamp", "unique_checks"),
)
"""Switches for what statements may do, which share their storage with `autocommit` too."""
LEFT_BY_PROGRAMS = (
    *("auto_increment_increment", "auto_increment_offset", "default_week_format", "div_precision_increment"),
    *("group_concat_max_len", "lc_time_names", "sql_select_limit", "collation_connection"),
    *("innodb_lock_wait_timeout", "lock_wait_timeout"),
    *CHECKS,
)
"""What a statement computes or may do depends on them. A procedure may set them for its caller, and the next
leader has to be told.

Not `max_statement_time`: SET STATEMENT would be answered with another status.
"""
_OURS = ",".join(
    (
        "last_gtid,sql_mode,sql_auto_is_null,default_storage_engine",
        *LEFT_BY_PROGRAMS,
        *sorted(name.decode() for name in CHANGES_OF_COMMITS),
        *TIMEOUT_VARIABLES,
        *sorted(name.decode() for name in WATCHED_VARIABLES),
    )
)

_USUAL_NAMES = {b"storage_engine": b"default_storage_engine", b"transaction_isolation": b"tx_isolation"}
_TRACKED = frozenset(
    (*f"{TRACKED_VARIABLES},{_OURS}".split(","), "storage_engine", "tx_isolation", "transaction_isolation")
)

MISREPORTED_VARIABLES = frozenset({"SQL_AUTO_IS_NULL", "SKIP_REPLICATION"})
"""Some versions tell them as `autocommit`, like `CHECKS`. They have to be known after each SET."""
_MISREPORTED = ("skip_replication", "sql_auto_is_null", *CHECKS)
ASK_MISREPORTED = select("FOUND_ROWS()", "ROW_COUNT()", *(f"@@{name}+0" for name in _MISREPORTED))
"""Asks for them, and for what this query changes."""

# A server that lacks one of them refuses the whole list. This one runs on whichever leads later.
_ENGINE_UNTIL = STORAGE_ENGINE.until[0] if STORAGE_ENGINE.until else ""
_ISOLATION_SINCE = ".".join(map(str, TRANSACTION_VARIABLES.since))
KEEP_TRACKING = (
    "SET SESSION session_track_system_variables=IF(@@session_track_system_variables='*','*',"
    f"CONCAT_WS(',',NULLIF(@@session_track_system_variables,''),'character_set_client,{_OURS}',"
    f"IF(VERSION()<'{_ENGINE_UNTIL}','storage_engine',NULL),"
    f"IF(VERSION()<'{_ISOLATION_SINCE}','tx_isolation','transaction_isolation')))"
).encode()
"""Run after a client's own SET of that variable."""


@functools.lru_cache(maxsize=16)
def setup_statement(version: Version, *, read_only: bool) -> bytes:
    """What a connection begins with, so that its server tells what the proxy needs to know.

    Args:
        version: the server's.
        read_only: it takes no changes of data.
    """
    # By the name that causes no warning: the client would be shown it.
    prefix = "transaction" if TRANSACTION_VARIABLES.is_in(version) else "tx"
    engine = ",storage_engine" if STORAGE_ENGINE.is_in(version) else ""
    tracked = f"{TRACKED_VARIABLES},{_OURS}{engine},{prefix}_isolation"
    # Setting these to themselves makes the server tell them once, since it tells changes only.
    sql = (
        f"SET SESSION session_track_system_variables='{tracked}', "
        "sql_mode=@@sql_mode, character_set_client=@@character_set_client, "
        "sql_auto_is_null=@@sql_auto_is_null, default_storage_engine=@@default_storage_engine, "
        f"{prefix}_isolation=@@{prefix}_isolation, "
        + ", ".join(f"{name}=@@{name}" for name in TIMEOUT_VARIABLES)
    )
    if read_only:
        sql += f", {prefix}_read_only=1"
    return sql.encode()


def is_tracked(name: str) -> bool:
    """Tell whether servers report each change of a variable, by any of its names."""
    return name.lower() in _TRACKED


def by_usual_names(told: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    """Variables by one name each; the server tells one that has two by that which was set."""
    return {_USUAL_NAMES.get(name, name): value for name, value in told.items()}


def misreported_variables(row: Sequence[bytes | None]) -> dict[bytes, bytes]:
    """The variables in an answer to `ASK_MISREPORTED`, as a server would tell them.

    `skip_replication` is among them only if it is on, since nobody may set it.
    """
    told = {
        name.encode(): b"ON" if value == b"1" else b"OFF"
        for name, value in zip(_MISREPORTED, row[2:], strict=True)
    }
    if told[b"skip_replication"] == b"OFF":
        del told[b"skip_replication"]
    return told
