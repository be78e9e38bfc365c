"""The demo creates a database, a table, and an account with all privileges outside the system schemas."""

from wolfscale.mysql.privileges import ADMINISTRATOR_PRIVILEGES, SHIELDED

ACCOUNT = "app"
PASSWORD = "secret"
DATABASE = "demo"


def account_statements(user: str = ACCOUNT, password: str = PASSWORD) -> tuple[str, ...]:
    """Return the idempotent statements that create the demo's account.

    The account is an administrator, so that users can try CREATE USER, GRANT and SET GLOBAL.
    """
    account = f"'{user}'@'%'"
    return (
        f"CREATE USER IF NOT EXISTS {account} IDENTIFIED VIA mysql_native_password "
        f"USING PASSWORD('{password}')",
        f"GRANT {', '.join(ADMINISTRATOR_PRIVILEGES)}, SHOW DATABASES, BINLOG MONITOR, SLAVE MONITOR ON *.* "
        f"TO {account} WITH GRANT OPTION",
        *(f"GRANT SELECT, SHOW VIEW, EVENT, LOCK TABLES ON `{schema}`.* TO {account}" for schema in SHIELDED),
        f"GRANT EXECUTE ON sys.* TO {account}",
        f"GRANT ALL PRIVILEGES ON `%`.* TO {account} WITH GRANT OPTION",
    )


def database_statement(database: str = DATABASE) -> str:
    """Return the statement that creates the demo's database."""
    return f"CREATE DATABASE IF NOT EXISTS `{database}`"


def users_statement(database: str = DATABASE) -> str:
    """Return the statement that creates the table for the example HTTP requests.

    Its key has no AUTO_INCREMENT, so an HTTP insert without an id gets a snowflake id.
    """
    return (
        f"CREATE TABLE IF NOT EXISTS `{database}`.users (id BIGINT NOT NULL PRIMARY KEY, "
        "name VARCHAR(255) NOT NULL, email VARCHAR(255) NOT NULL, "
        "created_at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP) "
        "CHARACTER SET utf8mb4"
    )
