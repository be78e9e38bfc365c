"""These queries find the sessions that hold the lock for which another session is waiting.

A server whose writers wait for a lock is not dead. A backup may hold FLUSH TABLES WITH READ LOCK or a BACKUP
STAGE, or request one behind a long statement; a client may have locked a table, or be changing thousands of
accounts at once. Each of these waits ends with the session that causes it.

The process list shows what a session waits for. The holder is in METADATA_LOCK_INFO, a plugin with which the
node starts its servers; a server without the plugin cannot name the holder.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.catalog import Query
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal

_WAITS_FOR_SESSION = re.compile(r"Waiting for .*(lock|table flush)$")
"""These process list states mean that a session waits for another session's lock (MariaDB sql/mysqld.cc).

A session that waits for its ACK, for the preceding commit or for the disk shows a different state.
"""
_STRONG = re.compile(r"MDL_(BACKUP_(FTWRL|START|FLUSH|WAIT|BLOCK)|SHARED_(READ_ONLY|NO_)|EXCLUSIVE)")
"""These lock modes block other sessions' reads or writes; ordinary statements use the rest (sql/mdl.h)."""
_FOR_CHANGES = "l.lock_mode REGEXP 'WRITE|UPGRADABLE|EXCLUSIVE'"
_BACKUP = "l.lock_type = 'Backup lock'"
_WAITING_BACKUPS = (
    "SELECT id, user, host FROM information_schema.processlist "
    "WHERE state = 'Waiting for backup lock' AND info REGEXP '^[[:space:]]*(BACKUP|FLUSH)[[:space:]]'"
)
"""The query finds backups that wait for another backup; they block all DDL and setting `gtid_slave_pos`."""
_BLOCKING_BACKUP = (
    "(l.lock_mode REGEXP '^MDL_BACKUP_(FTWRL|FLUSH|WAIT)' "
    "OR l.lock_mode = 'MDL_SHARED_NO_WRITE' AND l.table_schema = 'mysql' AND l.table_name = 'global_priv')"
)
"""The condition finds backups past BACKUP STAGE START, in which InnoDB's files are copied; they block DDL.

It also finds the second session of a primary's backup, which locks the accounts.
"""
_ACCOUNTS = (
    "l.lock_mode = 'MDL_SHARED_WRITE' AND l.table_schema = 'mysql' AND l.table_name IN "
    "('global_priv', 'db', 'tables_priv', 'columns_priv', 'procs_priv', 'proxies_priv', 'roles_mapping')"
)
"""The condition matches the locks of a session that is changing accounts.

Until all the accounts are changed, no privileges can be looked up, and no process list state shows that wait
(`LOCK_grant` in sql/sql_acl.cc). With thousands of accounts it takes seconds.
"""
_NO_WORKER = "NOT (p.user = 'system user' AND p.command IN ('Slave_worker', 'Killed', 'Busy'))"
"""The condition excludes parallel worker threads, which constantly wait for each other and resolve that.

One that must give way shows as `Killed`, and any thread as `Busy` while its data is locked (sql/sql_show.cc).
"""
_UNKNOWN_TABLE = Errno.UNKNOWN_TABLE
"""A query of METADATA_LOCK_INFO fails with this error when the plugin is not loaded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LockHolder:
    """A lock holder is a session that keeps other sessions waiting.

    Attributes:
        connection_id: the session's id on its server.
        user: the session's user name.
        host: the host of the session's client.
    """

    connection_id: int
    user: str
    host: str


async def lock_holders(
    query: Query, connection_id: int, *, table: tuple[str, str] | None = None
) -> list[LockHolder] | None:
    """Return the sessions whose locks a session may be waiting for, or None if it waits for no lock.

    Args:
        query: runs a statement on the server.
        connection_id: the id of the waiting session.
        table: the schema and name of the only table that the session uses; None if it may use any.

    Returns:
        The blocking sessions that wait for no lock themselves; empty when the server cannot identify them.

    Raises:
        ServerError, ConnectionLost: the query failed.
    """
    state = (
        await query(f"SELECT state FROM information_schema.processlist WHERE id = {connection_id}")
    ).value
    if not waits_for_session(state):
        holders = await _row_lock_holders(query, connection_id)
        return holders or await _holders(query, f"{_ACCOUNTS} AND p.id <> {connection_id}") or None
    if state == "Waiting for backup lock":
        return await _holders(query, _BACKUP)
    condition = "l.lock_type = 'Table metadata lock'"
    if table is not None:
        condition += f" AND l.table_schema = {literal(table[0])} AND l.table_name = {literal(table[1])}"
    return await _holders(query, condition)


async def backups(query: Query) -> list[LockHolder]:
    """Return the sessions that block DDL with a backup's lock, or wait for that lock.

    Raises:
        ServerError, ConnectionLost: a query failed.
    """
    waiting = (await query(_WAITING_BACKUPS)).rows
    return [_holder(row) for row in (*waiting, *await _held(query, _BLOCKING_BACKUP))]


async def is_backup_awaited(query: Query, own_user: str) -> bool:
    """Return whether a replica thread or the node, other than for a backup, waits for what backups lock.

    Raises:
        ServerError, ConnectionLost: the query failed.
    """
    result = await query(
        f"SELECT id FROM information_schema.processlist WHERE user IN ('system user', {literal(own_user)}) "
        "AND state REGEXP '^Waiting (for (backup lock|table flush)|due to global read lock)' "
        "AND COALESCE(info, '') NOT LIKE 'BACKUP %'"
    )
    return bool(result.rows)


async def written_tables(query: Query, connection_id: int) -> set[tuple[str, str]]:
    """Return those of `used_tables` that the session has locked in order to change them; it raises alike."""
    condition = f"l.lock_type = 'Table metadata lock' AND l.thread_id = {connection_id} AND {_FOR_CHANGES}"
    return {(row[5] or "", row[6] or "") for row in await _held(query, condition)}


async def used_tables(query: Query, connection_id: int) -> list[tuple[str, str]]:
    """Return the schema and name of each table in a session's transaction; none without the lock plugin.

    Raises:
        ServerError, ConnectionLost: the query failed.
    """
    condition = f"l.lock_type = 'Table metadata lock' AND l.thread_id = {connection_id}"
    return [(row[5] or "", row[6] or "") for row in await _held(query, condition)]


def waits_for_session(state: str | None) -> bool:
    """Return whether a process list state means that the session waits for another session's lock."""
    return _WAITS_FOR_SESSION.match(state or "") is not None


async def is_disk_space_awaited(query: Query) -> bool:
    """Return whether a write of any session has found its disk full, and sleeps before it tries again.

    Raises:
        ServerError, ConnectionLost: the query failed.
    """
    sql = "SELECT id FROM information_schema.processlist WHERE state = 'Waiting for someone to free space'"
    return bool((await query(sql)).rows)


async def named_lock_holders(query: Query) -> set[LockHolder]:
    """Return the sessions that hold a GET_LOCK lock; none if the server lacks the lock plugin.

    Raises:
        ServerError, ConnectionLost: the query failed.
    """
    return {_holder(row) for row in await _held(query, "l.lock_type = 'User lock'")}


async def _holders(query: Query, condition: str) -> list[LockHolder]:
    held = await _held(query, f"{condition} AND {_NO_WORKER}")
    rows = [row for row in held if not waits_for_session(row[3])]
    # No session holds a strong lock while one is still waiting for it behind running statements.
    strong = [row for row in rows if _STRONG.match(row[4] or "")]
    return list(dict.fromkeys(_holder(row) for row in strong or rows))


async def _held(query: Query, condition: str) -> Sequence[Sequence[str | None]]:
    """Return the session, state, mode and table of each matching metadata lock; none without the plugin."""
    try:
        result = await query(
            "SELECT p.id, p.user, p.host, p.state, l.lock_mode, l.table_schema, l.table_name "
            "FROM information_schema.metadata_lock_info l "
            f"JOIN information_schema.processlist p ON p.id = l.thread_id WHERE {condition}"
        )
    except ServerError as error:
        if error.errno == _UNKNOWN_TABLE:
            return []
        raise
    return result.rows


async def _row_lock_holders(query: Query, connection_id: int) -> list[LockHolder]:
    """Return the sessions whose transactions hold a row lock for which this session waits."""
    result = await query(
        "SELECT p.id, p.user, p.host FROM information_schema.innodb_lock_waits "
        "JOIN information_schema.innodb_trx waiting ON waiting.trx_id = requesting_trx_id "
        "JOIN information_schema.innodb_trx blocking ON blocking.trx_id = blocking_trx_id "
        "JOIN information_schema.processlist p ON p.id = blocking.trx_mysql_thread_id "
        f"WHERE waiting.trx_mysql_thread_id = {connection_id} AND {_NO_WORKER}"
    )
    return [_holder(row) for row in result.rows]


def _holder(row: Sequence[str | None]) -> LockHolder:
    return LockHolder(connection_id=int(row[0] or 0), user=row[1] or "", host=row[2] or "")
