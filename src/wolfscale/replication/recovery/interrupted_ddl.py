"""This module corrects MariaDB's DDL log before a boot executes it.

MariaDB finishes or undoes most interrupted statements exactly. In some phases it would lose a table's
foreign keys, partitions or triggers (MARIADB.md, 16.11). There the statement is undone instead, or the log
gets an action for each partition. The corrections go by the files that InnoDB's own recovery has left, so
they can be repeated after another crash.
"""

import re
from collections.abc import Iterator
from enum import IntEnum, IntFlag
from pathlib import Path

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.mariadb.ddl_log import (
    DDL_LOG,
    FRM_HANDLER,
    Action,
    ActionCode,
    Chain,
    DdlLog,
    Names,
)
from wolfscale.replication.mariadb.definition_files import file_name
from wolfscale.replication.mariadb.filesystem import replace_servers_file
from wolfscale.replication.recovery.node_record import InterruptedDdl

_ENGINES = {".ibd": "InnoDB", ".isl": "InnoDB", ".MYI": "MyISAM", ".MAI": "Aria", ".ARZ": "ARCHIVE"}
"""Each table or partition of these engines has one file with the suffix."""
_OLD_FILE_COPIED = 2
"""CREATE VIEW and CREATE TRIGGER are in this phase once they have copied the file that they replace."""


class _AlterPhase(IntEnum):
    IN_PLACE = 3
    CREATED = 5
    COPIED = 6
    OLD_RENAMED = 7


class _AlterFlag(IntFlag):
    RENAME = 0x01
    PARTITIONED = 0x10


def interrupted_statements(directory: Path) -> frozenset[InterruptedDdl]:
    """Return the statements that the DDL log of a data directory names. This call blocks.

    Raises:
        OSError: the log cannot be read.
    """
    ddl_log = _read(directory)
    chains = ddl_log.chains()
    found = set(map(_statement, chains))
    if any(each.code == ActionCode.BEGIN_DROP for chain in chains for each in chain.actions):
        # The link to a DROP's newest table is not synced, and its entry looks like that of a failed DROP.
        drops = (each for each in ddl_log.all_actions() if each.code == ActionCode.DROP_TABLE)
        tables = {TableName(each.names.schema, each.names.name) for each in drops if not each.phase}
        found.add(InterruptedDdl(tables=tuple(sorted(tables)), may_drop=True))
    return frozenset(found)


def correct_ddl_log(directory: Path) -> None:
    """Correct the DDL log of a server that has recovered InnoDB and exited. This call blocks.

    Raises:
        OSError: a file cannot be read or written.
    """
    ddl_log = _read(directory)
    original = bytes(ddl_log)
    for chain in ddl_log.chains():
        _Correction(directory, ddl_log, chain).make()
    if bytes(ddl_log) != original:
        replace_servers_file(directory / DDL_LOG, bytes(ddl_log))


def _read(directory: Path) -> DdlLog:
    path = directory / DDL_LOG
    return DdlLog(path.read_bytes() if path.exists() else b"")


def _statement(chain: Chain) -> InterruptedDdl:
    if alter := next((each for each in chain.actions if each.code == ActionCode.ALTER_TABLE), None):
        names = alter.names
        new = [TableName(names.schema, names.extra)] if alter.flags & _AlterFlag.RENAME else []
        draft = f"{names.temporary}.frm" if _is_undecided(alter) else ""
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


def _is_undecided(alter: Action) -> bool:
    """Return whether MariaDB would take an ALTER for committed without asking InnoDB."""
    is_partitioned = bool(alter.flags & _AlterFlag.PARTITIONED)
    return alter.phase == _AlterPhase.IN_PLACE and is_partitioned and alter.names.handler == "InnoDB"


def _stem(schema: str, name: str) -> str:
    """Return the path by which MariaDB knows a table's files, or nothing if it takes a server to tell."""
    parts = file_name(schema), file_name(name)
    return f"./{parts[0]}/{parts[1]}" if all(parts) else ""


def _rename(handler: str, source: str, target: str) -> Action:
    return Action(code=ActionCode.RENAME, names=Names(handler=handler, name=target, from_name=source))


class _Correction:
    """A correction concerns the chain of one statement."""

    def __init__(self, directory: Path, ddl_log: DdlLog, chain: Chain) -> None:
        self._directory = directory
        self._log = ddl_log
        self._chain = chain

    def make(self) -> None:
        for action in self._chain.actions:
            names = action.names
            match action.code:
                case ActionCode.ALTER_TABLE:
                    self._alter_table(action)
                case ActionCode.RENAME_TABLE:
                    self._rename_table(names)
                    return  # the statement's earlier renames are complete
                case ActionCode.DROP_TABLE if not action.phase:
                    self._log.prepend(self._chain, self._unlisted_partitions(names.temporary))
                case ActionCode.CREATE_VIEW if action.phase == _OLD_FILE_COPIED:
                    self._discard_empty_copy(names.temporary)
                case ActionCode.CREATE_TRIGGER if action.phase == _OLD_FILE_COPIED:
                    self._create_trigger(names)

    def _alter_table(self, alter: Action) -> None:
        names, copy = alter.names, alter.names.temporary
        backup = copy.replace("/#sql-alter-", "/#sql-backup-")
        if alter.flags & _AlterFlag.RENAME:
            table = _stem(names.schema, names.extra)
            can_undo = bool(self._parts(copy)) and not (self._parts(table) or self._parts(backup))
        else:
            table = _stem(names.from_schema, names.from_name)
            # The rename of the old table has dropped the foreign keys that the statement drops.
            can_undo = bool(self._parts(copy)) and "" not in self._parts(backup)
        if _is_undecided(alter):
            self._log.cancel(self._chain)
        elif alter.phase == _AlterPhase.COPIED and can_undo:
            self._log.set_phase(alter, _AlterPhase.CREATED)
            if self._parts(backup) or self._exists(f"{backup}.frm"):
                self._move(backup, table)
        elif alter.phase in {_AlterPhase.COPIED, _AlterPhase.OLD_RENAMED}:
            self._log.prepend(self._chain, self._unlisted_partitions(backup))
            if self._exists(f"{copy}.par"):
                if not alter.flags & _AlterFlag.RENAME:
                    self._log.set_phase(alter, _AlterPhase.OLD_RENAMED)
                if self._parts(copy) or self._parts(table):
                    self._move(copy, table)
                else:
                    self._log.cancel(self._chain)

    def _rename_table(self, names: Names) -> None:
        old, new = _stem(names.from_schema, names.from_name), _stem(names.schema, names.name)
        if old and any(self._parts(new)):
            self._move(new, old)

    def _create_trigger(self, names: Names) -> None:
        """Keep a new trigger if the copy of the table's other triggers is lost."""
        path = f"{_stem(names.schema, names.name)}.TRG"
        name_file = f"{_stem(names.schema, names.temporary)}.TRN"
        self._discard_empty_copy(path)
        self._discard_empty_copy(name_file)
        if self._exists(path) and self._exists(name_file) and not self._exists(f"{path}-"):
            head = rb"\b" + re.escape(names.temporary.encode()) + rb"""[`"]?(?:\s|\\n)*(?:BEFORE|AFTER)"""
            if re.search(head, (self._directory / path).read_bytes(), re.IGNORECASE):
                self._log.cancel(self._chain)
                (self._directory / f"{path}~").unlink(missing_ok=True)

    def _discard_empty_copy(self, path: str) -> None:
        """Remove the copy of a definition that was never synced, which the boot would put in its place."""
        copy = self._directory / f"{path}-"
        if copy.exists() and not any(copy.read_bytes()):
            copy.unlink()

    def _move(self, source: str, target: str) -> None:
        """Have what a table still has under one name renamed first; without a target, leave all as it is."""
        if target:
            parts = self._parts(source).items()
            renames = [_rename(engine, source + part, target + part) for part, engine in parts]
            self._log.prepend(self._chain, [*renames, _rename(FRM_HANDLER, source, target)])
        else:
            self._log.cancel(self._chain)

    def _unlisted_partitions(self, stem: str) -> list[Action]:
        """Return the actions that finish the drop of a partitioned table, which begins with its .par file."""
        parts = {} if self._exists(f"{stem}.par") else self._parts(stem)
        return [
            Action(code=ActionCode.DELETE, names=Names(handler=engine, name=stem + part))
            for part, engine in parts.items()
            if part
        ]

    def _parts(self, stem: str) -> dict[str, str]:
        """Return the engine of each partition by its suffix, which is empty without partitioning."""
        return {
            path.stem.removeprefix(Path(stem).name): _ENGINES[path.suffix]
            for path in self._files(stem)
            if path.suffix in _ENGINES
        }

    def _files(self, stem: str) -> Iterator[Path]:
        if stem:
            path = self._directory / stem
            yield from path.parent.glob(f"{path.name}.*")
            yield from sorted(path.parent.glob(f"{path.name}#P#*"))

    def _exists(self, path: str) -> bool:
        return (self._directory / path).exists()
