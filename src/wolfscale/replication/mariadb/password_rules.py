"""The node sets password hashes even on servers that use a password validation plugin.

MariaDB refuses a hash when a plugin such as simple_password_check is loaded, because the plugin cannot check
it. A cleartext password is no alternative, since it would appear in the binary log.
"""

from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError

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
