"""An operator can create client accounts and change their passwords from any node's machine.

MariaDB gets only a password's hash, unless it has a plugin that validates passwords.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NoReturn

from wolfscale.cluster.client.as_owner import run_on_leader
from wolfscale.config import Config
from wolfscale.errors import WolfScaleError, first_leaf
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal
from wolfscale.mysql.privileges import SHIELDED
from wolfscale.replication.lifecycle.first_database import (
    administrator_statements,
    database_statement,
    owner_statement,
    password_hash,
    password_statement,
    replica_statement,
    superuser_statements,
)
from wolfscale.replication.mariadb.server.password_rules import random_password, rules_of

_LAST_OF_NAMES = 0xFFFF
"""MariaDB stores account names in utf8mb3, which has no code point above this one."""


class AccountError(WolfScaleError):
    """An account cannot be created or changed as requested; the message says why."""


async def create_account(
    config: Config,
    user: str,
    password: str,
    *,
    database: str | None,
    administrator: bool,
    superuser: bool,
    replica: bool,
) -> None:
    """Create an account for clients from any address.

    Args:
        config: a node's configuration, which supplies the cluster secret.
        user: the account's name.
        password: the account's password.
        database: a database on which the account gets all privileges; created if it does not exist.
        administrator: whether the account gets all privileges outside the system schemas, with the grant
            option.
        superuser: whether the account gets all privileges, with the grant option.
        replica: whether the account may read all data and the binary log.

    Raises:
        AccountError: the account exists or may not be created, or the server's rules refuse the password.
        NoLeader: no node accepts writes now.
        ServerError: the leader's MariaDB refused a statement.
    """
    _check_name(config, user)
    if database is not None and database.lower() in SHIELDED:
        raise AccountError(f"the database {database!r} is a system schema: name one of your own")
    account = f"{literal(user)}@'%'"
    rules: Mapping[str, str] | None = None

    def grants(native_hash: str | None) -> Iterator[str]:
        if database is not None:
            yield database_statement(database)
            yield owner_statement(user, native_hash, database)
        if administrator:
            yield from administrator_statements(user, native_hash)
        if superuser:
            yield from superuser_statements(user, native_hash)
        if replica:
            yield replica_statement(user, native_hash)

    async def work(connection: Connection) -> Sequence[str]:
        nonlocal rules
        if await _exists(connection, user):
            raise AccountError(
                f"the account {user!r} already exists; `wolfscale account password {user}` changes its "
                "password"
            )
        if (rules := await rules_of(connection)) is None:
            return list(grants(password_hash(password)))
        # The log may keep the password of a CREATE USER, so this one is never valid for a login.
        provisional = literal(random_password(rules))
        return [
            f"CREATE USER IF NOT EXISTS {account} IDENTIFIED BY {provisional} ACCOUNT LOCK",
            *_checked_password(user, password),
            *grants(None),
            f"ALTER USER {account} ACCOUNT UNLOCK",
        ]

    async def drop(connection: Connection) -> Sequence[str]:
        return [f"DROP USER {account}"] if await _is_locked(connection, user) else []

    try:
        await run_on_leader(config, work)
    except* ServerError as group:
        if rules is not None:
            await run_on_leader(config, drop)
        _raise_explained(group, rules)


async def change_password(config: Config, user: str, password: str) -> None:
    """Change the password of the account `user`@'%'.

    Raises:
        AccountError: the account does not exist, or the server's rules refuse the password.
        NoLeader: no node accepts writes now.
        ServerError: the leader's MariaDB refused a statement.
    """
    rules: Mapping[str, str] | None = None

    async def work(connection: Connection) -> Sequence[str]:
        nonlocal rules
        if not await _exists(connection, user):
            raise AccountError(f"there is no account {user!r} for clients from any address ('%')")
        if (rules := await rules_of(connection)) is None:
            return [password_statement(user, password_hash(password))]
        return _checked_password(user, password)

    try:
        await run_on_leader(config, work)
    except* ServerError as group:
        _raise_explained(group, rules)


def _checked_password(user: str, password: str) -> list[str]:
    """Return statements that show a password to the server's validation plugins, and log only its hash."""
    if "'" in user or "\\" in user:
        # MariaDB logs SET PASSWORD with the name unescaped (sql/sql_acl.cc, change_password).
        raise AccountError(
            f"the server checks passwords by a plugin, and the name {user!r} has a quote or a backslash, "
            "with which MariaDB cannot replicate SET PASSWORD: choose another name, or use IDENTIFIED BY "
            "in SQL"
        )
    return ["SET old_passwords = 0", f"SET PASSWORD FOR {literal(user)}@'%' = PASSWORD({literal(password)})"]


def _raise_explained(group: ExceptionGroup[ServerError], rules: Mapping[str, str] | None) -> NoReturn:
    error = first_leaf(group)
    if not isinstance(error, ServerError) or error.errno != Errno.NOT_VALID_PASSWORD:
        raise error
    shown = ", ".join(f"{name} = {value}" for name, value in (rules or {}).items())
    raise AccountError(
        f"the server's rules for passwords refuse this one, so nothing has changed: choose another. MariaDB "
        f"says: {error.message}" + (f". Its settings are {shown}" if shown else "")
    ) from error


def _check_name(config: Config, user: str) -> None:
    if not user.strip():
        # An anonymous account would let a client log in under any unknown name.
        raise AccountError("an account needs a name")
    if user == config.database.user:
        raise AccountError(f"{user!r} is the node's own account: choose another name")
    name, _, host = user.rpartition("@")
    if name and ("%" in host or host == "localhost"):
        raise AccountError(
            f"{user!r} includes a host, but this command's accounts are for clients from any address: write "
            f"{name!r} alone, or use CREATE USER in SQL"
        )
    if any(ord(character) > _LAST_OF_NAMES for character in user):
        raise AccountError(f"MariaDB's account names cannot hold every character of {user!r}, such as emoji")


async def _is_locked(connection: Connection, user: str) -> bool:
    locked = await connection.value(
        "SELECT JSON_EXTRACT(Priv, '$.account_locked') FROM mysql.global_priv "
        f"WHERE User={literal(user)} AND Host='%'"
    )
    return locked == "true"


async def _exists(connection: Connection, user: str) -> bool:
    result = await connection.query(
        f"SELECT COUNT(*) FROM mysql.global_priv WHERE User={literal(user)} AND Host='%'"
    )
    return result.value != "0"
