"""This module runs the recorded steps of a transaction on a new leader, and compares their responses.

Equal responses do not prove equal writes, so `replayed_ids` and `replayed_variables` check the rest. A step
runs once on a connection, because no rollback undoes what its triggers do to the session. If a check has to
take something back, all steps run again on a new connection.
"""

from collections.abc import Sequence
from dataclasses import replace
from time import monotonic

from wolfscale.common.reports.deadly_statements import DEADLY, MAX_LOST_SERVERS
from wolfscale.mysql.constants import Command, Status
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.lexer import Token, decode_sql, tokenize
from wolfscale.proxy.backend.character_sets import switch_to
from wolfscale.proxy.backend.connection import ROLLBACK, BackendConnection
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.leader_opening import SET_INSERT_IDS
from wolfscale.proxy.execution.prepared_requests import ExecuteRequest, prepared_id
from wolfscale.proxy.execution.restored_settings import restore_settings
from wolfscale.proxy.failover.replay_inquiry import Inquiry, ReplayFailed
from wolfscale.proxy.failover.replayed_ids import ReplayedIds, WrongGuess
from wolfscale.proxy.failover.replayed_variables import ReplayedVariables, names_variables
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.statement import Effect, Kind, Trait
from wolfscale.proxy.sql.state_use import INSERT_ID, SEQUENCES
from wolfscale.proxy.state.dialect import dialect
from wolfscale.proxy.state.prepared_statement import Prepared
from wolfscale.proxy.state.response_checksum import ResponseChecksum, Summary
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.state.transaction.record import Record, Step
from wolfscale.proxy.state.transaction.response import MAY_ROLL_BACK
from wolfscale.proxy.state.user_variables import UserVariables

MAX_RUNS = 5
"""The steps of a transaction run this often at most on one leader."""

_QUERY = bytes((Command.QUERY,))
_HANDLE = -1
"""The replay prepares statements under this key, which no statement of the client has."""


class ReplayedSteps:
    """This class makes one attempt to restore a transaction on a new leader.

    Its methods raise `ReplayFailed`, the errors of `BackendConnection.run`, and those of a KILL.
    """

    def __init__(self, context: SessionContext, transaction: Record, writer: BackendConnection) -> None:
        self._context = context
        self._transaction = transaction
        self._writer = writer
        self._journal = self._first_settings()
        self._prepared_for: Step | None = None
        self._lost = transaction.writer
        self._inquiry = Inquiry(writer)
        self._ids = ReplayedIds()
        self._insert_id: int | None = None
        """This was LAST_INSERT_ID() before the first step, if that is known."""

    def _first_settings(self) -> SettingsJournal:
        variables = UserVariables.of(self._transaction.variables.values)
        return replace((self._transaction.settings or self._context.journal).copy(), user_variables=variables)

    async def restore_settings(self) -> None:
        """Give the connection the settings with which the transaction began."""
        if self._writer.applied_settings > self._journal.last_number:
            raise ReplayFailed("the connection has later settings")
        await restore_settings(self._writer, self._journal, self._context.facts)

    async def has_written_nothing(self) -> bool:
        """Return whether the transaction has certainly only read, without running its queries.

        The SQL does not show that a view calls a function which writes. A read-only transaction refuses to
        prepare such a query.
        """
        transaction = self._transaction
        if not transaction.only_reads or any(step.statement.schema for step in transaction.steps):
            return False
        await self._writer.run((_QUERY + b"START TRANSACTION READ ONLY",))
        try:
            for step in transaction.steps:
                if step.statement.kind is Kind.READ:
                    await prepared_id(self._writer, await self._to_prepare(step))
        except ServerError:
            only_read = False
        else:
            only_read = True
        await self._close_prepared()
        await self._writer.run((ROLLBACK,))
        return only_read

    async def run(self) -> None:
        """Run all steps, and leave the transaction open on the record's `writer`, which may be a new one."""
        start = self._transaction.variables
        # A view may have set it before the transaction, which only the definitions have shown since.
        before = None if INSERT_ID in self._context.journal.hidden.lost else self._transaction.last_insert_id
        self._insert_id = await self._context.connections.programs.insert_id(before)
        checks_variables, variables = not start.are_all, None
        for run in range(MAX_RUNS):
            if run:
                await self._start_over()
            if checks_variables:
                variables = ReplayedVariables(self._inquiry, start)
            try:
                await self._run_steps(variables if checks_variables else None)
            except WrongGuess:
                continue
            is_confirmed = await self._ids.confirm(self._inquiry, self._context.connections.waits)
            if self._inquiry.has_cleared_warnings:
                checks_variables = False  # the client may ask for the warnings, so the next run keeps them
            elif is_confirmed:
                await self._hand_over(variables)
                return
        raise ReplayFailed("its ids cannot be generated again")

    async def _start_over(self) -> None:
        """Roll the steps back, and continue on a new connection to the same leader."""
        connections, term = self._context.connections, self._writer.term
        await self._writer.run((ROLLBACK,))
        if await self._writer.value("@@last_gtid") not in (None, b""):
            raise ReplayFailed("a statement has an effect outside the transaction")
        await connections.drop_writer()
        writer = await connections.leader()
        if writer.term != term:
            raise ConnectionLost("the leader has changed again")
        self._writer = writer
        self._transaction.on_moved(writer, self._transaction.committed_before)
        self._journal, self._inquiry = self._first_settings(), Inquiry(writer)
        await self.restore_settings()

    async def _run_steps(self, variables: ReplayedVariables | None) -> None:
        writer, transaction = self._writer, self._transaction
        if self._context.facts.transaction.characteristics:
            await writer.track_characteristics()
        await writer.run((SET_INSERT_IDS % (self._insert_id or 0, 0), *transaction.opening))
        self._ids.begin_run()
        groups: list[list[Step]] = []
        for step in transaction.steps:
            if not groups or step.statement.kind is not Kind.DIAGNOSTICS:
                groups.append([])
            groups[-1].append(step)
        for step, *diagnostics in groups:
            await self._run_checked(step, diagnostics, variables)
        self._check_open()
        if variables is not None:
            await variables.check()

    async def _run_checked(
        self, step: Step, diagnostics: list[Step], variables: ReplayedVariables | None
    ) -> None:
        """Run a step and those that read its diagnostics, with no query of the proxy between them."""
        statement, writer, ids = step.statement, self._writer, self._ids
        self._check_open()
        await self._check_inputs(step)
        expected = step.expected(writer.capabilities)
        tokens = self._tokens(step) if expected.insert_id or names_variables(statement) else None
        targets = await variables.before(statement, tokens) if variables else None
        is_given = await ids.give(self._inquiry, statement, expected)
        if (await self._run_step(step)).checksum != expected.checksum:
            error = writer.tracker.error
            may_be_the_id = is_given and (error is None or error.errno not in MAY_ROLL_BACK)
            raise ids.withhold(statement) if may_be_the_id else ReplayFailed("a response differs")
        if writer.tracker.error is None:
            ids.on_succeeded(statement)
        # A SELECT ... INTO that finds no row warns, and assigns nothing.
        has_assigned = writer.tracker.error is None and not writer.tracker.warnings
        for later in diagnostics:
            if (await self._run_step(later)).checksum != later.expected(writer.capabilities).checksum:
                raise ReplayFailed("a response differs")
        if is_given:
            await ids.check_given(self._inquiry, statement, expected.insert_id, tokens)
        if variables and targets and has_assigned:
            await variables.on_overwritten(statement, targets)

    async def _hand_over(self, checked: ReplayedVariables | None) -> None:
        """Make the connection the session's own, with the user variables that the steps were not given."""
        context, writer = self._context, self._writer
        variables = context.journal.user_variables
        if checked is not None and len(rest := variables.known(without=checked.certain)):
            await self._inquiry.run(*rest.assignments())
            if in_utf8 := rest.assignments_in_utf8():
                there, back = await switch_to(writer, b"utf8mb4")
                await self._inquiry.run(*(each[1:] for each in there), *in_utf8, *(each[1:] for each in back))
        hidden = context.journal.hidden
        ids = hidden.insert_id, hidden.next_insert_id
        if INSERT_ID not in hidden.lost and ids != (self._insert_id or 0, 0):
            await self._inquiry.run((SET_INSERT_IDS % ids)[1:])
        await self._close_prepared()
        if self._inquiry.counts is not None:
            context.diagnostics.note_counts(*self._inquiry.counts)
        context.journal.note_applied(writer)
        writer.profiles = context.facts.profiles
        context.exchange.connection = writer
        hidden.on_replayed()
        for step in self._transaction.steps:
            variables.on_sent(step.statement)
            # A value that the client has not seen may have come out differently.
            if step.statement.effects & Effect.USER_VARIABLES:
                variables.assign(step.statement.user_variables)

    def _check_open(self) -> None:
        if self._writer.tracker.status & Status.AUTOCOMMIT and not self._writer.in_transaction:
            raise ReplayFailed("its beginning is not known")

    async def _check_inputs(self, step: Step) -> None:
        """Refuse a step that may store what only the old leader had, since no response shows it."""
        statement = step.statement
        if Trait.USES_FILE in statement.traits:
            raise ReplayFailed("a statement has used a file")
        lost = self._context.journal.hidden.lost & {SEQUENCES}
        if self._insert_id is None and not self._ids.has_generated:
            lost |= {INSERT_ID}
        if lost and (statement.may_write or statement.effects):
            context, schema = self._context, (step.prepared or self._journal).schema
            use = await context.connections.programs.use_of(
                statement, step.sql, schema, self._writer, context.settings
            )
            if {piece.kind for piece in use.needs} & {piece.kind for piece in lost}:
                raise ReplayFailed("a statement has used an id from before the transaction")

    def _tokens(self, step: Step) -> Sequence[Token] | None:
        """Return the tokens of the step that runs next, or None if its SQL is long or ambiguous."""
        if len(step.sql) > MAX_WHOLE_BYTES:
            return None
        mode, character_set, _, _ = dialect(
            self._writer.variables.get(b"sql_mode", b""),
            self._writer.variables.get(b"character_set_client", b""),
            auto_is_null=False,
            escapes=not self._writer.tracker.status & Status.NO_BACKSLASH_ESCAPES,
            server_version=self._context.settings.mode.server_version,
        )
        text = tokenize(decode_sql(step.sql, character_set), mode)
        return text.tokens if text.complete and not text.executable_comment else None

    async def _run_step(self, step: Step) -> Summary:
        try:
            return await self._send_step(step)
        except ConnectionLost as error:
            lost_servers, timeout = self._context.exchange.lost_servers, self._context.limits.outcome_seconds
            step.lost_servers += await lost_servers.has_lost_server(self._writer, timeout=timeout)
            if step.lost_servers < MAX_LOST_SERVERS:
                raise
            digest = step.statement.digest
            character_set = self._writer.variables.get(b"character_set_client", b"")
            await lost_servers.report(digest and digest.shown(character_set))
            raise ReplayFailed(DEADLY) from error

    async def _send_step(self, step: Step) -> Summary:
        writer, tracker, payload = self._writer, self._writer.tracker, step.payload
        if step.prepared is not None:
            payload = await ExecuteRequest(await self._to_prepare(step), payload).payload_for(writer)
        self._context.connections.check_alive()
        self._context.connections.waits.check()
        writer.used = monotonic()
        tracker.begin(payload[0])
        await writer.packets.command(payload)
        checksum = ResponseChecksum(writer.capabilities)
        while not (tracker.done or tracker.awaiting_client):
            data = await writer.packets.receive_raw()
            checksum.feed(data[: tracker.feed(data)])
        writer.note_changes(step.statement.statement_scoped)
        if tracker.awaiting_client or tracker.gtid or writer.forbidden_changes:
            raise ReplayFailed("a statement has an effect outside the transaction")
        if tracker.schema is not None:
            self._journal.add_schema(tracker.schema)
        diagnostics = self._context.diagnostics
        if self._inquiry.counts is not None and diagnostics.found_rows is writer:
            diagnostics.found_rows, diagnostics.only = (
                self._lost,
                None,
            )  # the proxy's queries have overwritten it
        self._inquiry.counts = None
        diagnostics.note(writer, step.statement)
        return step.summarize(checksum)

    async def _to_prepare(self, step: Step) -> Prepared:
        """Return a step's statement as it was then, and close the previous one unless it is the same."""
        last, self._prepared_for = self._prepared_for, step
        if last is not None and (last.prepared is not step.prepared or last.sql != step.sql):
            await self._close_prepared()
        if step.prepared is None:
            return Prepared(step.sql, step.statement, _HANDLE, self._journal)
        return replace(step.prepared, sql=step.sql, types=step.types, handle=_HANDLE, journal=self._journal)

    async def _close_prepared(self) -> None:
        self._writer.types_sent.pop(_HANDLE, None)
        own = self._writer.statement_ids.pop(_HANDLE, None)
        if own is not None:
            await self._writer.packets.command(bytes((Command.STMT_CLOSE,)) + own.to_bytes(4, "little"))
