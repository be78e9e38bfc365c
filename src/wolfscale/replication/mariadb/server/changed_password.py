"""The node resets its own account's passwords if the server's data has former or expired ones.

The password changes with the configuration or with the cluster's secret. Nobody else could set it, since the
server runs only together with its node.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.mysql.auth import double_sha1, sha1_of_password, stored_hash
from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.mariadb.binlog_files import BINLOG_FILES, delete_files
from wolfscale.replication.mariadb.schema import own_account_statements
from wolfscale.replication.mariadb.server.data_directory import password_hash
from wolfscale.replication.mariadb.server.password_rules import query_unchecked
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.server_errors import AccountRefused

log = logs.logger("wolfscale.replication.account")

_NATIVE_HASH = re.compile(r"\*[0-9A-F]{40}")


def identified(account: Account) -> str:
    """Return the clause that lets an account log in with its valid passwords, and with no other."""
    return "IDENTIFIED VIA " + " OR ".join(
        f"mysql_native_password USING {literal(each)}" for each in _hashes(account)
    )


def _hashes(account: Account) -> list[str]:
    return [stored_hash(double_sha1(sha1_of_password(password))) for password in account.passwords]


async def has_present_passwords(query: Callable[[str], Awaitable[Result]], account: Account) -> bool:
    """Return whether an account at localhost has exactly its valid passwords; query errors propagate."""
    stored = await query(
        f"SELECT Priv FROM mysql.global_priv WHERE User={literal(account.user)} AND Host='localhost'"
    )
    return {found for (text,) in stored.rows for found in _NATIVE_HASH.findall(text or "")} == set(
        _hashes(account)
    )


async def set_present_passwords(connection: Connection, account: Account) -> None:
    """Give the node's account exactly its valid passwords on this server alone, as the secret changes.

    Raises:
        AccountRefused: the server does not allow that while it runs.
        ConnectionLost: the server is gone.
    """
    try:
        if not await has_present_passwords(connection.query, account):
            await connection.query("SET SESSION sql_log_bin=0")
            name = f"{identifier(account.user)}@localhost"
            await query_unchecked(connection, f"ALTER USER {name} {identified(account)}")
            log.info("changed the passwords of the node's account", user=account.user)
    except ServerError as error:
        raise AccountRefused(
            f"the passwords of the node's account cannot be changed ({error})", ""
        ) from error


async def start_with_present_password(
    start: Callable[[], Awaitable[None]],
    edit: Callable[[Sequence[str]], Awaitable[None]],
    *,
    account: Account,
    data_directory: Path,
) -> None:
    """Start a server; if it refuses the node's account, reset the password and start it again.

    Args:
        start: starts the server, and leaves none running when it fails.
        edit: runs statements on the data while no server runs on it.
        account: the node's own account.
        data_directory: the server's data directory.

    Raises: the errors of `start` and `edit`.
    """
    try:
        await start()
    except AccountRefused:
        log.info(
            "MariaDB refused the node's login, so the node resets its account's password", user=account.user
        )
        await edit(own_account_statements(account.user, password_hash(account)))
        # Delete the binlog of the failed start, because every boot begins without one.
        await trio.to_thread.run_sync(delete_files, data_directory, BINLOG_FILES)
        await start()
