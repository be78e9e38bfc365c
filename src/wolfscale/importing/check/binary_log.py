"""These rules decide whether the source's binary log has every change, as rows, for long enough."""

import re
from collections.abc import Iterator, Sequence

from wolfscale.importing.check.finding import Finding
from wolfscale.importing.check.servers import Server, rows_if_allowed
from wolfscale.importing.upstream import Upstream
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import literal

SLOW_COPY_BYTES_PER_SECOND = 2 << 20
"""The binary log should outlast a copy at this rate, and an hour more."""
WEEK_SECONDS = 7 * 86400
SAMPLED_EVENTS = 200
"""The sample is small, since SHOW BINLOG EVENTS may delay commits."""

_RECONNECT = "open sessions keep the old value, so let every application reconnect afterwards"
# Each rule has a variable, the value that it needs if the source has it, the reason, and a further step.
_REQUIRED = (
    ("binlog_format", "ROW", "statements could give other rows on the cluster", _RECONNECT),
    ("binlog_row_image", "FULL", "the cluster needs whole rows", _RECONNECT),
    ("binlog_row_value_options", "", "MariaDB cannot apply partial updates", _RECONNECT),
    ("binlog_transaction_compression", "OFF", "the import reads no compressed events", _RECONNECT),
    ("log_bin_compress", "OFF", "the import reads no compressed events", ""),
    ("mysql56_temporal_format", "ON", "row events lack the precision of the older format", ""),
    ("show_gipk_in_create_table_and_information_schema", "ON", "generated primary keys are hidden", ""),
)
_IN_OPTIONS = "in the source's option file or parameter group"
_CHANGES_ROWS = re.compile(r"(?:use `(?:[^`]|``)*`; )?\s*(?:INSERT|UPDATE|DELETE|REPLACE)\b", re.IGNORECASE)


async def binlog_status(connection: Connection) -> tuple[str, ...]:
    """Return the file, the offset and the two filters of the binary log, or () if it is not shown."""
    rows = await _either(connection, "SHOW MASTER STATUS", "SHOW BINARY LOG STATUS")
    return rows[0][:4] if rows else ()


def replica_findings(upstream: Upstream) -> Iterator[Finding]:
    """Yield a note if the source is a replica, with the privilege that its account lacks for that."""
    if upstream.is_replica:
        yield Finding(
            "the source is a replica, so the import is ready only while that is seen to keep up",
            f"on the source or its primary: {upstream.grant}"
            if upstream.grant
            else "keep it replicating without a delay; at the finish, stop the writers on its primary",
            blocks=False,
        )


async def _either(connection: Connection, query: str, in_other_versions: str) -> list[tuple[str, ...]]:
    return await rows_if_allowed(connection, query) or await rows_if_allowed(connection, in_other_versions)


def setting_findings(source: Server, *, replicates: bool) -> Iterator[Finding]:
    """Yield what is wrong with the settings and the state on which the binary log depends."""
    variables, status = source.variables, source.status
    if variables.get("log_bin") != "ON":
        yield Finding(
            "the source has no binary log",
            f"set log_bin and a server_id {_IN_OPTIONS}, and restart it; on Amazon RDS, turn backups on",
        )
    for name, wanted, reason, step in _REQUIRED:
        if variables.get(name, wanted) != wanted:
            remedy = f"SET GLOBAL {name} = {literal(wanted)}, and the same {_IN_OPTIONS}"
            yield Finding(f"the source's {name} is {variables[name]}: {reason}", _joined(remedy, step))
    is_galera = variables.get("wsrep_on") == "ON" and variables.get("wsrep_provider", "none") != "none"
    name = "log_replica_updates" if "log_replica_updates" in variables else "log_slave_updates"
    if (is_galera or replicates) and variables.get(name) != "ON":
        yield Finding(
            f"the source is {'a Galera node' if is_galera else 'a replica'} whose binary log lacks the "
            "changes that come from other servers",
            f"set {name} = ON {_IN_OPTIONS}, and restart it",
        )
    state = status.get("wsrep_local_state_comment"), status.get("wsrep_cluster_status")
    if is_galera and state != ("Synced", "Primary"):
        yield Finding(
            f"the source is a Galera node in the state {state[0]}, in a {state[1]} component",
            "wait until it is Synced in the Primary component, or name another node",
        )
    if status.get("com_xa_prepare", "0") != "0":
        yield Finding(
            "the source has run XA PREPARE; such a transaction on these databases stops the import for good",
            "let applications use ordinary transactions there until the import is finished",
            blocks=False,
        )


def _joined(*steps: str) -> str:
    return "; ".join(filter(None, steps))


def retention_findings(source: Server, data_bytes: int) -> Iterator[Finding]:
    """Yield a note for each limit by which the source may purge its binary log before it is applied."""
    variables = source.variables
    risk = f"it must keep the log from the start of the copy ({data_bytes >> 20:,} MiB) until that is applied"
    needed = 3600 + data_bytes // SLOW_COPY_BYTES_PER_SECOND
    wanted = max(needed, WEEK_SECONDS)
    name, unit = "binlog_expire_logs_seconds", 1
    if variables.get(name, "0") == "0":
        name, unit = "expire_logs_days", 86400
    seconds = float(variables.get(name, "0")) * unit
    if 0 < seconds < needed and variables.get("binlog_expire_logs_auto_purge") != "OFF":
        remedy = f"on the source: SET GLOBAL {name} = {-(-wanted // unit)}"
        yield Finding(f"the source purges its binary log after {seconds:,.0f} s; {risk}", remedy, False)
    if limit := int(variables.get("max_binlog_total_size", "0")):
        remedy = "on the source, if its disk has room: SET GLOBAL max_binlog_total_size = 0"
        yield Finding(f"the source purges its binary log beyond {limit >> 20:,} MiB; {risk}", remedy, False)
    if variables.get("basedir", "").startswith("/rdsdbbin"):
        remedy = f"on the source: CALL mysql.rds_set_configuration('binlog retention hours', {7 * 24})"
        yield Finding(f"Amazon RDS purges the binary log within minutes by default; {risk}", remedy, False)


def filter_findings(status: Sequence[str], databases: Sequence[str]) -> Iterator[Finding]:
    """Yield a finding if the binary log leaves databases out, given the result of `binlog_status`."""
    only, ignored = status[2:] or ("", "")
    remedy = f"remove binlog_do_db and binlog_ignore_db {_IN_OPTIONS}, and restart it"
    if lost := [
        name for name in databases if (name not in only.split(",") if only else name in ignored.split(","))
    ]:
        yield Finding("the source's binary log leaves out these databases", remedy).about(lost)
    elif only or ignored:
        yield Finding(
            "the source's binary log leaves out the DDL of sessions whose default database it filters",
            f"run DDL only after USE of an imported database, or {remedy}",
            blocks=False,
        )


async def logged_statements(
    connection: Connection, status: Sequence[str], databases: Sequence[str]
) -> list[Finding]:
    """Return a finding if a session has logged a change as a statement since `binlog_status` was read."""
    if not status:
        return []
    query = f"SHOW BINLOG EVENTS IN {literal(status[0])} FROM {int(status[1])} LIMIT {SAMPLED_EVENTS}"
    names = "|".join(map(re.escape, databases))
    chosen = re.compile(rf"^use `(?:{names})`;|\b(?:{names})`?\.")
    for _, _, kind, _, _, info in await rows_if_allowed(connection, query):
        if kind == "Query" and _CHANGES_ROWS.match(info) and chosen.search(info):
            problem = "a session on the source logs its changes of these databases as statements"
            return [Finding(problem, f"SET GLOBAL binlog_format = 'ROW'; {_RECONNECT}")]
    return []
