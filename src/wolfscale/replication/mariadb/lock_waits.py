"""Whose lock a session of a server waits for.

A server whose writers wait for a lock is no dead one: a backup holds FLUSH TABLES WITH READ LOCK or a BACKUP
STAGE, or asks for it behind a statement that runs long; somebody has locked a table, or changes thousands of
accounts at once. All of that ends with a session.

The process list tells what a session waits for. Who has it stands in METADATA_LOCK_INFO, a plugin that
servers of ours are started with; one without it gives no names.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from wolfscale.mysql.client import Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError

_WAITS_FOR_SESSION = re.compile(r"Waiting for .*(lock|table flush)$")
"""States of a session that waits for another one's lock (MariaDB sql/mysqld.cc). One that waits for its ACK,
for the commit before it or for the disk says something else."""
_STRONG = re.compile(r"MDL_(BACKUP_(FTWRL|START|FLUSH|WAIT|BLOCK)|SHARED_(READ_ONLY|NO_)|EXCLUSIVE)")
"""Modes that others' reads or writes wait for; the rest are those of ordinary statements (sql/mdl.h)."""
_BACKUP = "l.lock_type = 'Backup lock'"
_ACCOUNTS = (
    "l.lock_mode = 'MDL_SHARED_WRITE' AND l.table_schema = 'mysql' AND l.table_name IN "
    "('global_priv', 'db', 'tables_priv', 'columns_priv', 'procs_priv', 'proxies_priv', 'roles_mapping')"
)
"""Has who changes accounts. Until all of them are changed nobody's privileges can be looked up, which no
state tells (`LOCK_grant` in sql/sql_acl.cc): with thousands of accounts that takes seconds."""
_NO_WORKER = "p.command <> 'Slave_worker'"
"""The worker threads of parallel replication wait for each other all the time, and see to that themselves."""
_UNKNOWN_TABLE = Errno.UNKNOWN_TABLE
"""The plugin is not loaded."""

Query = Callable[[str], Awaitable[Result]]


@dataclass(frozen=True, slots=True, kw_only=True)
class LockHolder:
    """A session that keeps others waiting.

    Attributes:
        connection_id: its id on its server.
        user: its account's name.
        host: where its client is.
    """

    connection_id: int
    user: str
    host: str


async def lock_holders(
    query: Query, connection_id: int, *, table: tuple[str, str] | None = None
) -> list[LockHolder] | None:
    """Return whose locks a session may be waiting for; None when it waits for no session.

    Args:
        query: runs a statement on the server.
        connection_id: the session that waits.
        table: schema and name of the only table that it uses; None: any could be meant.

    Returns:
        Those who are in the way, and wait for no lock themselves; empty when the server cannot tell.

    Raises:
        ServerError, ConnectionLost: the server did not answer.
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
        condition += f" AND l.table_schema = '{table[0]}' AND l.table_name = '{table[1]}'"
    return await _holders(query, condition)


async def used_tables(query: Query, connection_id: int) -> list[tuple[str, str]]:
    """Return schema and name of the tables in a session's transaction; none when the server cannot tell.

    Raises:
        ServerError, ConnectionLost: the server did not answer.
    """
    condition = f"l.lock_type = 'Table metadata lock' AND l.thread_id = {connection_id}"
    return [(row[5] or "", row[6] or "") for row in await _held(query, condition)]


def waits_for_session(state: str | None) -> bool:
    """Whether a session's state in the process list means that it waits for another one's lock."""
    return _WAITS_FOR_SESSION.match(state or "") is not None


async def are_named_locks_held(query: Query) -> bool:
    """Whether any session holds a lock of GET_LOCK; false when the server cannot tell.

    Raises:
        ServerError, ConnectionLost: the server did not answer.
    """
    return bool(await _held(query, "l.lock_type = 'User lock'"))


async def _holders(query: Query, condition: str) -> list[LockHolder]:
    held = await _held(query, f"{condition} AND {_NO_WORKER}")
    rows = [row for row in held if not waits_for_session(row[3])]
    # Nobody has a strong lock while somebody waits for it, behind statements that run.
    strong = [row for row in rows if _STRONG.match(row[4] or "")]
    return list(dict.fromkeys(_holder(row) for row in strong or rows))


async def _held(query: Query, condition: str) -> Sequence[Sequence[str | None]]:
    """Return the session of each lock, with its state, the lock's mode and table; none without the plugin."""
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
    """Return the sessions with a transaction that has locked a row which this session waits for."""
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
