"""A request with an `Idempotency-Key` is executed only once, even if it is resent to another node or leader.

The key's row is written in the same transaction as the write, so the row exists exactly if the write does. A
retry that finds the row, also after a failover, returns the stored response; otherwise it executes the write.
Two concurrent requests with one key are serialized by the row's lock. DDL is not transactional, so its row is
marked `pending` before it runs. A retry that finds a pending row reports that the outcome is unknown.
"""

import hashlib
import secrets
from dataclasses import dataclass

from wolfscale.api.data.gateway import SqlSession
from wolfscale.api.data.sql_problems import DUPLICATE, LOCK_WAIT, RETRY_AFTER
from wolfscale.api.problems import Problem
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.mysql.prepared_client import Bound

TABLE = "wolfscale.api_idempotency"
KEPT_HOURS = 24
PURGE_ROWS = 1000
_PENDING = b"pending:"
HEADER = "Idempotency-Key"
REPLAY_HEADER = "Idempotent-Replay"


def table_statement() -> str:
    """Return the statement that creates the table of idempotency keys."""
    schema, _, name = TABLE.partition(".")
    return (
        f"CREATE TABLE IF NOT EXISTS {identifier(schema)}.{identifier(name)} ("
        "idempotency_key VARBINARY(255) NOT NULL PRIMARY KEY, request_hash BINARY(32) NOT NULL, "
        "response MEDIUMBLOB NOT NULL, created_at DATETIME(6) NOT NULL DEFAULT UTC_TIMESTAMP(6), "
        "KEY (created_at)) ENGINE=InnoDB"
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class RetryKey:
    """A retry key ties a client's `Idempotency-Key` to one request.

    Attributes:
        key: the key as the client sent it.
        request_hash: the SHA-256 of the request's path and body.
        pending: the placeholder that is stored until there is a response. It is unique to this request, so
            that the request recognises its own row.
    """

    key: str
    request_hash: bytes
    pending: bytes


def retry_key(key: str | None, path: str, body: bytes) -> RetryKey | None:
    """Return the retry key of a request, or None if the request has no `Idempotency-Key`."""
    if key is None:
        return None
    digest = hashlib.sha256(path.encode() + b"\0" + body).digest()
    pending = _PENDING + secrets.token_hex(16).encode()
    return RetryKey(key=key, request_hash=digest, pending=pending)


async def claim(session: SqlSession, key: RetryKey) -> bytes | None:
    """Insert the key's row in the open transaction, or return the response already stored for the key.

    A stored response may be used once the caller has committed. That changes the row, and so gives a GTID
    which covers the earlier request.

    Raises:
        Problem: 422 if the key belongs to a different request; 409 if the earlier request is still running,
            or was DDL whose outcome is unknown.
        ServerError, ConnectionLost: a statement failed, or the connection broke.
    """
    try:
        await session.execute(
            Bound(
                f"INSERT INTO {TABLE} (idempotency_key, request_hash, response) VALUES (?, ?, ?)",
                [key.key.encode(), key.request_hash, key.pending],
            )
        )
        return None
    except ServerError as error:
        if error.errno == LOCK_WAIT:
            raise Problem(
                409,
                "in_progress",
                f"another request with this {HEADER} is still running: try again to get its response",
                field=HEADER,
                headers=RETRY_AFTER,
            ) from error
        if error.errno != DUPLICATE:
            raise
    await session.query("ROLLBACK")
    # Retries take turns. After a plain read, `innodb_snapshot_isolation` would let only one change the row.
    read = f"SELECT request_hash, response FROM {TABLE} WHERE idempotency_key = ? FOR UPDATE"
    found = await session.execute(Bound(read, [key.key.encode()]))
    if not found.rows:
        # The row expired and was purged between the two statements.
        raise Problem(409, "in_progress", "the key has just expired: try again", headers=RETRY_AFTER)
    request_hash, stored = found.rows[0]
    if request_hash != key.request_hash:
        raise Problem(
            422,
            "idempotency_key_reused",
            f"this {HEADER} belongs to another request of the last {KEPT_HOURS} hours: use a new one",
            field=HEADER,
        )
    assert isinstance(stored, bytes)
    if stored == key.pending:
        return None  # this request's own row, from an attempt whose response was lost
    if stored.startswith(_PENDING):
        raise Problem(
            409,
            "outcome_unknown",
            f"a DDL statement was started with this {HEADER}, and is still running or has an unknown "
            "outcome: check the schema, and send the statement with a new key if its change is missing",
            field=HEADER,
        )
    touch = f"UPDATE {TABLE} SET created_at = created_at + INTERVAL 1 MICROSECOND WHERE idempotency_key = ?"
    await session.execute(Bound(touch, [key.key.encode()]))
    return stored


async def remember(session: SqlSession, key: RetryKey, response: bytes) -> None:
    """Store the response with the key, in the open transaction."""
    await session.execute(
        Bound(f"UPDATE {TABLE} SET response = ? WHERE idempotency_key = ?", [response, key.key.encode()])
    )


async def forget(session: SqlSession, key: RetryKey) -> None:
    """Delete the pending key of a failed request, so that a retry may execute the request again."""
    await session.execute(
        Bound(
            f"DELETE FROM {TABLE} WHERE idempotency_key = ? AND response = ?", [key.key.encode(), key.pending]
        )
    )


async def purge(connection: Connection) -> int:
    """Delete a limited number of expired keys, and return how many were deleted."""
    result = await connection.query(
        f"DELETE FROM {TABLE} WHERE created_at < UTC_TIMESTAMP(6) - INTERVAL {KEPT_HOURS} HOUR "
        f"ORDER BY created_at LIMIT {PURGE_ROWS}"
    )
    return result.affected_rows
