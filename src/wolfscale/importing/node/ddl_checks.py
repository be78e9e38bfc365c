"""An import's DDL passes the same checks and rewrites as DDL on the MySQL port."""

from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.client import Connection
from wolfscale.mysql.ddl.alterations import parse_alteration
from wolfscale.mysql.ddl.table_definitions import logged_tables
from wolfscale.mysql.lexer import decode_sql, encode_sql, tokenize, version_number
from wolfscale.proxy.errors import RefusedStatement
from wolfscale.proxy.rewrites.fixed_variables import with_fixed_variables
from wolfscale.proxy.rewrites.pattern_grants import with_closed_schemas
from wolfscale.proxy.rewrites.stored_programs import loggable
from wolfscale.proxy.rules.refusals import compound_refusal
from wolfscale.proxy.rules.table_queries import TableQueries
from wolfscale.proxy.sql.splitting import is_compound, split_statements
from wolfscale.proxy.state.dialect import dialect


async def checked_ddl(connection: Connection, ddl: str, node_account: str = "") -> str:
    """Check one DDL statement in the leader's session that will run it, and return the SQL to send.

    Raises:
        ImportFailed: the servers would get different results from the statement.
        ServerError, ConnectionLost: the server refused a query, or is gone.
    """

    async def ask(query: str) -> list[list[bytes | None]]:
        rows = (await connection.query(encode_sql(query))).rows
        return [[None if value is None else _bytes(value) for value in row] for row in rows]

    [(engine, sql_mode)] = (await connection.query("SELECT @@default_storage_engine, @@sql_mode")).rows
    version = version_number(connection.server_version)
    mode = dialect(_bytes(sql_mode or ""), b"", auto_is_null=False, escapes=True, server_version=version).mode
    queries = TableQueries(ask=ask, mode=mode, character_set="utf8mb4")
    try:
        sql = encode_sql(await _checked(queries, decode_sql(_bytes(ddl)), engine or "", node_account))
    except RefusedStatement as error:
        raise ImportFailed(str(error)) from error
    sql = loggable(with_fixed_variables(sql, sql, mode, ""), mode)
    return with_closed_schemas(sql, mode, "").decode(errors="surrogateescape")


async def _checked(queries: TableQueries, text: str, engine: str, node_account: str) -> str:
    tokens = next(iter(split_statements(tokenize(text, queries.mode).tokens)), ())
    # Only the leader's version shows which executable comments count.
    if (refusal := compound_refusal(tokens, node_account)) is not None:
        raise refusal.error()
    if (tables := logged_tables(tokens)) is None or is_compound(tokens):
        return text
    await queries.check(tables, engine)
    if (change := parse_alteration(text, tokens)) is None:
        return text
    if not change.ordered or not await queries.order_matters(change.schema, change.name, change.numbered):
        return await queries.without_helpers(change) or text
    if (ordered := await queries.in_key_order(change)) is None:
        raise ImportFailed(
            "the table has no primary key, so its rows may be in another order on each server, which "
            "would number them or choose among them differently: send the statement to the MySQL port"
        )
    return ordered


def _bytes(text: str) -> bytes:
    return text.encode(errors="surrogateescape")
