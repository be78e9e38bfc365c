"""These statements create the node's account and the schema `wolfscale` in a data directory.

They never reach a binlog, because every member's data begins as a clone of the first member's.
"""

from wolfscale.mysql.literals import identifier, literal

INSTALLED_SCHEMAS = frozenset({"mysql", "performance_schema", "sys"})
"""MariaDB's installation creates these schemas, and its upgrade changes them."""
SCHEMA = "wolfscale"
MARKER_TABLE = "term"
"""The node writes the only row of this table, the heartbeat row or marker, to check that MariaDB commits."""

GLOBAL_SETTINGS = (
    f"CREATE TABLE IF NOT EXISTS {SCHEMA}.global_settings (name VARCHAR(64) CHARACTER SET ascii NOT NULL "
    "PRIMARY KEY, value TEXT CHARACTER SET utf8mb4 NULL, quoted BOOLEAN NOT NULL, set_by VARCHAR(128) "
    "CHARACTER SET utf8mb4 NOT NULL, changed_at DATETIME NOT NULL) ENGINE=InnoDB;"
)
"""The statement creates the table of the global variables that clients have set for the whole cluster."""

CYCLE_COLUMN = "cycle_count BIGINT INVISIBLE NOT NULL DEFAULT 0"
"""The column is invisible, so that members up to 0.7.0 can lead during an upgrade: they name no columns."""

SEQUENCE_VALUES = (
    f"CREATE TABLE IF NOT EXISTS {SCHEMA}.sequence_value (schema_name VARCHAR(64) CHARACTER SET utf8mb3 "
    "COLLATE utf8mb3_bin NOT NULL, sequence_name VARCHAR(64) CHARACTER SET utf8mb3 COLLATE utf8mb3_bin NOT "
    f"NULL, value DECIMAL(30) NOT NULL, reserved DECIMAL(30) NOT NULL, {CYCLE_COLUMN}, PRIMARY KEY "
    "(schema_name, sequence_name)) ENGINE=InnoDB;"
)
"""The statement creates the table of the high-water marks of the primary's sequences."""

KNOWN_EVENTS = (
    f"CREATE TABLE IF NOT EXISTS {SCHEMA}.known_event (schema_name VARCHAR(64) CHARACTER SET utf8mb3 COLLATE "
    "utf8mb3_bin NOT NULL, event_name VARCHAR(64) CHARACTER SET utf8mb3 COLLATE utf8mb3_general_ci NOT NULL, "
    "is_doubtful BOOLEAN NOT NULL DEFAULT FALSE, PRIMARY KEY (schema_name, event_name)) ENGINE=InnoDB;"
)
"""The statement creates the table of all events; the log does not say whether IF NOT EXISTS has made one."""

POSITION_TABLE = (
    "CREATE OR REPLACE TABLE mysql.gtid_slave_pos (domain_id INT UNSIGNED NOT NULL, sub_id BIGINT UNSIGNED "
    "NOT NULL, server_id INT UNSIGNED NOT NULL, seq_no BIGINT UNSIGNED NOT NULL, PRIMARY KEY (domain_id, "
    "sub_id)) ENGINE=InnoDB CHARSET=latin1"
)
"""The statement replaces the table in which MariaDB keeps a replica's position by an empty one."""


def schema_statements() -> list[str]:
    """Return the statements that create the schema `wolfscale`; running them again changes nothing."""
    return [
        f"CREATE DATABASE IF NOT EXISTS {SCHEMA};",
        f"CREATE TABLE IF NOT EXISTS {SCHEMA}.{MARKER_TABLE} (id INT NOT NULL PRIMARY KEY, term BIGINT "
        "UNSIGNED NOT NULL, node VARCHAR(255) CHARACTER SET utf8mb4 NOT NULL, at TIMESTAMP(6) NOT NULL "
        "DEFAULT '1970-01-02 00:00:00') ENGINE=InnoDB;",
        f"INSERT IGNORE INTO {SCHEMA}.{MARKER_TABLE} VALUES (1, 0, '', '1970-01-02 00:00:00');",
        f"CREATE TABLE IF NOT EXISTS {SCHEMA}.enabled_event (schema_name VARCHAR(64) CHARACTER SET utf8mb3 "
        "COLLATE utf8mb3_bin NOT NULL, event_name VARCHAR(64) CHARACTER SET utf8mb3 COLLATE "
        "utf8mb3_general_ci NOT NULL, PRIMARY KEY (schema_name, event_name)) ENGINE=InnoDB;",
        KNOWN_EVENTS,
        GLOBAL_SETTINGS,
        SEQUENCE_VALUES,
    ]


def account_statements(user: str, native_hash: str) -> list[str]:
    """Return the statements that create the node's account and drop all others except `mariadb.sys`.

    Args:
        user: the account's name.
        native_hash: "*" and forty hexadecimal digits, as mysql_native_password stores it.
    """
    return [
        f"DELETE FROM mysql.global_priv WHERE User NOT IN ('mariadb.sys', {literal(user)});",
        "DELETE FROM mysql.db;",
        "DELETE FROM mysql.proxies_priv;",
        *own_account_statements(user, native_hash),
    ]


def own_account_statements(user: str, native_hash: str) -> list[str]:
    """Return the statements that create or replace the node's account, and leave other accounts alone.

    Args:
        user: the account's name.
        native_hash: "*" and forty hexadecimal digits, as mysql_native_password stores it.
    """
    account = f"{identifier(user)}@localhost"
    return [
        "FLUSH PRIVILEGES;",  # in bootstrap mode no accounts are loaded, so CREATE USER would fail
        f"CREATE OR REPLACE USER {account} IDENTIFIED VIA mysql_native_password USING "
        f"{literal(native_hash)} PASSWORD EXPIRE NEVER;",
        f"GRANT ALL PRIVILEGES ON *.* TO {account} WITH GRANT OPTION;",
    ]
