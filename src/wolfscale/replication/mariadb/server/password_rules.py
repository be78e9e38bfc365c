"""The cluster's own accounts work whatever rules a server has for the strength and age of passwords.

MariaDB refuses a hash when a plugin such as simple_password_check is loaded, because the plugin cannot check
it. A cleartext password is no alternative, since it would appear in the binary log.
"""

from collections.abc import Awaitable, Callable

from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal

_REFUSED = frozenset({Errno.OPTION_PREVENTS_STATEMENT, Errno.CANNOT_USER})
"""A refused hash gives one of these errors; ALTER USER reports the second, whatever the cause."""


async def query_unchecked(connection: Connection, statement: str) -> None:
    """Run a statement that may set a password hash, and retry it without password validation if refused.

    Raises: the same errors as `Connection.query`.
    """
    try:
        await connection.query(statement)
    except ServerError as error:
        if error.errno not in _REFUSED:
            raise
        # One compound statement restores the validation whatever happens to this connection.
        await connection.query(
            "BEGIN NOT ATOMIC "
            "DECLARE EXIT HANDLER FOR SQLEXCEPTION "
            "BEGIN SET GLOBAL strict_password_validation = ON; RESIGNAL; END; "
            "SET GLOBAL strict_password_validation = OFF; "
            f"{statement}; "
            "SET GLOBAL strict_password_validation = ON; "
            "END"
        )


async def never_expires(query: Callable[[str], Awaitable[Result]], user: str) -> bool:
    """Return whether an account at localhost has PASSWORD EXPIRE NEVER; errors of the query propagate."""
    lifetime = await query(
        "SELECT JSON_VALUE(Priv, '$.password_lifetime') FROM mysql.global_priv "
        f"WHERE User={literal(user)} AND Host='localhost'"
    )
    return lifetime.value == "0"


async def exempt_from_expiry(query: Callable[[str], Awaitable[Result]], user: str) -> None:
    """Keep `default_password_lifetime` from expiring the node's account; errors of the query propagate.

    Each server does this for itself, without a binlog; comparisons leave the node's account out.
    """
    has_lifetime = (await query("SELECT @@default_password_lifetime")).value != "0"
    if has_lifetime and not await never_expires(query, user):
        # The node's account on an external server may have another host than localhost.
        await query("SET STATEMENT sql_log_bin=0 FOR ALTER USER CURRENT_USER PASSWORD EXPIRE NEVER")
