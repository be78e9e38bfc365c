"""The check reads the source, and then holds what it has read against the cluster."""

from collections.abc import Iterator, Sequence
from functools import partial

from wolfscale.cluster.client.target import Target, on_leader
from wolfscale.importing.check import binary_log
from wolfscale.importing.check.definitions import Definition, definition_findings, read_definitions
from wolfscale.importing.check.differences import (
    handshake_notes,
    mysql_notes,
    setting_differences,
    variable_differences,
    version_findings,
)
from wolfscale.importing.check.engines import engine_findings
from wolfscale.importing.check.finding import Finding
from wolfscale.importing.check.generated import generated_findings
from wolfscale.importing.check.privileges import privilege_findings
from wolfscale.importing.check.servers import Server, read_server, rows_of
from wolfscale.importing.copy.catalog import objects_in
from wolfscale.importing.errors import ImportFailed, SourceUnavailable
from wolfscale.importing.records import NO_CHOICES, Choices
from wolfscale.importing.source import Source
from wolfscale.importing.upstream import read_upstream
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ProtocolError, ServerError
from wolfscale.mysql.privileges import SHIELDED

LOCK_WAIT_SECONDS = 10

SYSTEM = frozenset({*SHIELDED, "information_schema", "performance_schema"})


async def check(
    source: Source, databases: Sequence[str], target: Target, choices: Choices = NO_CHOICES
) -> list[Finding]:
    """Return all that is in the way of importing some databases, and after that the notes.

    Raises:
        SourceUnavailable: the source cannot be read.
        WolfScaleError: the cluster has no leader.
    """
    async with await source.connect() as connection:
        try:
            server = await read_server(connection)
            present = [name for name in databases if name in server.databases and name not in SYSTEM]
            findings, definitions = await _on_source(connection, server, databases, present)
            findings += await generated_findings(connection, present, target)
            catalog = Catalog(connection.query)
            tables, keys = await catalog.tables(present), await catalog.foreign_keys(present)
        except (ProtocolError, ServerError) as error:
            raise SourceUnavailable(f"cannot read the source {source}: {error}") from error
    findings += _of_names(server, databases)
    findings += engine_findings(
        tables, keys, choices, folds=server.variables["lower_case_table_names"] != "0"
    )
    findings += await on_leader(target, partial(_on_cluster, target, server, present, definitions))
    findings += handshake_notes(server, takes_character_set=await source.takes_character_set())
    findings += mysql_notes(server)
    return sorted(findings, key=lambda finding: not finding.blocks)


async def check_variables(source: Connection, target: Target) -> None:
    """Compare the variables that keep an import from starting again, since either side may have changed them.

    Raises:
        ImportFailed: one of them differs.
        WolfScaleError: the source cannot be read, or the cluster has no leader.
    """
    differences = variable_differences(await read_server(source), await on_leader(target, read_server))
    if found := [f"{each.problem}; {each.remedy}" for each in differences if each.blocks]:
        raise ImportFailed("\n".join([*found, "Then run the command again"]))


def _of_names(source: Server, databases: Sequence[str]) -> Iterator[Finding]:
    if reserved := [name for name in databases if name in SYSTEM]:
        remedy = "leave them out; accounts are imported with the databases that they may use"
        yield Finding("these databases belong to the server or to the cluster", remedy).about(reserved)
    if missing := [name for name in databases if name not in source.databases | SYSTEM]:
        remedy = "write the names as SHOW DATABASES shows them there"
        yield Finding("the source's account sees no such databases", remedy).about(missing)


async def _on_source(
    connection: Connection, source: Server, databases: Sequence[str], present: Sequence[str]
) -> tuple[list[Finding], list[Definition]]:
    await connection.query(f"SET SESSION lock_wait_timeout={LOCK_WAIT_SECONDS}")
    status = await binary_log.binlog_status(connection)
    upstream = await read_upstream(connection)
    grants = [grant for (grant,) in await rows_of(connection, "SHOW GRANTS")]
    account = await connection.value("SELECT CURRENT_USER()") or ""
    definitions = [each for name in present for each in await read_definitions(connection, name)]
    findings = [
        *privilege_findings(grants, account, databases, is_mysql=source.is_mysql),
        *binary_log.setting_findings(source, replicates=upstream.is_replica),
        *binary_log.replica_findings(upstream),
        *binary_log.filter_findings(status, databases),
        *binary_log.retention_findings(source, sum(each.size for each in definitions)),
    ]
    if source.variables.get("binlog_format") == "ROW":
        findings += await binary_log.logged_statements(connection, status, databases)
    return findings, definitions


async def _on_cluster(
    target: Target,
    source: Server,
    databases: Sequence[str],
    definitions: Sequence[Definition],
    connection: Connection,
) -> list[Finding]:
    cluster = await read_server(connection)
    findings = [*version_findings(source, cluster), *setting_differences(source, cluster)]
    if used := [name for name in databases if await objects_in(connection, name)]:
        remedy = "drop them on the cluster, or leave them out"
        findings.append(Finding("these databases are on the cluster and are not empty", remedy).about(used))
    unchosen = source.databases - SYSTEM - set(databases)
    return findings + await definition_findings(definitions, source, unchosen, target, connection)
