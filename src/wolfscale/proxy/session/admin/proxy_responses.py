"""This module builds the result sets of statements that address the proxy (`proxy_statements`)."""

from collections.abc import Awaitable, Callable, Mapping, Sequence

from wolfscale.common.reports.wording import counted
from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.node_link import NodeLink
from wolfscale.proxy.cluster.node_names import node_name
from wolfscale.proxy.errors import ControlLost, ProxyError
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.unparsed_reads import parsed
from wolfscale.proxy.rewrites.new_ids import id_template
from wolfscale.proxy.rewrites.process_tables import for_classification, mentions_processes, with_process_table
from wolfscale.proxy.routing import Target, Wait, may_split
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.session.admin.process_lists import ProcessLists
from wolfscale.proxy.session.admin.proxy_statements import (
    Explain,
    Inquiry,
    ShowLevel,
    ShowMembers,
    ShowNode,
    ShowReplicas,
    ShowSessions,
    ShowSettings,
    ShowSplits,
    ShowStatus,
    is_like,
)
from wolfscale.proxy.session.admin.session_list import SESSION_COLUMNS
from wolfscale.proxy.statistics import Statistics

Rows = tuple[Sequence[str], list[Sequence[str]]]
"""A result consists of column names, and of rows with one value per column."""


class ProxyResponses:
    """This object builds the results of the statements that one session addresses to the proxy."""

    def __init__(
        self,
        *,
        context: SessionContext,
        process_lists: ProcessLists,
        classifier: Classifier,
        backends: Backends,
        statistics: Statistics,
    ) -> None:
        self._context = context
        self._process_lists = process_lists
        self._classifier = classifier
        self._backends = backends
        self._statistics = statistics

    async def respond(self, asked: Inquiry) -> Rows:
        """Return the column names and rows for a statement that addresses the proxy.

        Raises:
            ProxyError: the node cannot supply the data now.
        """
        match asked:
            case Explain(sql):
                await self._context.connections.reselect_reader()
                return await self._explain(sql)
            case ShowStatus(pattern):
                await self._context.connections.reselect_reader()
                rows = [row for row in self._status() if pattern is None or is_like(row[0], pattern)]
                return ("Variable_name", "Value"), rows
            case ShowMembers():
                return await self._table(("Name",), lambda node: node.members(), "the cluster's members")
            case ShowSessions():
                return SESSION_COLUMNS, await self._process_lists.sessions()
            case ShowSettings():
                columns = ("Name", "Value", "Set_by", "Changed_at")
                return await self._table(columns, lambda node: node.settings(), "the cluster's settings")
            case ShowReplicas():
                # MariaDB would list the node's own connection, as a replica at port 0.
                return ("Server_id", "Host", "Port", "Master_id"), []
            case ShowLevel(column):
                return (column,), [(self._context.consistency.level.value,)]
            case ShowNode(column):
                return (column,), [(self._context.facts.node,)]
            case ShowSplits(column):
                return (column,), [("ON" if may_split(self._context.facts, self._context.limits) else "OFF",)]

    async def _table(
        self,
        columns: Sequence[str],
        ask: Callable[[NodeLink], Awaitable[Sequence[Mapping[str, str]]]],
        what: str,
    ) -> Rows:
        """Fetch rows from the node with its own column names, or with `columns` if there are no rows.

        Raises:
            ProxyError: the node cannot supply the rows.
        """
        try:
            reported = await ask(self._backends.node)
        except ControlLost as error:
            raise ProxyError(
                Errno.UNKNOWN_ERROR,
                "HY000",
                f"The node cannot list {what}: {error}. Try again, or ask another node",
            ) from error
        names = list(reported[0]) if reported else list(columns)
        return names, [[row.get(name, "") for name in names] for row in reported]

    async def _explain(self, sql: bytes) -> Rows:
        settings = self._context.settings
        if mentions_processes(sql) and not settings.character_set:
            in_schema = self._context.facts.system_schema
            sql = for_classification(
                with_process_table(sql, settings.mode, in_schema=in_schema) or sql, settings.mode
            )
        ids = id_template(sql, settings.mode, settings.character_set)
        statement = self._classifier.classify(
            ids.example() if ids else sql, settings.mode, character_set=settings.character_set, parses=False
        )
        statement = await parsed(self._context, statement)
        is_admitted = not self._context.route(statement).asks_names or await self._context.name_checks.admit(
            statement
        )
        target, why = self._target(statement)
        if not is_admitted and self._context.route(statement).wait is Wait.NOTHING:
            target, why = (
                "leader",
                f"{why}, but {self._here} cannot check now whether it uses a view or a virtual column that "
                "needs the leader",
            )
        columns = ("Runs on", "Because", "Kind", "Consistency", "Intent mark")
        level = self._context.consistency.now.value
        return columns, [(target, why, statement.reason, level, "yes" if statement.needs_marker else "no")]

    def _target(self, statement: Statement) -> tuple[str, str]:
        if statement.refusal is not None:
            why = str(statement.refusal.error())
            if statement.refusal.is_of_setting:
                why += ". A SET that only assigns the present value gets OK"
            return "nowhere", why
        chosen, view = self._context.route(statement), self._backends.views.whole()
        if chosen.target is Target.NOWHERE:
            return "nowhere", chosen.reason
        if chosen.target is Target.CHOSEN:
            return self._context.facts.chosen_node, chosen.reason
        if chosen.target is Target.PREVIOUS:
            knows = self._context.diagnostics.who_knows(statement.asks)
            if (node := self._context.connections.chosen) is not None and knows is node.connection:
                return node.name, chosen.reason
            return ("leader" if knows.leader else self._here), chosen.reason
        if chosen.target is Target.EITHER:
            return "both" if statement.kind is Kind.SETTINGS else "either", chosen.reason
        remark = chosen.remark.format(
            here=self._here,
            lag=counted(view.committed_sequence - view.applied_sequence, "transaction"),
            required=self._context.consistency.bound,
        )
        is_here = chosen.target is Target.LOCAL or chosen.awaits_replica
        return self._here if is_here else "leader", chosen.reason + remark

    @property
    def _here(self) -> str:
        """Return the name under which the client knows the node that its session reads from."""
        view = self._backends.views.current
        return node_name(view.node) if view.elsewhere else "this node"

    def _status(self) -> list[Sequence[str]]:
        view, consistency = self._backends.views.whole(), self._context.consistency
        facts = {
            "Wolfscale_node": node_name(view.node),
            "Wolfscale_leader": node_name(view.leader or ""),
            "Wolfscale_leads": "ON" if view.is_leader else "OFF",
            "Wolfscale_writable": "ON" if view.writable else "OFF",
            "Wolfscale_term": view.term,
            "Wolfscale_committed_sequence": view.committed_sequence,
            "Wolfscale_applied_sequence": view.applied_sequence,
            "Wolfscale_lag": max(0, view.committed_sequence - view.applied_sequence),
            "Wolfscale_database_ready": "ON" if view.database_ready else "OFF",
            "Wolfscale_consistency": consistency.level.value,
            "Wolfscale_session_required_sequence": consistency.bound,
        }
        counters = {f"Wolfscale_{name}": value for name, value in self._statistics.as_dict().items()}
        return [(name, str(value)) for name, value in (facts | counters).items()]
