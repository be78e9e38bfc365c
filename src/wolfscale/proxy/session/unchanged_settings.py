"""The proxy accepts an assignment to a refused variable that has the value already, without executing it."""

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import decode_sql, encode_sql
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.present_values import DividedSet, divided_set

_CLEAR_WARNINGS = b"DO (SELECT 1 FROM (SELECT 1) AS one)"
"""A statement that uses a table removes the dry run's error from SHOW WARNINGS."""


async def unchanged_set(context: SessionContext, sql: bytes) -> DividedSet | None:
    """Return the parts of a SET whose refused assignments would change nothing on the leader, or else None.

    Raises:
        ProxyError: the leader cannot be asked.
    """
    settings = context.settings
    if len(sql) > MAX_WHOLE_BYTES or context.facts.chosen_node:
        return None
    divided = divided_set(decode_sql(sql, settings.character_set), settings.mode)
    for assignment in divided.refused if divided else ():
        try:
            rows = await context.connections.ask_leader(encode_sql(assignment.query, settings.character_set))
        except ServerError:
            return None
        if not rows or not assignment.is_unchanged(rows[0]):
            return None
    return divided


async def skip_unchanged(context: SessionContext, divided: DividedSet) -> bytes:
    """Let the leader check the refused assignments of a SET, and return the SQL that is left to run, if any.

    Raises:
        ServerError: a single server would reject an assignment, for example for lack of a privilege.
        ProxyError: the leader cannot be asked.
    """
    character_set = context.settings.character_set
    try:
        await context.connections.ask_leader(encode_sql(divided.dry_run, character_set))
    except ServerError as error:
        if error.errno != Errno.BAD_FIELD_ERROR:
            raise
    await context.connections.ask_leader(_CLEAR_WARNINGS)
    return encode_sql(divided.rest, character_set)
