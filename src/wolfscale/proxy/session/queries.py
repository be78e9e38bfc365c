"""This module rewrites and classifies a client's SQL, and then responds to it or sends it to a server."""

import functools
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from time import monotonic

from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.ddl.table_definitions import LOSSLESS
from wolfscale.mysql.ddl.table_engines import REMOTE_ENGINES, with_engine
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import tokenize
from wolfscale.mysql.results import Column, Ok, build_ok
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.requests import TextRequest
from wolfscale.proxy.backend.upload import LongRequest, Upload
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.connections import Phase
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.executor import Executor
from wolfscale.proxy.execution.prepared import PreparedStatements
from wolfscale.proxy.execution.table_checks import NotAlone
from wolfscale.proxy.execution.unparsed_reads import runnable
from wolfscale.proxy.failover.divided_queries import may_divide, should_divide
from wolfscale.proxy.rewrites.dynamic_sql import decode_value, error_of, has_settings, source_query
from wolfscale.proxy.rewrites.fixed_variables import mentions_fixed_variables, with_fixed_variables
from wolfscale.proxy.rewrites.new_ids import IdTemplate, id_template, mentions_ids, take_ids, with_ids
from wolfscale.proxy.rewrites.pattern_grants import mentions_grants, with_closed_schemas
from wolfscale.proxy.rewrites.process_tables import (
    for_classification,
    mentions_processes,
    shows_processes,
    with_process_table,
)
from wolfscale.proxy.rewrites.row_counts import mentions_counts
from wolfscale.proxy.rewrites.snapshot_position import with_own_position
from wolfscale.proxy.rewrites.socket_path import without_socket
from wolfscale.proxy.rewrites.stored_programs import loggable, may_be_unloggable
from wolfscale.proxy.rewrites.variable_scopes import may_lack_scope, with_scopes
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.classification import SOURCE_AMONG_OTHERS, classify_tokens, other_mode_refusal
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.long_statements import (
    classify,
    classify_beginning,
    feed_in_turns,
    shortened,
    text_pieces,
)
from wolfscale.proxy.rules.nested_statements import with_dynamic_sql
from wolfscale.proxy.rules.refusals import NESTED_GLOBAL, NESTED_KILL
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.session.admin.definer_grants import definer_step, run_with_step
from wolfscale.proxy.session.admin.delegation import delegate_globals
from wolfscale.proxy.session.admin.kill import Killing
from wolfscale.proxy.session.admin.privilege_limits import check_limits
from wolfscale.proxy.session.admin.process_lists import SHOWN, ProcessLists
from wolfscale.proxy.session.admin.proxy_responses import ProxyResponses
from wolfscale.proxy.session.admin.proxy_statements import (
    Choose,
    ChooseNode,
    ChooseSplits,
    Hint,
    ShowStatements,
    may_address_proxy,
    parse_proxy_statement,
)
from wolfscale.proxy.session.admin.statement_list import (
    STATEMENT_COLUMNS,
    statement_values,
    visible_statements,
)
from wolfscale.proxy.session.batches import Batches
from wolfscale.proxy.session.ids import with_session_id
from wolfscale.proxy.session.one_by_one import can_run_one_by_one, run_one_by_one, run_texts, texts_of
from wolfscale.proxy.session.own_results import own_result
from wolfscale.proxy.session.stream_status import asked_stream_status, stream_status
from wolfscale.proxy.session.unchanged_settings import skip_unchanged, unchanged_set
from wolfscale.proxy.sql.digest_text import DigestText
from wolfscale.proxy.sql.kill_statement import first_kill
from wolfscale.proxy.sql.node_choice import hinted_node
from wolfscale.proxy.sql.scanner import LongStatementScanner
from wolfscale.proxy.state.tracking import SettingsTracker
from wolfscale.proxy.statistics import Statistics

_QUERY = bytes((Command.QUERY,))


class QueryHandler:
    """A query handler runs the SQL that one session sends with COM_QUERY and COM_STMT_PREPARE."""

    def __init__(
        self,
        client: PacketStream,
        client_capabilities: int,
        *,
        session_id: int,
        executor: Executor,
        batches: Batches,
        context: SessionContext,
        prepared: PreparedStatements,
        proxy_responses: ProxyResponses,
        killing: Killing,
        process_lists: ProcessLists,
        classifier: Classifier,
        backends: Backends,
        statistics: Statistics,
    ) -> None:
        self._client = client
        self._capabilities = client_capabilities
        self._session_id = session_id
        self._executor = executor
        self._batches = batches
        self._context = context
        self._prepared = prepared
        self._proxy_responses = proxy_responses
        self._killing = killing
        self._process_lists = process_lists
        self._classifier = classifier
        self._backends = backends
        self._statistics = statistics
        self._stream_status = stream_status(client.stream)

    async def query(self, payload: bytes) -> None:
        """Run a COM_QUERY, and send the client its response.

        Raises: see `Executor.execute`.
        """
        await self._with_hinted_node(self._query, payload)

    async def _with_hinted_node(self, run: Callable[[bytes, bytes], Awaitable[None]], payload: bytes) -> None:
        sql, facts = payload[1:], self._context.facts
        facts.node_hint = hinted_node(sql, self._context.settings.mode)
        try:
            await run(payload, sql)
        finally:
            facts.node_hint = ""

    async def _query(self, payload: bytes, sql: bytes) -> None:
        self._context.meter.begin(self._describe(sql), self._context.journal.schema, monotonic())
        asked = asked_stream_status(sql) if self._stream_status else None
        if asked is not None and asked in self._stream_status:
            await self._send_strings(("Variable_name", "Value"), [(asked, self._stream_status[asked])])
        elif not self._context.facts.chosen_node and (full := self._shows_processes(sql)) is not None:
            await self.send_process_list(full=full)
        elif not may_address_proxy(sql):
            await self._run_query(payload, sql)
        elif not await self._responds_itself(sql):
            try:
                await self._run_query(payload, sql)
            finally:
                self._context.consistency.hint = None

    def _describe(self, sql: bytes, *, prepared: bool = False) -> DigestText:
        """Return the digest text of the client's own SQL; a rewrite may copy literals into column names."""
        settings = self._context.settings
        return self._classifier.digests(settings.mode, prepared=prepared).describe(
            sql, settings.character_set
        )

    async def _run_query(self, payload: bytes, sql: bytes) -> None:
        """Rewrite a statement, classify it, and run it on the right server.

        Args:
            payload: the whole command.
            sql: the command's SQL.
        """
        context, settings, received = self._context, self._context.settings, sql
        if self._process_lists.explains(sql) and not context.facts.chosen_node:
            explained = await self._process_lists.explain(sql)
            if explained is None:
                return
            sql = explained
        has_counts = False
        read, short = sql, await shortened(sql, settings.mode, settings.character_set)
        if mentions_counts(short):
            await context.diagnostics.gather(await self._classify(sql, short))
        if context.user_variable_reads.is_active:
            counted = await context.user_variable_reads.before(sql, short)
            has_counts = counted is not sql
            sql = counted
        asked = sql
        sql, lists_sessions = self._with_sessions(sql)
        if mentions_ids(short):
            with context.connections.waits.interruptible("Waiting for ids"):
                sql = await with_ids(sql, settings.mode, settings.character_set, self._backends)
        sql = await _with_variables(sql, short, settings)
        to_classify = for_classification(sql, settings.mode) if lists_sessions else sql
        statement = await self._classify(to_classify, short if to_classify is read else None)
        if may_divide(statement, asked, context) and await self._run_divided(statement, asked):
            return
        if has_counts and statement.kind is Kind.READ:
            # The query must run right after the statement that it asks about, and not wait for another
            # server.
            statement = replace(statement, kind=Kind.OTHER)
        options = context.connections.credentials.response.capabilities
        if statement.refusal is NESTED_KILL and options & Capability.MULTI_STATEMENTS:
            statement, sql = await self._kill_first(statement, sql)
        if statement.refusal is SOURCE_AMONG_OTHERS:
            if not options & Capability.MULTI_STATEMENTS:
                statement = replace(statement, refusal=None)  # the server reports a syntax error
            else:
                await run_one_by_one(self._client, asked, context, self._run_one)
                return
        if statement.refusal is not None:
            if statement.refusal.is_of_setting and await self._run_unchanged(statement, asked):
                return
            self._statistics.refused_statements += 1
            raise statement.refusal.error()
        await check_limits(context, statement, read, short)
        if statement.kill:
            await self._send_ok(affected_rows=await self._killing.run(sql))
            return
        if (
            statement.sets_globals
            and not context.facts.chosen_node
            and await delegate_globals(context, statement)
        ):
            await self._send_ok()
            return
        if statement.source is not None:
            statement, sql = await self._resolve(statement, sql)
        logged = sql
        if settings.loses_table_options or settings.engine:
            statement, logged = _as_logged(statement, sql, settings)
        logged = with_own_position(await _with_programs_and_grants(logged, short, settings))
        if lists_sessions:
            logged = await self._process_lists.fill(logged)
        # A long command that is sent unchanged is not copied.
        request = TextRequest(payload if logged is received else payload[:1] + logged)
        try:
            if step := await definer_step(context, statement, logged):
                await run_with_step(self._client, self._executor, statement, logged, step)
            else:
                await self._executor.execute(statement, request, sql)
        except NotAlone:
            may_split = options & Capability.MULTI_STATEMENTS and not settings.character_set
            if not may_split or not await can_run_one_by_one(asked, settings.mode):
                self._statistics.refused_statements += 1
                raise
            await run_one_by_one(self._client, asked, context, self._run_one)

    async def _run_unchanged(self, query: Statement, sql: bytes) -> bool:
        """Run a query whose refused assignments change nothing; return false if nothing has run."""
        context, settings = self._context, self._context.settings
        if (divided := await unchanged_set(context, sql)) is not None:
            if rest := await skip_unchanged(context, divided):
                await self._run_one(rest)
            else:
                await self._send_ok()
            return True
        may_split = context.connections.credentials.response.capabilities & Capability.MULTI_STATEMENTS
        if query.one_result or not may_split or settings.character_set:
            return False
        if not await can_run_one_by_one(sql, settings.mode):
            return False
        # No statement of a refused query may run. Each is checked again in its turn, with the values of then.
        texts = await texts_of(sql, settings.mode)
        refused = [text for text in texts if (await self._classify(text)).refusal is not None]
        if not refused:
            return False  # The refused SET shows only in the sql_mode that the query sets.
        for text in refused:
            if await unchanged_set(context, text) is None:
                return False
        await run_one_by_one(self._client, sql, context, self._run_one)
        return True

    async def _run_divided(self, query: Statement, sql: bytes) -> bool:
        """Run a query's statements one at a time if a replay needs that; return false if none has run."""
        context = self._context
        texts = await texts_of(sql, context.settings.mode)
        if not await should_divide(texts, self._classify, context):
            return False
        # A read sees the query's earlier writes at every consistency level.
        hint, context.consistency.hint = context.consistency.hint, Level.LEADER
        try:
            await run_texts(self._client, texts, context, self._run_one, self._batches)
        finally:
            context.consistency.hint = hint
            context.meter.note_divided(query)
        return True

    async def _run_one(self, sql: bytes) -> bool:
        """Run one statement of a multi-statement query; return false if the session ends with it."""
        await self._context.user_variable_reads.after_command()
        await self._run_query(_QUERY + sql, sql)
        return self._context.connections.phase is not Phase.RELEASED

    async def _kill_first(self, statement: Statement, sql: bytes) -> tuple[Statement, bytes]:
        """Execute the KILL that a multi-statement query begins with, and return the rest of the query.

        If the rest would be refused, nothing is executed and the query is returned unchanged.
        """
        settings = self._context.settings
        found = None if settings.character_set else await apart(sql, lambda: first_kill(sql, settings.mode))
        if found is None:
            return statement, sql
        kill, rest = found
        classified = await self._classify(rest)
        if classified.refusal is not None:
            return classified, sql
        await self._killing.run(kill)
        return classified, rest

    def _with_sessions(self, sql: bytes) -> tuple[bytes, bool]:
        """Replace CONNECTION_ID() with the session id, and PROCESSLIST with a placeholder for the cluster's.

        The path of MariaDB's socket is hidden, unless the session has chosen a node.

        Returns:
            The rewritten SQL, and whether it reads the process list.
        """
        context, mode = self._context, self._context.settings.mode
        if context.settings.character_set:
            return sql, False
        if not context.facts.chosen_node:
            sql = without_socket(sql, mode)
        lists = mentions_processes(sql) and not context.facts.chosen_node
        in_schema = lists and context.journal.schema.upper() == b"INFORMATION_SCHEMA"
        lists = lists and with_process_table(sql, mode, in_schema=in_schema) is not None
        sql = with_session_id(sql, mode, self._session_id, lists_sessions=lists)
        listing = with_process_table(sql, mode, in_schema=in_schema) if lists else None
        return (sql, False) if listing is None else (listing, True)

    def _shows_processes(self, sql: bytes) -> bool | None:
        """Return whether a SHOW PROCESSLIST has FULL, or None for any other statement."""
        return shows_processes(sql, self._context.settings.mode) if mentions_processes(sql) else None

    async def send_process_list(self, *, full: bool) -> None:
        """Send the client the result of SHOW PROCESSLIST.

        Raises:
            ProxyError: the node cannot list the sessions.
        """
        rows = await self._process_lists.shown(full=full)
        await self._send_rows(SHOWN, rows, warnings=bool(self._process_lists.missing))

    async def _responds_itself(self, sql: bytes) -> bool:
        """Respond to a statement that addresses the proxy; return false if a server must run it.

        A statement with a consistency hint sets that level, and is then left to a server.
        """
        context = self._context
        match parse_proxy_statement(sql, context.settings.mode):
            case None:
                return False
            case Hint(level):
                context.consistency.hint = level
                return False
            case Choose(level):
                context.consistency.choose(level)
                await self._send_ok()
            case ChooseSplits(on):
                context.facts.splits = on
                await self._send_ok()
            case ChooseNode(name):
                context.facts.node = context.connections.credentials.node if name is None else name
                await self._send_ok()
            case ShowStatements(order, limit):
                report = await visible_statements(context, order, limit)
                self._process_lists.missing = report.warning
                rows = [statement_values(row) for row in report.statements]
                await self._send_rows(STATEMENT_COLUMNS, rows, warnings=bool(report.warning))
            case query:
                await self._send_strings(*await self._proxy_responses.respond(query))
        return True

    async def _send_ok(self, *, affected_rows: int = 0) -> None:
        ok = Ok(affected_rows=affected_rows, status=self._context.settings.status)
        await self._client.write(build_ok(ok, self._capabilities))

    async def _send_strings(self, columns: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
        await self._send_rows(
            # An alias was decoded as latin-1, and goes back as the client's own bytes.
            [Column(name=name.encode("latin-1")) for name in columns],
            [[value.encode() for value in row] for row in rows],
            warnings=bool(self._process_lists.missing),
        )

    async def _send_rows(
        self, columns: Sequence[Column], rows: Sequence[Sequence[bytes | None]], *, warnings: int = 0
    ) -> None:
        settings = self._context.last.variables
        # The server reports `character_set_results` only if it was set by itself.
        character_set = settings.get(b"character_set_results", settings.get(b"character_set_client", b""))
        payloads = await own_result(
            columns,
            rows,
            self._capabilities,
            character_set=character_set.decode("latin-1"),
            status=self._context.settings.status,
            warnings=warnings,
        )
        for payload in payloads:
            self._client.queue(payload)
        await self._client.flush()

    async def _classify(self, sql: bytes, short: bytes | None = None, *, prepared: bool = False) -> Statement:
        """Classify a statement under the session's settings.

        Args:
            sql: the statement.
            short: the result of `shortened` for the statement, if it is already known.
            prepared: the statement is being prepared; see `Classifier.classify`.
        """
        settings = self._context.settings
        if short is None:
            short = await shortened(sql, settings.mode, settings.character_set)
        statement = await classify(
            self._classifier,
            sql,
            short,
            settings.mode,
            adds_engine=_adds_engine(settings),
            prepared=prepared,
            character_set=settings.character_set,
            parses=False,
        )
        return await runnable(self._context, statement)

    async def _resolve(self, statement: Statement, sql: bytes) -> tuple[Statement, bytes]:
        """Evaluate the expression of a PREPARE or EXECUTE IMMEDIATE, and classify the resulting SQL.

        The classified SQL replaces the expression as a literal, so that it cannot change before it runs.
        """
        assert statement.source is not None
        context = self._context
        mode, node_account = context.settings.mode, self._classifier.node_account
        start, end = statement.source
        if context.settings.character_set:
            raise ProxyError(
                Errno.NOT_SUPPORTED_YET,
                "42000",
                f"The proxy does not prepare statements from expressions in {context.settings.character_set}",
            )
        tokens = await apart(sql, lambda: tokenize(sql.decode("latin-1"), mode))
        try:
            query = await apart(sql, functools.partial(source_query, sql, tokens, statement.source))
            rows = await context.connections.ask_leader(query)
        except ServerError as error:
            raise error_of(error, tokens, statement.source) from error
        inner_sql = decode_value(rows)
        if inner_sql is None:
            return statement, sql  # The value is NULL, which the server handles itself.
        text = inner_sql.decode("latin-1")
        inner = await apart(
            inner_sql, lambda: classify_tokens(tokenize(text, mode), mode, node_account, parses=False)
        )
        if inner.refusal is None and has_settings(tokens, statement.source):
            # SET STATEMENT sql_mode = ... applies to the inner statement too.
            other = await apart(inner_sql, lambda: other_mode_refusal(text, mode, node_account))
            inner = replace(inner, refusal=other)
        if inner.refusal is None and inner.source is not None:
            raise ProxyError(
                Errno.NOT_SUPPORTED_YET,
                "42000",
                "The proxy does not run a prepared statement that prepares another from an expression",
            )
        refusal = NESTED_GLOBAL if inner.sets_globals else NESTED_KILL if inner.kill else inner.refusal
        if refusal is not None:
            self._statistics.refused_statements += 1
            raise refusal.error()
        await check_limits(context, inner, inner_sql, inner_sql)
        await definer_step(context, inner, inner_sql, is_prepared=True)
        if mentions_fixed_variables(inner_sql):
            inner_sql = await apart(
                inner_sql, functools.partial(with_fixed_variables, inner_sql, inner_sql, mode, "")
            )
        inner_sql = await _with_programs_and_grants(inner_sql, inner_sql, context.settings)
        literal = b" CONVERT(x'" + inner_sql.hex().encode() + b"' USING utf8mb4) "
        return with_dynamic_sql(replace(statement, source=None), inner), sql[:start] + literal + sql[end:]

    async def prepare(self, payload: bytes) -> None:
        """Run a COM_STMT_PREPARE, and send the client its response.

        Raises: see `Executor.execute`.
        """
        await self._with_hinted_node(self._prepare, payload)

    async def _prepare(self, _payload: bytes, sql: bytes) -> None:
        context = self._context
        addressed = parse_proxy_statement(sql, context.settings.mode) if may_address_proxy(sql) else None
        if addressed is not None and not isinstance(addressed, Hint):
            raise ProxyError(
                Errno.UNSUPPORTED_PS,
                "HY000",
                "Statements that the proxy itself handles, such as SHOW WOLFSCALE, cannot be prepared: send "
                "this one as text",
            )
        settings = context.settings
        read, short = sql, await shortened(sql, settings.mode, settings.character_set)
        sql, lists_sessions = self._with_sessions(sql)
        ids = None
        if mentions_ids(short):
            ids = await apart(sql, functools.partial(id_template, sql, settings.mode, settings.character_set))
        if ids is not None:
            sql = ids.example()
        sql = await _with_variables(sql, short, settings)
        to_classify = for_classification(sql, settings.mode) if lists_sessions else sql
        statement = await self._classify(to_classify, short if to_classify is read else None, prepared=True)
        if statement.refusal is not None:
            self._statistics.refused_statements += 1
        if statement.kill:
            raise NESTED_KILL.error()
        await check_limits(context, statement, read, short)
        await definer_step(context, statement, sql, is_prepared=True)
        # Rewrite it now, whatever sql_mode it is later executed in. No CREATE TABLE contains generated ids.
        statement, sql = _as_logged(statement, sql, settings)
        sql = await _with_programs_and_grants(sql, short, settings)
        if (digest := self._describe(read, prepared=True)) != statement.digest:
            statement = replace(statement, digest=digest)
        renewal = None
        if ids is not None:
            renewal = functools.partial(self._with_new_ids, ids)
        elif lists_sessions:
            renewal = functools.partial(self._process_lists.fill, sql)
        await self._prepared.prepare(statement, sql, renewal, addressed.level if addressed else None)

    async def _with_new_ids(self, ids: IdTemplate) -> bytes:
        with self._context.connections.waits.interruptible("Waiting for ids"):
            return ids.fill(await take_ids(self._backends, ids.count))

    async def long_query(self, upload: Upload) -> bool:
        """Stream a long COM_QUERY to a server; return false if classification or ids need the whole query.

        Raises: see `Executor.execute`.
        """
        context, settings = self._context, self._context.settings
        sql = upload.head[1:]
        context.meter.begin(self._describe(sql), context.journal.schema, monotonic())
        if settings.character_set or context.facts.system_schema or hinted_node(sql, settings.mode):
            return False
        scan = LongStatementScanner(settings.mode)
        for piece in text_pieces(sql):
            await feed_in_turns(scan, piece.decode("latin-1"))
        statement = None if scan.several else classify_beginning(scan.first_word)
        short = scan.forget().encode("latin-1")
        if statement is None or mentions_ids(short):
            return False
        if context.user_variable_reads.is_active:
            sql = (await context.user_variable_reads.before(sql, short)).rjust(len(sql))
        await self._executor.execute(statement, LongRequest(TextRequest(upload.head[:1] + sql), upload, scan))
        return True


async def _with_variables(sql: bytes, short: bytes, settings: SettingsTracker) -> bytes:
    """Rewrite the assignments to system variables that MariaDB must get in other words."""
    if mentions_fixed_variables(short):
        sql = await apart(
            sql, lambda: with_fixed_variables(sql, short, settings.mode, settings.character_set)
        )
    if may_lack_scope(short):
        sql = await apart(sql, lambda: with_scopes(sql, settings.mode, settings.character_set))
    return sql


async def _with_programs_and_grants(sql: bytes, short: bytes, settings: SettingsTracker) -> bytes:
    """Rewrite the stored programs, GRANT and REVOKE statements that MariaDB must get in other words."""
    if may_be_unloggable(short) and not settings.character_set:
        sql = await apart(sql, lambda: loggable(sql, settings.mode))
    if mentions_grants(short):
        sql = await apart(sql, lambda: with_closed_schemas(sql, settings.mode, settings.character_set))
    return sql


def _adds_engine(settings: SettingsTracker) -> bool:
    """Return whether CREATE TABLE needs an ENGINE clause, because the session has its own default engine."""
    # Without the clause, the table checks refuse an engine whose rows lie elsewhere.
    return settings.engine.upper() not in {"", *REMOTE_ENGINES} and not settings.character_set


def _as_logged(statement: Statement, sql: bytes, settings: SettingsTracker) -> tuple[Statement, bytes]:
    """Rewrite a CREATE TABLE so that MariaDB writes the table's full definition to its binary log."""
    tables = statement.tables
    if tables is None or not tables.alone:
        return statement, sql
    if tables.engine_at is not None and _adds_engine(settings):
        sql = with_engine(sql, tables.engine_at, settings.engine)
        statement = replace(statement, tables=replace(tables, default_engine=False))
    return statement, LOSSLESS + sql if tables.from_query else sql
