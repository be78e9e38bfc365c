"""The primary creates the HTTP API's MariaDB account and table, and replication takes them to the rest.

The account has an application's privileges on application databases, and none on the system schemas or the
cluster's schema. No HTTP request can do more than that, whatever it contains.
"""

import trio

from wolfscale.api.data import idempotency
from wolfscale.cluster.identity import derived_account
from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.catalog import is_table
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.privileges import SHIELDED
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.server.changed_password import has_present_passwords, identified
from wolfscale.replication.mariadb.server.password_rules import never_expires, query_unchecked
from wolfscale.replication.mariadb.server.process import Account, open_connection

log = logs.logger("wolfscale.app.api_account")

USER = "wolfscale_api"
_PURPOSE = b"wolfscale api account"
_VERSION = "WolfScale's HTTP requests, 1"
"""This table comment is written last, and shows that the account, grants and table are up to date."""

PURGE_SECONDS = 600.0
RETRY_SECONDS = 1.0

_RIGHTS = (
    "SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, REFERENCES, INDEX, ALTER, EXECUTE, CREATE VIEW, "
    "SHOW VIEW, CREATE ROUTINE, ALTER ROUTINE, EVENT, TRIGGER, DELETE HISTORY"
)


def api_account(secret: bytes, previous: bytes | None = None) -> Account:
    """Return the HTTP API's account, whose password every node derives from the cluster secret."""
    return derived_account(USER, _PURPOSE, secret, previous)


def account_statements(account: Account) -> list[str]:
    """Return the idempotent statements that create the HTTP API's table, account and grants."""
    name = f"{identifier(account.user)}@localhost"
    return [
        idempotency.table_statement(),
        f"CREATE USER IF NOT EXISTS {name} {identified(account)}",
        f"ALTER USER {name} {identified(account)} PASSWORD EXPIRE NEVER",
        *(f"GRANT SHOW VIEW ON {identifier(schema)}.* TO {name}" for schema in SHIELDED),
        f"GRANT {_RIGHTS} ON `%`.* TO {name}",
        f"GRANT SELECT, INSERT, UPDATE, DELETE ON {idempotency.TABLE} TO {name}",
        f"ALTER TABLE {idempotency.TABLE} COMMENT={literal(_VERSION)}",
    ]


async def keep_account(database: Database, lifecycle: Lifecycle, account: Account) -> None:
    """Maintain the API account and purge old idempotency keys while this node is primary, until cancelled."""
    reported = ""
    while True:
        await lifecycle.changes.wait_until(lambda: lifecycle.writable)
        try:
            await _make_account(database, lifecycle, account)
            reported = ""
            with trio.move_on_after(PURGE_SECONDS):
                await lifecycle.changes.wait_until(lambda: not lifecycle.writable)
            if lifecycle.writable:
                await _purge(database, account)
        except (WolfScaleError, OSError) as error:
            if str(error) != reported:
                reported = str(error)
                log.info("the HTTP API's MariaDB account is not ready yet", reason=reported)
            await trio.sleep(RETRY_SECONDS)


async def _make_account(database: Database, lifecycle: Lifecycle, account: Account) -> None:
    if await _is_there(database, account):
        return
    async with await database.connect() as connection:
        await lifecycle.marked_sessions.begin(connection.connection_id)
        with lifecycle.marked_sessions.ending(connection.connection_id):
            for statement in account_statements(account):
                await query_unchecked(connection, statement)
    log.info("created the HTTP API's MariaDB account", user=account.user)


async def _is_there(database: Database, account: Account) -> bool:
    schema, _, table = idempotency.TABLE.partition(".")
    comment = await database.value(
        f"SELECT table_comment FROM information_schema.tables WHERE {is_table((schema, table))}"
    )
    return (
        comment == _VERSION
        and await has_present_passwords(database.query, account)
        and await never_expires(database.query, account.user)
    )


async def _purge(database: Database, account: Account) -> None:
    """Delete old idempotency keys in batches, as the API account, which a demoted server stops."""
    async with await open_connection(database.socket_path, account) as connection:
        while await idempotency.purge(connection) == idempotency.PURGE_ROWS:
            pass
