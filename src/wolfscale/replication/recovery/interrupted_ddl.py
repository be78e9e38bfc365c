"""This module names the statements that MariaDB's DDL log holds after a crash."""

from pathlib import Path

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.mariadb.ddl_log import (
    DDL_LOG,
    Action,
    ActionCode,
    AlterFlag,
    AlterPhase,
    Chain,
    DdlLog,
)
from wolfscale.replication.recovery.node_record import InterruptedDdl


def interrupted_statements(directory: Path) -> frozenset[InterruptedDdl]:
    """Return the statements that the DDL log of a data directory names. This call blocks.

    Raises:
        OSError: the log cannot be read.
    """
    ddl_log = read_ddl_log(directory)
    chains = ddl_log.chains()
    found = set(map(_statement, chains))
    if any(each.code == ActionCode.BEGIN_DROP for chain in chains for each in chain.actions):
        # The link to a DROP's newest table is not synced, and its entry looks like that of a failed DROP.
        drops = (each for each in ddl_log.all_actions() if each.code == ActionCode.DROP_TABLE)
        tables = {TableName(each.names.schema, each.names.name) for each in drops if not each.phase}
        found.add(InterruptedDdl(tables=tuple(sorted(tables)), may_drop=True))
    return frozenset(found)


def read_ddl_log(directory: Path) -> DdlLog:
    """Return the DDL log of a data directory; a missing one has no chains. This call blocks.

    Raises:
        OSError: the log cannot be read.
    """
    path = directory / DDL_LOG
    return DdlLog(path.read_bytes() if path.exists() else b"")


def is_undecided(alter: Action) -> bool:
    """Return whether MariaDB would take an ALTER for committed without asking InnoDB."""
    is_partitioned = bool(alter.flags & AlterFlag.PARTITIONED)
    return alter.phase == AlterPhase.IN_PLACE and is_partitioned and alter.names.handler == "InnoDB"


def _statement(chain: Chain) -> InterruptedDdl:
    if alter := next((each for each in chain.actions if each.code == ActionCode.ALTER_TABLE), None):
        names = alter.names
        new = [TableName(names.schema, names.extra)] if alter.flags & AlterFlag.RENAME else []
        draft = f"{names.temporary}.frm" if is_undecided(alter) else ""
        return InterruptedDdl(tables=(TableName(names.from_schema, names.from_name), *new), draft=draft)
    tables = {TableName(each.names.schema, each.names.name) for each in chain.actions}
    tables |= {TableName(each.names.from_schema, each.names.from_name) for each in chain.actions}
    paths = (each.names.name for each in chain.actions if not each.names.schema)
    stems = {path.removeprefix("./").partition("#P#")[0] for path in paths if "#P#" in path}
    return InterruptedDdl(
        tables=tuple(sorted(each for each in tables if each.is_valid)),
        xid=chain.xid,
        stems=tuple(sorted(stems)),
    )
