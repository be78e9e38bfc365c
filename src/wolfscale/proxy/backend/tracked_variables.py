"""Servers report these session variables to the proxy, which queries the ones that they misreport."""

import functools
from collections.abc import Mapping, Sequence

from wolfscale.mysql.mariadb_versions import IS_WRITABLE, STORAGE_ENGINE, TRANSACTION_VARIABLES, Version
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.timeouts import TIMEOUT_VARIABLES
from wolfscale.proxy.rules.refusals import WATCHED_VARIABLES
from wolfscale.proxy.rules.sync_wait import SYNC_WAIT_NAMES

TRACKED_VARIABLES = "autocommit,character_set_client,character_set_connection,character_set_results,time_zone"
"""MariaDB's default `session_track_system_variables` lists these variables."""
CHANGES_OF_COMMITS = frozenset({b"completion_type", b"pseudo_thread_id"})
"""These variables change what a COMMIT also does, and which connection the binlog names for it."""
CHECKS = (
    *("check_constraint_checks", "foreign_key_checks", "sql_big_selects", "sql_safe_updates"),
    *("explicit_defaults_for_timestamp", "unique_checks"),
)
"""These switches restrict what statements may do, and share their storage with `autocommit`."""
LEFT_BY_PROGRAMS = (
    *("auto_increment_increment", "auto_increment_offset", "default_week_format", "div_precision_increment"),
    *("group_concat_max_len", "lc_time_names", "sql_select_limit", "collation_connection"),
    *("innodb_lock_wait_timeout", "lock_wait_timeout"),
    *CHECKS,
)
"""These variables affect what a statement computes or may do.

A procedure may set them for its caller, so they must be restored on the next leader. `max_statement_time` is
left out, because tracking it would change the status in the response to SET STATEMENT.
"""
CARRIER = b"default_master_connection"
"""The proxy assigns a text to this variable, which no client of a cluster needs, to have the text reported.

Unlike a SELECT, that keeps FOUND_ROWS(), and works with an expired password.
"""
EMPTY_CARRIER = CARRIER + b"=X''"
_OURS = ",".join(
    (
        "last_gtid,sql_mode,sql_auto_is_null,default_storage_engine",
        CARRIER.decode(),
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
"""Some versions report these variables as `autocommit`, like `CHECKS`. They must be known after each SET."""
_MISREPORTED = ("skip_replication", "sql_auto_is_null", *CHECKS)
ASK_MISREPORTED = select("FOUND_ROWS()", "ROW_COUNT()", *(f"@@{name}+0" for name in _MISREPORTED))
"""This query reads the misreported variables, and the FOUND_ROWS() and ROW_COUNT() that it overwrites."""

# A server that lacks one variable refuses the whole list, and any later leader may run this statement.
_ENGINE_UNTIL = STORAGE_ENGINE.until[0] if STORAGE_ENGINE.until else ""
_ISOLATION_SINCE = ".".join(map(str, TRANSACTION_VARIABLES.since))
KEEP_TRACKING = (
    "SET SESSION session_track_system_variables=IF(@@session_track_system_variables='*','*',"
    f"CONCAT_WS(',',NULLIF(@@session_track_system_variables,''),'character_set_client,time_zone,{_OURS}',"
    f"IF(VERSION()<'{_ENGINE_UNTIL}','storage_engine',NULL),"
    f"IF({IS_WRITABLE},NULL,CONCAT_WS(',','tx_read_only',"
    f"IF(VERSION()<'{_ISOLATION_SINCE}',NULL,'transaction_read_only'))),"
    f"IF(VERSION()<'{_ISOLATION_SINCE}','tx_isolation','transaction_isolation')))"
).encode()
"""This statement restores the proxy's tracking after a client sets `session_track_system_variables`."""
REPORT_CHARACTER_SET = b"SET session_track_system_variables='%b', %b=@@character_set_client" % (
    CARRIER,
    CARRIER,
)
"""This statement precedes the setup. Setting the variable to itself would reset a collation."""


@functools.lru_cache(maxsize=16)
def setup_statement(version: Version, *, read_only: bool, has_galera: bool) -> bytes:
    """Build the SET that makes a new connection report the variables that the proxy tracks.

    Args:
        version: the server's version.
        read_only: also make the session's transactions read-only, and have a change of that reported.
        has_galera: the server was built with Galera, and so has `wsrep_sync_wait`.
    """
    # Use the name that causes no deprecation warning, which the client would see.
    prefix = "transaction" if TRANSACTION_VARIABLES.is_in(version) else "tx"
    engine = ",storage_engine" if STORAGE_ENGINE.is_in(version) else ""
    tracked = f"{TRACKED_VARIABLES},{_OURS}{engine},{prefix}_isolation"
    if read_only:
        tracked += "".join(f",{each}_read_only" for each in sorted({"tx", prefix}))
    if has_galera:
        tracked += ",wsrep_sync_wait"
    # The server reports only changes, so set these variables to themselves to have them reported once.
    sql = (
        f"SET SESSION session_track_system_variables='{tracked}', "
        f"{EMPTY_CARRIER.decode()}, sql_mode=@@sql_mode, time_zone=@@time_zone, "
        "sql_auto_is_null=@@sql_auto_is_null, default_storage_engine=@@default_storage_engine, "
        f"{prefix}_isolation=@@{prefix}_isolation, "
        + ", ".join(f"{name}=@@{name}" for name in TIMEOUT_VARIABLES)
    )
    if read_only:
        sql += f", {prefix}_read_only=1"
    if has_galera:
        sql += ", wsrep_sync_wait=@@wsrep_sync_wait"
    return sql.encode()


def is_tracked(name: str) -> bool:
    """Return whether the proxy learns of each change of a variable, given by any of its names."""
    return name.lower() in _TRACKED or name.upper() in SYNC_WAIT_NAMES


def by_usual_names(told: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    """Rename variables to their usual names; the server reports an aliased one by the name that was set."""
    return {_USUAL_NAMES.get(name, name): value for name, value in told.items()}


def misreported_variables(row: Sequence[bytes | None]) -> dict[bytes, bytes]:
    """Return the variables in the result of `ASK_MISREPORTED`, as a server would report them.

    `skip_replication` is included only if it is on, since no session may set it.
    """
    reported = {
        name.encode(): b"ON" if value == b"1" else b"OFF"
        for name, value in zip(_MISREPORTED, row[2:], strict=True)
    }
    if reported[b"skip_replication"] == b"OFF":
        del reported[b"skip_replication"]
    return reported
