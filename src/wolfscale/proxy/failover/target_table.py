"""The table that lost DML names as its target rules out most of the groups that name no connection."""

from collections.abc import Sequence

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import Token
from wolfscale.mysql.literals import literal
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.writes import GLOBAL_ZONE, Verb, WriteFinder
from wolfscale.proxy.errors import ControlLost, ProxyError
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.state.tracking import SettingsTracker


async def target_table(
    tokens: Sequence[Token], schema: bytes, connections: Connections, settings: SettingsTracker, since: int
) -> TableName | None:
    """Return the one InnoDB table that DML changes, as the log names it, or None if that is not certain.

    Args:
        tokens: the statement's tokens.
        schema: its default schema.
        connections: the session's connections, of which the one to the next leader is asked.
        settings: the session's settings.
        since: a GTID sequence from before the statement, after which the name must have meant that table.
    """
    writes = WriteFinder(schema.decode("latin-1"), GLOBAL_ZONE, settings.mode).writes_of_client(tokens)
    names = {each.name for each in writes if each.verb is not Verb.FUNCTION}
    journal = settings.journal
    if len(names) != 1 or journal.lives_on_leader or journal.temporary_tables.may_exist:
        return None
    [name] = names
    # The SQL is decoded byte by byte, so only a client of UTF-8 has spelled other letters as the server does.
    spelled = [literal(part.encode("latin-1", "replace")) for part in name]
    in_utf8 = "" if str(name).isascii() else "AND @@character_set_client LIKE 'utf8%'"
    query = select(
        *("TABLE_SCHEMA", "TABLE_NAME"),
        rest=f"FROM information_schema.TABLES WHERE TABLE_SCHEMA={spelled[0]} AND TABLE_NAME={spelled[1]} "
        f"AND ENGINE='InnoDB' {in_utf8}",
        reads_tables=True,
    )
    try:
        if not (rows := await connections.ask_leader(query)):
            return None
        table = TableName(*((part or b"").decode() for part in rows[0]))
        return None if await _may_be_redefined(table, connections, since) else table
    except ProxyError, ServerError, ControlLost:
        return None


async def _may_be_redefined(table: TableName, connections: Connections, since: int) -> bool:
    """Return whether DDL after a GTID sequence may have named a table that the leader has just shown."""
    writer, backends = connections.writer, connections.backends
    assert writer is not None
    if max(writer.redefined_sequence, backends.views.progress.redefined) <= since:
        return False
    return await backends.node.is_overtaken(term=writer.term, tables=[table], after=since)
