"""Before an ALTER TABLE that each server would evaluate differently, the leader logs its own result as rows.

The steps run in the client's session, with its privileges, under LOCK TABLES:

1. ALTER TABLE adds invisible helper columns.
2. UPDATE fills them: with the defaults of the new columns, and in a table without a key with row numbers.
3. A table without a key is sorted by these numbers, which gives every server the leader's order.
4. The client's statement runs, and takes its new columns from the helper columns (`ddl.alterations`).

Each step has the same result on every server, and only the last changes what applications see. After an error
the helper columns are dropped. If the connection is lost the leader's node drops them. The steps work on the
table itself, since a renamed copy would lose its triggers and the foreign keys to it.

If the steps cannot run, a MyISAM, Aria or MEMORY table is still numbered in the order of a unique key.
"""

import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from dataclasses import dataclass

from wolfscale.mysql.constants import Command
from wolfscale.mysql.ddl.alterations import (
    HELPER_COMMENT,
    HELPER_PREFIX,
    IS_HELPER,
    ROW_NUMBER,
    Alteration,
    Helper,
    NotExact,
    with_helpers,
)
from wolfscale.mysql.ddl.table_changes import HEAP_ENGINES
from wolfscale.mysql.ddl.table_definitions import qualified
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.results import ERROR_HEADER, Rows
from wolfscale.proxy.backend.connection import MAX_ROWS, BackendConnection
from wolfscale.proxy.backend.requests import Request, TextRequest
from wolfscale.proxy.consequences import Decline
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.ddl_marker import LeaderReplaced
from wolfscale.proxy.execution.keepalive import Keepalive
from wolfscale.proxy.execution.outcomes import Outcomes
from wolfscale.proxy.execution.table_checks import TableChecks, not_exact
from wolfscale.proxy.rules.statement import Statement, other_statement
from wolfscale.proxy.statistics import Statistics

MAX_COMPARISONS = 2_000_000
"""A replica compares equal rows with each other; a table may need this many comparisons, a few seconds."""
FEW_ROWS = 100
"""Groups of up to this many equal rows do not count, since their time grows only as the table does."""

_QUERY = bytes((Command.QUERY,))
_STEP = other_statement("a step of an ALTER TABLE", needs_marker=True, may_write=True)
_HIDDEN = f"INVISIBLE COMMENT '{HELPER_COMMENT}'"
_NUMBER = Helper(name=ROW_NUMBER, data_type="BIGINT", value="ROWNUM()")
_HASH = f"{HELPER_PREFIX}hash"
_UNVERSIONED = "TABLE_TYPE='BASE TABLE'"
_ALL_ROWS = f"LIMIT {2**63}"
"""With a LIMIT, an UPDATE of all rows is allowed under sql_safe_updates."""
_DENIED = (Errno.DBACCESS_DENIED_ERROR, Errno.TABLEACCESS_DENIED_ERROR, Errno.COLUMNACCESS_DENIED_ERROR)
_INTERRUPTED = (
    Errno.QUERY_INTERRUPTED,
    Errno.STATEMENT_TIMEOUT,
    Errno.LOCK_WAIT_TIMEOUT,
    Errno.LOCK_DEADLOCK,
)
_PRIVILEGES = "the account lacks one of the privileges ALTER, LOCK TABLES, SELECT, TRIGGER and UPDATE"


class Unfinished(ProxyError):
    """The leader was lost before the last step of an ALTER TABLE (1213, 40001)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "The cluster's leader was lost in the middle of this ALTER TABLE, which was not executed: run it "
            "again",
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class _Column:
    name: str
    is_timestamp: bool
    is_generated: bool
    is_virtual: bool
    has_on_update: bool
    is_helper: bool

    @property
    def sql(self) -> str:
        return qualified(None, self.name)


class _LastStep(TextRequest):
    """This request sends the rewritten statement, and records whether it has succeeded."""

    whole = True
    succeeded = False

    def on_response(self, connection: BackendConnection, data: bytes | bytearray) -> bytes | bytearray:
        self.succeeded = data[4] != ERROR_HEADER
        return data


class LeaderRows:
    """This class runs the steps around one ALTER TABLE on a session's leader connection."""

    def __init__(
        self,
        writer: BackendConnection,
        alteration: Alteration,
        *,
        checks: TableChecks,
        connections: Connections,
        outcomes: Outcomes,
        keepalive: Keepalive,
        statistics: Statistics,
        ddl_marker: Callable[[bytes], AbstractAsyncContextManager[None]],
    ) -> None:
        self._writer = writer
        self._alteration = alteration
        self._checks = checks
        self._connections = connections
        self._outcomes = outcomes
        self._keepalive = keepalive
        self._statistics = statistics
        self._ddl_marker = ddl_marker
        self._table = qualified(alteration.schema, alteration.name)
        self._queries = checks.queries(writer)
        self._schema, self._name = map(self._queries.literal, (alteration.schema, alteration.name))
        self._this = f"TABLE_SCHEMA={self._schema} AND TABLE_NAME={self._name}"
        self._has_helpers = False

    @asynccontextmanager
    async def around(
        self, statement: Statement, request: Request, payload: bytes
    ) -> AsyncIterator[tuple[Request, bytes]]:
        """Prepare the table, and keep it locked while the enclosed block sends the request that it is given.

        Raises:
            RefusedStatement: the result would not be exact.
            ServerError: a step has failed.
            Unfinished: the leader was lost.
            ConnectionLost: the connection broke while it may have committed the session's transaction.
            LeaderReplaced: the next leader may run the statement.
        """
        fills = statement.tables is not None and statement.tables.filled
        try:
            sql = await self._steps(fills=fills)
            last_step = None
            if sql is not None:
                # The response to an ALTER TABLE is the same in the text and the binary protocol.
                payload = _QUERY + sql
                request = last_step = _LastStep(payload)
            try:
                yield request, payload
            except ConnectionLost, RemoteProtocolError:
                self._writer.closed = True
                raise
            # After a success no query may follow, since it would clear the statement's warnings.
            self._has_helpers &= last_step is not None and not last_step.succeeded
        except NotExact as error:
            self._statistics.refused_statements += 1
            raise not_exact(str(error), fills=fills) from error
        finally:
            await self._finish()
            self._connections.waits.outlasts_client = False

    async def _steps(self, *, fills: bool) -> bytes | None:
        """Lock and prepare the table, and return the statement's new SQL if it has to be rewritten."""
        try:
            if not await self._lock(fills=fills):
                return None
        except NotExact as failure:
            return await self._in_key_order(failure, fills=fills)
        # MariaDB, too, finishes an ALTER TABLE that has its lock.
        self._connections.waits.outlasts_client = True
        try:
            try:
                sql = await self._prepare(fills=fills)
            except (NotExact, ServerError) as failure:
                # The helper columns may also exceed a limit of the table that the client's statement keeps.
                return await self._in_key_order(failure, fills=fills)
        except ConnectionLost as error:
            self._connections.check_alive()
            raise Unfinished from error
        return None if sql is None else sql.encode("latin-1")

    async def _in_key_order(self, failure: NotExact | ServerError, *, fills: bool) -> bytes:
        """Return SQL that needs no steps, or raise their failure if there is none."""
        if fills or (isinstance(failure, ServerError) and failure.errno in _INTERRUPTED):
            raise failure
        if (sql := await self._checks.in_key_order(self._writer, self._alteration)) is None:
            raise failure
        if self._has_helpers:
            await self._drop_helpers()
        return sql

    async def _lock(self, *, fills: bool) -> bool:
        """Lock the table, or return False if the statement may run as it is without a lock."""
        writer = self._writer
        if fills:
            # MariaDB reports a syntax error in the client's own words, and only valid SQL is taken apart.
            await writer.run((bytes((Command.STMT_PREPARE,)) + self._alteration.text.encode("latin-1"),))
            number = writer.tracker.statement_id.to_bytes(4, "little")
            await writer.packets.command(bytes((Command.STMT_CLOSE,)) + number)
        try:
            # Like ALTER TABLE, this commits the open transaction.
            await self._run(f"LOCK TABLES {self._table} WRITE {self._alteration.wait}")
        except ServerError as error:
            if error.errno != Errno.NO_SUCH_TABLE:
                raise
            return False
        except NotExact:
            if fills or await self._order_matters():
                raise
            return False
        return True

    async def _order_matters(self) -> bool:
        change = self._alteration
        return await self._queries.order_matters(change.schema, change.name, change.numbered)

    async def _prepare(self, *, fills: bool) -> str | None:
        """Run all steps but the last, and return the statement's new SQL if it has to be rewritten."""
        columns = await self._drop_helpers()
        # A table with system versioning has more rows than a query shows.
        if await self._is(_UNVERSIONED) and not await self._ask(f"SELECT 1 FROM {self._table} LIMIT 1"):
            return None
        sql, helpers = with_helpers(self._alteration, [c.name for c in columns]) if fills else (None, [])
        if not helpers and not (self._alteration.ordered and await self._order_matters()):
            return None
        keyless = await self._queries.is_keyless(self._alteration.schema, self._alteration.name)
        await self._check_table()
        if keyless and any(column.is_virtual for column in columns):
            raise NotExact("replicas may not find the rows of a table that has a virtual column and no key")
        await self._fill([*helpers, _NUMBER] if keyless else helpers, columns)
        return sql

    async def _fill(self, helpers: Sequence[Helper], columns: Sequence[_Column]) -> None:
        keyless = _NUMBER in helpers
        added = [f"ADD {helper.name} {helper.data_type} NULL DEFAULT NULL {_HIDDEN}" for helper in helpers]
        if keyless:
            # Replicas find the rows by this index. Among equally selective indexes they take the first, and
            # unique ones come first. In a partitioned table those need the partitioning columns.
            kind = "INDEX" if await self._is("CREATE_OPTIONS LIKE '%partitioned%'") else "UNIQUE"
            added.append(f"ADD {_HASH} INT UNSIGNED DEFAULT ({_row_hash(columns)}) {_HIDDEN}")
            added.append(f"ADD {kind} {_HASH} ({_HASH},{_NUMBER.name})")
        self._has_helpers = True
        await self._alter(added)
        if keyless:
            await self._check_equal_rows()
        values = [f"{helper.name}=({helper.value})" for helper in helpers]
        values += [f"{column.sql}={column.sql}" for column in columns if column.has_on_update]
        await self._run(f"UPDATE {self._table} SET {','.join(values)} {_ALL_ROWS}")
        if keyless:
            await self._alter([f"DROP {_HASH}", f"DROP {_NUMBER.name}", f"ORDER BY {_NUMBER.name}"])

    async def _check_table(self) -> None:
        """Check that an UPDATE of the helper columns changes nothing else."""
        if not await self._is(f"ENGINE IN ('InnoDB',{HEAP_ENGINES}) AND {_UNVERSIONED}"):
            raise NotExact("the table has system versioning, or is not in InnoDB, MyISAM, Aria or MEMORY")
        # An account without the TRIGGER privilege may not see the triggers. This statement tests for the
        # privilege, and creates nothing, since no trigger can follow itself.
        name = f"{HELPER_PREFIX}trigger"
        try:
            await self._run(
                f"CREATE TRIGGER {qualified(self._alteration.schema, name)} BEFORE UPDATE ON {self._table} "
                f"FOR EACH ROW FOLLOWS {name} DO 0"
            )
        except ServerError as error:
            if error.errno != Errno.REFERENCED_TRG_DOES_NOT_EXIST:
                raise
        if await self._ask(
            f"SELECT 1 FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA={self._schema} AND "
            f"EVENT_OBJECT_TABLE={self._name} AND EVENT_MANIPULATION LIKE '%UPDATE%' LIMIT 1"
        ):
            raise NotExact("an UPDATE trigger of the table would fire; drop it for this statement")

    async def _check_equal_rows(self) -> None:
        groups = f"SELECT COUNT(*) AS n FROM {self._table} GROUP BY {_HASH} HAVING n>{FEW_ROWS}"
        if await self._ask(f"SELECT 1 FROM ({groups}) AS g HAVING SUM(POW(n,2))/2>{MAX_COMPARISONS} LIMIT 1"):
            raise NotExact(
                "thousands of rows are identical, and replicas would have to compare each with all the others"
            )

    async def _drop_helpers(self) -> list[_Column]:
        """Drop the table's helper columns, and return its other columns."""
        asked = (
            f"CONVERT(COLUMN_NAME USING `{self._queries.character_set}`)",
            "DATA_TYPE='timestamp'",
            "IS_GENERATED='ALWAYS' OR EXTRA LIKE '%auto_increment%'",  # no DEFAULT may read the latter
            "EXTRA LIKE '%VIRTUAL%'",
            "EXTRA LIKE '%on update%'",
            IS_HELPER,
        )
        rows = await self._ask(
            f"SELECT {','.join(f'CAST({value} AS BINARY)' for value in asked)} "
            f"FROM information_schema.COLUMNS WHERE {self._this} LIMIT {MAX_ROWS}"
        )
        columns = [
            _Column(
                name=(name or b"").decode("latin-1"),
                is_timestamp=timestamp == b"1",
                is_generated=generated == b"1",
                is_virtual=virtual == b"1",
                has_on_update=on_update == b"1",
                is_helper=helper == b"1",
            )
            for name, timestamp, generated, virtual, on_update, helper in rows
        ]
        if dropped := [f"DROP {column.sql}" for column in columns if column.is_helper]:
            await self._alter(dropped)
        return [column for column in columns if not column.is_helper]

    async def _finish(self) -> None:
        """Remove what the steps have left. The client may have its response, so no error is raised."""
        writer, unlocked = self._writer, False
        expected = (ServerError, ProxyError, ConnectionLost, LeaderReplaced, NotExact)
        was_interrupted = self._connections.waits.is_interrupted
        try:
            if self._has_helpers and not writer.closed:
                # The KILL QUERY that has ended a step is not meant for this one.
                self._connections.waits.begin_command()
                with contextlib.suppress(*expected):
                    await self._drop_helpers()
                    self._has_helpers = False
            # The leader's node drops what is left once this connection has ended.
            if not writer.closed and not self._has_helpers:
                self._connections.waits.begin_command()
                with contextlib.suppress(*expected):
                    await self._run("UNLOCK TABLES")
                    unlocked = True
        finally:
            if was_interrupted:
                self._connections.waits.interrupt()  # The client's statement must not begin again.
            if not unlocked:
                await writer.abort()

    async def _alter(self, clauses: Sequence[str]) -> None:
        await self._run(f"ALTER TABLE {self._table} {','.join(clauses)}", is_ddl=True)

    async def _run(self, sql: str, *, is_ddl: bool = False) -> None:
        """Run a step, and apply its response to the session like that of a client's statement."""
        writer, failure = self._writer, None
        # The mark names the table to the node, also if the client's statement is prepared or long.
        marked = _QUERY + f"ALTER TABLE {self._table}".encode("latin-1")
        async with self._ddl_marker(marked) if is_ddl else nullcontext():
            self._connections.waits.check()
            try:
                await self._keepalive.while_away(writer.run((_QUERY + sql.encode("latin-1"),)), writer)
            except ServerError as error:
                failure = error
            due = await self._outcomes.apply_step(writer, _STEP)
        if failure is None:
            return
        if due.decline is Decline.DEMOTED or failure.errno == Errno.CONNECTION_KILLED:
            await writer.abort()
            raise ConnectionLost(str(failure)) from failure
        if failure.errno in _DENIED:
            raise NotExact(_PRIVILEGES) from failure
        raise failure

    async def _is(self, condition: str) -> bool:
        query = f"SELECT 1 FROM information_schema.TABLES WHERE {self._this} AND {condition} LIMIT 1"
        return bool(await self._ask(query))

    async def _ask(self, sql: str) -> Rows:
        return await self._keepalive.while_away(self._checks.ask(self._writer, sql), self._writer)


def _row_hash(columns: Sequence[_Column]) -> str:
    """Return an expression for a hash of a row that does not depend on the server's time zone."""
    plain = [column for column in columns if not column.is_generated]
    values = (f"UNIX_TIMESTAMP({column.sql})" if column.is_timestamp else column.sql for column in plain)
    checksums = ",".join(f"IFNULL(CRC32({value}),1)" for value in values)
    return f"CRC32(CONCAT_WS(',',{checksums or 0}))"
