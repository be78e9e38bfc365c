"""A meter times a session's statements, in the relay and in the task alike, for the statistics by digest.

A statement costs one lookup in the worker's table, since its digest text is made when the digest is cached.
Running calls cost nothing: the worker reads them from its sessions' meters when it is asked. Durations are
kept as histograms, which merge exactly, unlike percentiles.
"""

import math
from collections.abc import Iterable
from time import monotonic, time

from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.node_names import node_name
from wolfscale.proxy.cluster.statement_totals import (
    RECENT_SECONDS,
    Entry,
    Running,
    StatementTable,
    WorkerStatements,
    longest_running,
)
from wolfscale.proxy.cluster.view import View
from wolfscale.proxy.execution.authorship import Authorship
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.routing import FALLBACK, LEADER, LOCAL, NOT_READ_ONLY, Route
from wolfscale.proxy.rules.statement import UNKNOWN, Effect, Kind, Statement
from wolfscale.proxy.sql.digest_text import INVALID, DigestText
from wolfscale.proxy.state.facts import RoutingFacts

MAX_REASON_CHARACTERS = 150
MIN_RUNNING_SECONDS = 1.0
"""A call is listed as running after this time, by which its server has reported any syntax error."""
UNSENT = DigestText.of("(new statements that wait in the proxy)")
"""No text is shown of SQL that no server has parsed yet, for the reason that `INVALID` has none."""
_UNROUTED = Route(LOCAL, "a read-only transaction is open on this node")
"""Only the statements that control such a transaction reach a server without a route."""
_TEMPORARY_TABLES = int(Effect.TEMPORARY_TABLES)
_READ = Kind.READ
_SYNTAX_ERRORS = (Errno.PARSE_ERROR, Errno.SYNTAX_ERROR)


class StatementMeter:
    """A meter counts each statement once, from its arrival to its response, however often it was sent.

    Attributes:
        route: the newest route of the current statement.
        committed: the GTID sequence number of its commit; 0 if it has made none.
    """

    __slots__ = (
        "_authorship",
        "_began",
        "_connections",
        "_digest",
        "_errno",
        "_facts",
        "_leader",
        "_node",
        "_rows",
        "_schema",
        "_statement",
        "_table",
        "committed",
        "route",
    )

    def __init__(self, table: StatementTable, connections: Connections, facts: RoutingFacts) -> None:
        self.route = _UNROUTED
        self.committed = 0
        self._facts = facts
        self._authorship = Authorship()
        self._table = table
        self._connections = connections
        self._digest: DigestText | None = None
        self._schema = b""
        self._began = 0.0
        self._statement = UNKNOWN
        self._node: str | None = None
        self._leader = False
        self._rows = self._errno = 0

    @property
    def digest(self) -> DigestText | None:
        """Return the digest of the current statement, or None if it is not counted."""
        return self._digest

    @property
    def schema(self) -> bytes:
        """Return the default schema of the current statement, which a prepared one keeps."""
        return self._schema

    def begin(self, digest: DigestText | None, schema: bytes, now: float) -> None:
        """Begin to time a statement, unless the relay has begun it; without a digest nothing is counted."""
        if self._digest is None:
            self._digest, self._schema, self._began = digest, schema, now
            self._node = None
            self._rows = self._errno = self.committed = 0
            if self._authorship.is_open and not self._facts.transaction.state.in_trans:
                self._authorship.forget()

    def begin_again(self, read: Statement, schema: bytes, now: float, chosen: Route) -> None:
        """Begin to time a read that is sent to the same server as the last one, which has succeeded."""
        self._digest, self._schema, self._began = read.digest, schema, now
        self._statement, self.route, self._rows = read, chosen, 0

    def note_sent(self, statement: Statement, connection: BackendConnection, view: View) -> None:
        """Note which server gets the statement."""
        chosen = self._connections.chosen
        self._statement, self._leader = statement, connection.leader
        if chosen is not None and connection is chosen.connection:
            self._node = f"{chosen.name}."  # an id is the name, a dot and a suffix
        else:
            self._node = (view.leader or "") if connection.leader else view.node

    def note_divided(self, query: Statement) -> None:
        """Note that the statements sent since `begin` were one query, which counts in their place."""
        self._statement, self.route = query, Route(LEADER, NOT_READ_ONLY)

    def note_response(self, connection: BackendConnection) -> None:
        """Note the response that the client gets, before the proxy's own queries replace it."""
        tracker = connection.tracker
        self._rows += tracker.rows or tracker.affected_rows
        if tracker.error is not None:
            self._errno = tracker.error.errno

    def end(self, now: float, errno: int = 0) -> None:
        """Count the current statement, if there is one; `errno` is an error that the proxy reports itself."""
        digest, chosen = self._digest, self.route
        self._digest, self.route = None, _UNROUTED
        if digest is None:
            return
        errno = errno or self._errno
        if errno and errno in _SYNTAX_ERRORS:
            digest, self._statement = INVALID, UNKNOWN
        elif digest.undecoded:
            digest = digest.shown(self._facts.character_set_client)
        # The key consists of objects that exist already, since this runs for every statement.
        user = self._connections.user_name
        key = digest.id, user, self._schema, self._node, self._leader, chosen.reason, chosen.remark
        entry = self._table.entries.get(key)
        if entry is None:
            entry = Entry(
                digest=digest.id,
                text=digest.text,
                user=user,
                schema=self._schema.decode(errors="replace"),
                server=self._server(),
                reason=self._reason(chosen)[:MAX_REASON_CHARACTERS],
            )
            self._table.insert(key, entry)
        entry.totals.count(now - self._began, self._rows, time())
        if errno:
            entry.totals.errors += 1
        if self.committed:
            self._authorship.note_commit(
                self._statement, entry, self._rows, now - self._began, self.committed
            )
        elif (
            self._leader
            and not (self._statement.kind is _READ and self._statement.one_result)
            and self._facts.transaction.state.in_trans
            and self._node is not None
        ):
            is_logged = not int(self._facts.effects) & _TEMPORARY_TABLES
            self._authorship.note_statement(self._statement, entry, self._rows, is_logged=is_logged)

    def running(self, now: float, valid: set[str]) -> Running | None:
        """Return the current statement if it has run for long; `valid` has the digests that succeeded."""
        seconds = now - self._began
        if self._digest is None or seconds < MIN_RUNNING_SECONDS:
            return None
        digest = self._digest.shown(self._facts.character_set_client)
        if digest.id not in valid:
            # A server parses each statement of a query only when the one before it has ended.
            first, semicolon, _ = digest.text.partition(";")
            if self._node is None:
                digest = UNSENT
            elif semicolon:
                digest = DigestText.of(f"{first}; ...")
        return Running(
            digest=digest.id,
            text=digest.text,
            user=self._connections.user_name,
            schema=self._schema.decode(errors="replace"),
            seconds=seconds,
            load=-math.expm1(-seconds / RECENT_SECONDS),
        )

    def _server(self) -> str:
        if self._node is None:
            return "proxy"
        return f"{node_name(self._node)} (leader)".lstrip() if self._leader else node_name(self._node)

    def _reason(self, chosen: Route) -> str:
        if self._node is None:
            return "the proxy responded itself"
        if chosen.target is FALLBACK:
            return chosen.reason + chosen.remark.format(here="this node", lag="too many transactions")
        if chosen.target is LOCAL and self._leader:
            return f"{chosen.reason}, but the local server lagged or could not run it"
        if chosen.target is LEADER and chosen.reason == NOT_READ_ONLY:
            return self._statement.reason
        return chosen.reason


def worker_statements(table: StatementTable, meters: Iterable[StatementMeter]) -> WorkerStatements:
    """Return a worker's entries, and the running calls of the sessions that have these meters."""
    entries, now = list(table.entries.values()), monotonic()
    valid = {entry.digest for entry in entries if entry.totals.calls > entry.totals.errors}
    running = longest_running(filter(None, (meter.running(now, valid) for meter in meters)))
    return WorkerStatements(entries=entries, running=running)
