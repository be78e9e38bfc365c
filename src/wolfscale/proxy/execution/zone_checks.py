"""The proxy refuses a write whose generated columns replicas would compute in another time zone.

Row events carry no zone (MARIADB.md, 40.3). The proxy finds what the SQL writes, and the leader's node
follows that to the tables. Nothing is read or asked for a write in the global zone, unless a stored program
sets a zone. DDL is refused if it would complete a pair of such a program and such a column.
DDL itself is logged with its zone.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from msgspec.structs import replace

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.constants import Command
from wolfscale.mysql.ddl.alterations import Alteration
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import Token, decode_sql, encode_sql, tokenize
from wolfscale.mysql.writes import Occasion, Verb, Write, WriteFinder
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.zone_verdicts import may_make_pair
from wolfscale.proxy.errors import ControlLost, RefusedStatement
from wolfscale.proxy.execution.table_checks import NotAlone
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.statement import Effect, Kind, Statement, Trait
from wolfscale.proxy.sql.splitting import split_statements
from wolfscale.proxy.state.tracking import SettingsTracker

MAX_BYTES = 1 << 20
"""Only so much SQL is read, since its tokens take fifty times the memory."""
HEAD_BYTES = 1 << 10
MAX_NAMED = 1 << 10
_ZONE = b"time_zone"
_RUNS_SQL = (Command.QUERY, Command.STMT_EXECUTE, Command.STMT_BULK_EXECUTE)
_MAY_GENERATE = re.compile(rb"\bAS\s*\(", re.IGNORECASE)

Asking = Callable[[Callable[[], Awaitable[None]], int], Awaitable[None]]
"""This function runs a call to the leader of a term, and turns its failure into the statement's."""


class ZoneChecks:
    """This class checks the writes of one session before they are sent to the leader."""

    __slots__ = ("_backends", "_named", "_settings")

    def __init__(self, backends: Backends, settings: SettingsTracker) -> None:
        self._backends = backends
        self._settings = settings
        self._named: dict[str, tuple[str, str]] = {}

    def admits(self, statement: Statement, connection: BackendConnection, schema: bytes) -> bool:
        """Return whether a statement that the relay could send is known to need no check."""
        if not statement.may_write:
            return True
        if _ZONE in statement.statement_scoped:
            return False
        zone, view = connection.variables.get(_ZONE, b"").decode("latin-1"), self._backends.views.current
        if (zone == view.time_zone or not zone) and not view.has_zone_setters:
            return True
        try:
            verdicts = self._backends.node.zones
        except ControlLost:
            return False
        return zone in verdicts.global_zones(view) or (id(statement), zone, schema) in verdicts.harmless(
            self._redefined(connection)
        )

    async def before(
        self,
        writer: BackendConnection,
        statement: Statement,
        request: Request,
        sql: bytes,
        *,
        in_steps: Alteration | None,
        asking: Asking,
    ) -> None:
        """Check a statement that is about to be sent.

        Args:
            writer: the leader connection, with the session's settings applied.
            statement: the statement's classification.
            request: the statement's command.
            sql: the statement's SQL, which is empty for an upload.
            in_steps: the ALTER TABLE before which `leader_rows` will update all rows, if any.
            asking: the way to call the leader's node.

        Raises:
            RefusedStatement: replicas would get other rows or index entries.
            NotAlone: the statements of the query must be checked one by one.
        """
        prepared_in = self._settings.facts.prepared_in
        schema = self._settings.journal.schema if prepared_in is None else prepared_in
        # The literals of such SQL matter, which its classification leaves out.
        is_dynamic = not statement.relayable and (
            bool(statement.effects & Effect.NAMED_STATEMENTS)
            or (statement.is_opaque and any("time_zone" in text.lower() for _, text in self._named.values()))
            or (statement.may_write and statement.kind is Kind.OTHER and may_make_pair(sql[:MAX_BYTES]))
        )
        if request.command not in _RUNS_SQL or (not is_dynamic and self.admits(statement, writer, schema)):
            return
        is_short = 0 < len(sql) <= MAX_WHOLE_BYTES
        if not sql and request.command == Command.QUERY:
            sql = (await request.payload_for(writer))[1:]
        zone = writer.variables.get(_ZONE, b"").decode("latin-1")
        read = partial(self._read, writer, schema.decode(errors="replace"), zone)
        refusal = partial(self._refusal, writer, asking)
        if statement.kind is Kind.WRITE and not is_short:
            # The beginning of long DML names its tables, and the rest only narrows down what happens to them.
            writes, parts = read(sql[:HEAD_BYTES])
            is_named = len(parts) == 1 and _shows_tables(parts[0])
            if is_named and not await refusal(_widened(writes, statement)):
                return
        writes, parts = await apart(sql, lambda: read(sql[:MAX_BYTES]), abandons=False)
        if len(sql) >= MAX_BYTES - 1:
            writes = _widened(writes, statement)
        if in_steps is not None:
            names = (encode_sql(in_steps.schema or "") or schema, encode_sql(in_steps.name))
            writes.append(
                Write(Verb.UPDATE, TableName(*(self._text(writer, each) for each in names)), zone, ())
            )
        temporary = self._settings.journal.temporary_tables
        lasting = [each for each in writes if not temporary.has(*each.name)]
        is_reusable = (
            is_short
            and statement.digest is not None
            and (statement.relayable or statement.calls is not None)
            and not (is_dynamic or temporary.may_exist)
        )
        reason = await refusal(lasting, (statement, zone, schema) if is_reusable else None)
        can_split = (
            len(parts) > 1
            and request.command == Command.QUERY
            and len(sql) < MAX_BYTES
            and not (self._settings.character_set or Trait.USES_FILE in statement.traits)
        )
        if can_split and not reason and self._may_write_new_columns(statement, sql, lasting):
            reason = "outside the global time zone, DDL and the writes after it must come in separate queries"
        if reason:
            error = NotAlone if can_split else RefusedStatement
            raise error(Errno.NOT_SUPPORTED_YET, "42000", f"WolfScale does not allow this: {reason}")

    async def _refusal(
        self,
        writer: BackendConnection,
        asking: Asking,
        writes: Sequence[Write],
        reused: tuple[Statement, str, bytes] | None = None,
    ) -> str:
        """Return why some writes would diverge; if they would not, `admits` accepts `reused` from now on."""
        reason, views = "", self._backends.views

        async def ask() -> None:
            nonlocal reason
            verdicts, redefined = self._backends.node.zones, self._redefined(writer)
            harmless = verdicts.harmless(redefined)
            reason = await verdicts.refusal(writes, views.current, redefined)
            if reused is not None and not reason:
                # The entry keeps the statement alive, so that no other gets its id.
                harmless[id(reused[0]), *reused[1:]] = reused[0]

        await asking(ask, writer.term)
        return reason

    def _may_write_new_columns(self, statement: Statement, sql: bytes, writes: Sequence[Write]) -> bool:
        """Return whether a query may define a generated column or its index, and write it in another zone."""
        if not (Trait.ALTERS in statement.traits or (statement.needs_marker and _MAY_GENERATE.search(sql))):
            return False
        zones = self._backends.node.zones.global_zones(self._backends.views.current)
        runs = [each for each in writes if each.occasion is Occasion.RUN]
        return any(each.zone not in zones and each.verb is not Verb.FUNCTION for each in runs)

    def _read(
        self, writer: BackendConnection, schema: str, zone: str, sql: bytes
    ) -> tuple[list[Write], list[Sequence[Token]]]:
        """Return the writes of SQL and its statements, and remember what it prepares by name."""
        mode = self._settings.mode
        parts = split_statements(tokenize(self._text(writer, sql), mode).tokens)
        finder = WriteFinder(schema, zone, mode)
        finder.named = self._named
        writes = [each for part in parts for each in finder.writes_of_client(part)]
        while len(self._named) > MAX_NAMED or sum(len(text) for _, text in self._named.values()) > MAX_BYTES:
            del self._named[next(iter(self._named))]
        return writes, parts

    def _text(self, writer: BackendConnection, sql: bytes) -> str:
        if writer.variables.get(b"character_set_client", b"utf8").startswith((b"utf8", b"binary")):
            return sql.decode(errors="replace")
        return decode_sql(sql, self._settings.character_set)

    def _redefined(self, writer: BackendConnection) -> int:
        return max(writer.redefined_sequence, self._backends.views.progress.redefined)


def _shows_tables(head: Sequence[Token]) -> bool:
    """Return whether the beginning of DML is certain to show all tables that the statement writes."""
    words = [token.word for token in head[:-1]]
    if words[:1] == ["UPDATE"]:
        return "SET" in words[:6] and "," not in words[: words.index("SET")] and "JOIN" not in words
    return words[:1] != ["SET"] and ("WHERE" if words[:1] == ["DELETE"] else "(") in words


def _widened(writes: Sequence[Write], statement: Statement) -> list[Write]:
    """Return all that DML may do, given the writes that its beginning shows."""
    found = [replace(each, columns=None) for each in writes]
    if Trait.ON_DUPLICATE_KEY in statement.traits:
        found += [replace(each, verb=Verb.UPDATE) for each in found if each.verb is Verb.INSERT]
    return found
