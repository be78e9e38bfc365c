"""The proxy reads and restores a connection's character set together with the collation of its parameters.

A string that is bound to a prepared statement has the collation that the login or the last SET NAMES named.
No variable shows that collation, and any assignment to `character_set_client` resets it. The functions here
leave FOUND_ROWS() and the connection's status alone, and raise as `BackendConnection.run`.
"""

from wolfscale.mysql.constants import ColumnType, Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.prepared_commands import StatementClose, StatementExecute, StatementPrepare
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.tracked_variables import CARRIER, EMPTY_CARRIER, KEEP_TRACKING

_QUERY = bytes((Command.QUERY,))
_SET = _QUERY + b"SET "
_SET_COLLATION = _SET + b"collation_connection='%b'"
_CARRY_COLLATION = _SET + CARRIER + b"=@@collation_connection"
_CARRY_PARAMETER = StatementPrepare(b"SET %b=COLLATION(?)" % CARRIER).build()
_ONE_STRING = bytes((0, 1, ColumnType.VAR_STRING, 0, 1)) + b"a"
"""These are the NULL bitmap, the flag that types follow, the type, and a value with its length."""


async def ask_collation(connection: BackendConnection) -> bytes:
    """Return a connection's collation_connection, which not every server reports."""
    return await _carry(connection, _CARRY_COLLATION)


async def ask_names(connection: BackendConnection, character_set: bytes) -> bytes:
    """Return the assignments that give a connection the collations of this one's parameters and literals.

    Args:
        connection: the connection.
        character_set: its character_set_client.
    """
    try:
        of_literals = await _carry(connection, _CARRY_COLLATION, _CARRY_PARAMETER)
    except ServerError as error:
        if error.errno != Errno.MAX_PREPARED_STMT_COUNT_REACHED:
            raise
        of_literals = of_parameters = connection.carried  # as after a login or SET NAMES
    else:
        of_parameters = await _collation_of_parameter(
            connection, connection.tracker.statement_id, of_literals
        )
    names = b"NAMES '%b'" % character_set
    if of_parameters.partition(b"_")[0] == character_set:
        names += b" COLLATE '%b'" % of_parameters
    return b"%b, collation_connection='%b'" % (names, of_literals)


async def switch_to(
    connection: BackendConnection, character_set: bytes, collation: bytes = b""
) -> tuple[list[bytes], list[bytes]]:
    """Return the commands that have a connection read SQL in another way, and those that undo them.

    Args:
        connection: the connection.
        character_set: the value for character_set_client.
        collation: the value for collation_connection, or b"" to leave that.
    """
    now = connection.variables[b"character_set_client"]
    if now == character_set and not collation:
        return [], []
    there = [_SET + b"character_set_client='%b'" % character_set]
    if collation:
        there.append(_SET_COLLATION % collation)
    # The server evaluates all values before it assigns the first.
    back = await ask_names(connection, now) + b", character_set_results=@@character_set_results"
    return there, [_SET + back]


async def _collation_of_parameter(connection: BackendConnection, number: int, of_literals: bytes) -> bytes:
    execute, close = StatementExecute(number, parameters=_ONE_STRING).build(), StatementClose(number).build()
    try:
        # Only a parameter that needs no conversion keeps its own collation.
        return await _carry(
            connection, _SET_COLLATION % b"binary", execute, close, _SET_COLLATION % of_literals
        )
    except ServerError as error:
        await connection.abort()
        raise ConnectionLost(f"the session's collation could not be restored: {error}") from error


async def _carry(connection: BackendConnection, *commands: bytes) -> bytes:
    """Run commands that set `CARRIER`, empty it, and return the text that it had."""
    # 0.7.0: a connection that such a leader has set up does not track the variable.
    tracking = () if CARRIER in connection.variables else (_QUERY + KEEP_TRACKING,)
    connection.carried = b""
    status = connection.tracker.status
    await connection.run((*tracking, *commands, _SET + EMPTY_CARRIER))
    connection.tracker.status = status
    return connection.carried
