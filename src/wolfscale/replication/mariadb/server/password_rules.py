"""The cluster's own accounts work whatever rules a server has for the strength and age of passwords.

MariaDB refuses a hash when a plugin such as simple_password_check is loaded, because the plugin cannot check
it. A cleartext password is no alternative, since it would appear in the binary log.
"""

import secrets
import string
from collections.abc import Awaitable, Callable, Mapping

from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal

_REFUSED = frozenset({Errno.OPTION_PREVENTS_STATEMENT, Errno.CANNOT_USER})
"""A refused hash gives one of these errors; ALTER USER reports the second, whatever the cause."""
_PLUGINS = (
    "SELECT COUNT(*) FROM information_schema.plugins "
    "WHERE plugin_type = 'PASSWORD VALIDATION' AND plugin_status = 'ACTIVE'"
)
_KINDS = (
    (string.ascii_lowercase, "letters_same_case"),
    (string.ascii_uppercase, "letters_same_case"),
    (string.digits, "digits"),
    ("-_.+=", "other_characters"),
)
"""simple_password_check counts these kinds of characters, each for the variable whose name ends so."""
_LEAST_OF_A_KIND = 10


async def query_unchecked(connection: Connection, statement: str) -> None:
    """Run a statement that may set a password hash, and retry it without password validation if refused.

    Raises: the same errors as `Connection.query`.
    """
    try:
        await connection.query(statement)
    except ServerError as error:
        if error.errno not in _REFUSED or not await _refuses_hashes(connection):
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


async def _refuses_hashes(connection: Connection) -> bool:
    return await connection.value(f"SELECT @@strict_password_validation AND ({_PLUGINS})") == "1"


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


async def rules_of(connection: Connection) -> dict[str, str] | None:
    """Return the variables of a server's password validation plugins, or None if it has no such plugin.

    Raises: the same errors as `Connection.query`.
    """
    if await connection.value(_PLUGINS) == "0":
        return None
    rows = (await connection.query("SHOW GLOBAL VARIABLES LIKE '%password%check%'")).rows
    return {name or "": value or "" for name, value in rows}


def random_password(rules: Mapping[str, str]) -> str:
    """Return a random password that passes the validation plugins that have these variables."""

    def needed(rule: str) -> int:
        return int(rules.get(f"simple_password_check_{rule}", 0))

    least = max(_LEAST_OF_A_KIND, needed("minimal_length") // len(_KINDS) + 1)
    chance = secrets.SystemRandom()
    drawn = [each for kind, rule in _KINDS for each in chance.choices(kind, k=max(least, needed(rule)))]
    chance.shuffle(drawn)
    return "".join(drawn)
