"""The primary creates the application's database and first account; this module builds the statements."""

from dataclasses import dataclass, field

from wolfscale.common import logs
from wolfscale.mysql.auth import double_sha1, sha1_of_password, stored_hash
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.privileges import ADMINISTRATOR_PRIVILEGES, SHIELDED
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.server.password_rules import query_unchecked
from wolfscale.replication.recovery.marked_sessions import MarkedSessions

log = logs.logger("wolfscale.replication.application")

_ADMINISTRATOR_RIGHTS = (
    *ADMINISTRATOR_PRIVILEGES,
    "SHOW DATABASES",
    "CONNECTION ADMIN",  # KILL of other users' statements
    "BINLOG MONITOR",  # `mariadb-dump --master-data`, `mariadb-backup`
    "REPLICA MONITOR",
)

_REPLICA_RIGHTS = (
    *("SELECT", "EXECUTE", "RELOAD", "PROCESS", "LOCK TABLES", "SHOW VIEW", "TRIGGER", "EVENT"),
    "BINLOG MONITOR",
    "REPLICATION SLAVE",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Application:
    """The configuration names a database and an account that the primary creates for the application.

    Attributes:
        database: the database, which a primary creates if it does not exist.
        user: an account with all privileges on that database, for clients from any address. A primary creates
            it only while the cluster has no accounts but its own, so once other accounts exist it can be
            dropped or given another password for good.
        password: the account's password.
        cluster_accounts: the names of the cluster's own accounts other than the node's.
    """

    database: str | None = None
    user: str | None = None
    password: str = field(default="", repr=False)
    cluster_accounts: tuple[str, ...] = ()


async def create_missing(
    database: Database, marked_sessions: MarkedSessions, application: Application
) -> None:
    """Create the application's database and account on the primary; write nothing if both exist.

    If the server refuses a statement (an invalid name, say), the error is logged and the cluster serves
    anyway.

    Raises:
        ConnectionLost: the server is gone.
        OSError: the DDL marker cannot be written.
    """
    statements = []
    if application.database is not None and not await _has_database(database, application.database):
        statements.append(database_statement(application.database))
    user = application.user
    if (
        user is not None
        and application.database is not None
        and not await _has_accounts(database, application.cluster_accounts)
    ):
        statements.append(owner_statement(user, password_hash(application.password), application.database))
        log.info("creating the first account", user=user, database=application.database)
    if not statements:
        return
    async with await database.connect() as connection:
        await marked_sessions.begin(connection.connection_id)
        try:
            with marked_sessions.ending(connection.connection_id):
                for statement in statements:
                    await query_unchecked(connection, statement)
        except ServerError as error:
            log.warning(
                "MariaDB refused to create the configured first database or account", reason=str(error)
            )


def password_hash(password: str) -> str:
    """Hash a password as mysql_native_password does, so that no statement or log contains it."""
    return stored_hash(double_sha1(sha1_of_password(password)))


def database_statement(database: str) -> str:
    """Return the statement that creates a database unless it exists."""
    return f"CREATE DATABASE IF NOT EXISTS {identifier(database)}"


def owner_statement(user: str, native_hash: str | None, database: str) -> str:
    """Return a single, and so atomic, statement that creates an account with all privileges on a database."""
    # In a GRANT the name is a pattern: without escaping, a grant on my_app would cover myXapp too.
    pattern = database.replace("\\", "\\\\").replace("_", "\\_").replace("%", "\\%")
    return f"GRANT ALL PRIVILEGES ON {identifier(pattern)}.* TO {_account(user)} {_identified(native_hash)}"


def administrator_statements(user: str, native_hash: str | None) -> list[str]:
    """Return the statements that create an account with all privileges outside the system schemas.

    The account may create databases and accounts, grant its privileges and dump all schemas. It is meant for
    the cluster's owner: only the proxy keeps it from opening the system schemas with a GRANT or REVOKE.
    """
    account = _account(user)
    return [
        f"GRANT {', '.join(_ADMINISTRATOR_RIGHTS)} ON *.* TO {account} {_identified(native_hash)} "
        "WITH GRANT OPTION",
        *(
            f"GRANT SELECT, SHOW VIEW, EVENT, LOCK TABLES ON {identifier(schema)}.* TO {account}"
            for schema in SHIELDED
        ),
        f"GRANT EXECUTE ON sys.* TO {account}",  # the schema's views call its functions as the invoker
        f"GRANT ALL PRIVILEGES ON `%`.* TO {account} WITH GRANT OPTION",
    ]


def superuser_statements(user: str, native_hash: str | None) -> list[str]:
    """Return the statements that create an account with the privileges of a new MariaDB server's root."""
    return [
        f"GRANT ALL PRIVILEGES ON *.* TO {_account(user)} {_identified(native_hash)} WITH GRANT OPTION",
        # Only an account that has PROXY can grant it, and the node's does not.
        "REPLACE INTO mysql.proxies_priv (Host, User, Proxied_host, Proxied_user, With_grant) "
        f"VALUES ('%', {literal(user)}, '', '', 1)",
        "FLUSH PRIVILEGES",
    ]


def replica_statement(user: str, native_hash: str | None) -> str:
    """Return the statement that creates an account for an outside replica to dump all data and replicate.

    An administrator cannot create this account, since it cannot grant the privileges needed in the system
    schemas.
    """
    return f"GRANT {', '.join(_REPLICA_RIGHTS)} ON *.* TO {_account(user)} {_identified(native_hash)}"


def password_statement(user: str, native_hash: str) -> str:
    """Return the statement that changes an account's password."""
    return f"ALTER USER {_account(user)} {_identified(native_hash)}"


def _account(user: str) -> str:
    return f"{literal(user)}@'%'"


def _identified(native_hash: str | None) -> str:
    """Return the clause that gives an account a hash; without a hash, a grant is for an existing account."""
    return "" if native_hash is None else f"IDENTIFIED VIA mysql_native_password USING {literal(native_hash)}"


async def _has_database(database: Database, name: str) -> bool:
    count = await database.value(
        f"SELECT COUNT(*) FROM information_schema.schemata WHERE schema_name={literal(name)}"
    )
    return count != "0"


async def _has_accounts(database: Database, cluster_accounts: tuple[str, ...]) -> bool:
    own = ", ".join(literal(name) for name in (database.account.user, *cluster_accounts))
    count = await database.value(
        f"SELECT COUNT(*) FROM mysql.global_priv WHERE User NOT IN ('', 'mariadb.sys', {own})"
    )
    return count != "0"
