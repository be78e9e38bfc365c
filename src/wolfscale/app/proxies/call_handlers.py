"""This module names the node's handler for each call that `NodeCalls` declares."""

from wolfscale.cluster.ids import NodeIds
from wolfscale.cluster.proxy_calls.account_lookup import AccountLookup
from wolfscale.cluster.proxy_calls.ddl_marker_calls import DdlMarkerCalls
from wolfscale.cluster.proxy_calls.error_calls import ErrorCalls
from wolfscale.cluster.proxy_calls.global_settings import GlobalSettingCalls
from wolfscale.cluster.proxy_calls.lost_statements import LostStatements
from wolfscale.cluster.proxy_calls.name_lookup import NameLookup
from wolfscale.cluster.proxy_calls.node_queries import NodeQueries
from wolfscale.cluster.proxy_calls.procedure_calls import ProcedureCalls
from wolfscale.cluster.proxy_calls.replay_calls import ReplayCalls
from wolfscale.cluster.proxy_calls.session_calls import SessionCalls
from wolfscale.cluster.proxy_calls.split.lock_calls import LockCalls
from wolfscale.cluster.proxy_calls.split.table_watch import TableWatch
from wolfscale.cluster.proxy_calls.write_locks import WriteLockCalls
from wolfscale.cluster.proxy_calls.zone_calls import ZoneCalls
from wolfscale.common.reports.deadly_statements import DeadlyStatements
from wolfscale.common.reports.statements import StatementSource
from wolfscale.proxy.cluster.declared_calls import Handlers
from wolfscale.proxy.cluster.node_calls import NodeCalls
from wolfscale.proxy.cluster.view import Views
from wolfscale.replication.members.past_writes import PastWrites


def call_handlers(
    *,
    views: Views,
    accounts: AccountLookup,
    ddl_markers: DdlMarkerCalls,
    procedures: ProcedureCalls,
    zones: ZoneCalls,
    errors: ErrorCalls,
    deadly: DeadlyStatements,
    settings: GlobalSettingCalls,
    sessions: SessionCalls,
    lost: LostStatements,
    statements: StatementSource,
    tables: TableWatch,
    names: NameLookup,
    locks: LockCalls,
    write_locks: WriteLockCalls,
    replays: ReplayCalls,
    ids: NodeIds,
    queries: NodeQueries,
    past_writes: PastWrites,
) -> Handlers:
    """Return the handlers that serve any proxy; `Workers` adds those for the reports of its own."""
    handlers = Handlers()
    handlers.add(NodeCalls.account_rows, accounts.accounts)
    handlers.add(NodeCalls.ids, ids.take)
    handlers.add(NodeCalls.members, queries.members)
    handlers.add(NodeCalls.releases, queries.releases)
    handlers.add(NodeCalls.read_position, queries.read_position)
    handlers.add(NodeCalls.follow_server, views.follow_server)
    handlers.add(NodeCalls.table_changes, tables.changes)
    handlers.add(NodeCalls.table_sources, tables.sources)
    handlers.add(NodeCalls.plain_names, names.plain_names)
    handlers.add(NodeCalls.set_mark, ddl_markers.begin)
    handlers.add(NodeCalls.clear_mark, ddl_markers.end)
    handlers.add(NodeCalls.is_stateless, procedures.is_stateless)
    handlers.add(NodeCalls.state_uses, procedures.state_uses)
    handlers.add(NodeCalls.check_zones, zones.check)
    handlers.add(NodeCalls.report_table_locks, locks.lock_tables)
    handlers.add(NodeCalls.report_write_locks, write_locks.report)
    handlers.add(NodeCalls.is_overtaken, locks.is_overtaken)
    handlers.add(NodeCalls.confirm_replay, replays.confirm)
    handlers.add(NodeCalls.is_written, past_writes.is_written)
    handlers.add(NodeCalls.groups_written_by, past_writes.groups_written)
    handlers.add(NodeCalls.groups_written_by_unknown, past_writes.groups_written)
    handlers.add(NodeCalls.settings, settings.listed)
    handlers.add(NodeCalls.spread_settings, settings.spread)
    handlers.add(NodeCalls.change_settings, settings.change)
    handlers.add(NodeCalls.kill, sessions.kill)
    handlers.add(NodeCalls.interrupt, sessions.interrupt)
    handlers.add(NodeCalls.interrupt_at, sessions.interrupt_at)
    handlers.add(NodeCalls.ending_of, sessions.ending_of)
    handlers.add(NodeCalls.interrupt_lost, lost.interrupt)
    handlers.add(NodeCalls.report_error, errors.report)
    handlers.add(NodeCalls.report_deadly, deadly.note)
    handlers.add(NodeCalls.is_applying_blocked, sessions.is_applying_blocked)
    handlers.add(NodeCalls.sessions, sessions.listed)
    handlers.add(NodeCalls.process_list, sessions.processes)
    handlers.add(NodeCalls.statements, statements.statements)
    return handlers
