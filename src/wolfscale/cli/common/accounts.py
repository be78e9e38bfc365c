"""An operator can create client accounts and change their passwords from any node's machine."""

from collections.abc import Sequence

from wolfscale.cluster.client.as_owner import run_on_leader
from wolfscale.config import Config
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Connection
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
        AccountError: the account exists or may not be created; the message says why.
        NoLeader: no node accepts writes now.
        ServerError: the leader's MariaDB refused a statement.
    """
    _check_name(config, user)
    if database is not None and database.lower() in SHIELDED:
        raise AccountError(f"the database {database!r} is a system schema: name one of your own")
    statements: list[str] = []
    if database is not None:
        statements += [
            database_statement(database),
            owner_statement(user, password_hash(password), database),
        ]
    if administrator:
        statements += administrator_statements(user, password_hash(password))
    if superuser:
        statements += superuser_statements(user, password_hash(password))
    if replica:
        statements.append(replica_statement(user, password_hash(password)))

    async def work(connection: Connection) -> Sequence[str]:
        if await _exists(connection, user):
            raise AccountError(
                f"the account {user!r} already exists; `wolfscale account password {user}` changes its "
                "password"
            )
        return statements

    await run_on_leader(config, work)


async def change_password(config: Config, user: str, password: str) -> None:
    """Change the password of the account `user`@'%'.

    Raises:
        AccountError: the account does not exist.
        NoLeader: no node accepts writes now.
        ServerError: the leader's MariaDB refused a statement.
    """

    async def work(connection: Connection) -> Sequence[str]:
        if not await _exists(connection, user):
            raise AccountError(f"there is no account {user!r} for clients from any address ('%')")
        return [password_statement(user, password_hash(password))]

    await run_on_leader(config, work)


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


async def _exists(connection: Connection, user: str) -> bool:
    result = await connection.query(
        f"SELECT COUNT(*) FROM mysql.global_priv WHERE User={literal(user)} AND Host='%'"
    )
    return result.value != "0"
