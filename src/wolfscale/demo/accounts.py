"""The demo creates a database, a table, and an account with all privileges outside the system schemas."""

ACCOUNT = "app"
PASSWORD = "secret"
DATABASE = "demo"

# A grant on one schema overrides a grant on a pattern, whatever it allows (MariaDB's acl_get uses only the
# most specific row of mysql.db). So grants on these schemas remove the pattern's privileges there.
_SHIELDED = ("mysql", "wolfscale", "sys")


def account_statements(user: str = ACCOUNT, password: str = PASSWORD) -> tuple[str, ...]:
    """Return the idempotent statements that create the demo's account.

    The account has GRANT OPTION, so that users can try CREATE USER and GRANT. It could therefore grant the
    pattern to a second account without the restrictions on system schemas, which is fine only for a demo.
    """
    account = f"'{user}'@'%'"
    return (
        f"CREATE USER IF NOT EXISTS {account} IDENTIFIED VIA mysql_native_password "
        f"USING PASSWORD('{password}')",
        "GRANT CREATE USER, PROCESS, RELOAD, SHOW DATABASES, BINLOG MONITOR, SLAVE MONITOR ON *.* "
        f"TO {account}",
        *(f"GRANT SELECT, SHOW VIEW, LOCK TABLES ON `{schema}`.* TO {account}" for schema in _SHIELDED),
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
