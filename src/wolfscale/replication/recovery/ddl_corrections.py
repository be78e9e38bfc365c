"""This module corrects MariaDB's DDL log before a boot executes it.

MariaDB finishes or undoes most interrupted statements exactly. In some phases it would lose a table's
foreign keys, partitions or triggers (MARIADB.md, 16.11 to 16.14). Each correction names the files that prove
its case, and without them the log stays as MariaDB wrote it. That a file of rows is missing proves nothing,
since a table may lie in InnoDB's system tablespace, or have no such file at all.
"""

import re
from pathlib import Path

from wolfscale.mysql.mariadb_versions import TESTED_SERIES, series_of
from wolfscale.replication.mariadb.ddl_log import (
    DDL_LOG,
    FRM_HANDLER,
    PARTITION_HANDLER,
    Action,
    ActionCode,
    AlterFlag,
    AlterPhase,
    Chain,
    DdlLog,
    Names,
)
from wolfscale.replication.mariadb.definition_files import file_name
from wolfscale.replication.mariadb.filesystem import replace_servers_file
from wolfscale.replication.mariadb.par_files import listed_partitions, par_file
from wolfscale.replication.recovery.interrupted_ddl import is_undecided, read_ddl_log
from wolfscale.replication.recovery.system_tables import tables_version

_OLD_FILE_COPIED = 2
"""CREATE VIEW and CREATE TRIGGER are in this phase once they have copied the file that they replace."""


def may_correct(directory: Path, version: str) -> bool:
    """Return whether both a server's version and the one that last used its data were tested. This blocks.

    Raises:
        OSError: the file with the data's version cannot be read.
    """
    return {series_of(version), series_of(tables_version(directory) or version)} <= set(TESTED_SERIES)


def correct_ddl_log(directory: Path) -> None:
    """Correct the DDL log of a server that has recovered InnoDB and exited. This call blocks.

    Raises:
        OSError: a file cannot be read or written.
    """
    ddl_log = read_ddl_log(directory)
    original = bytes(ddl_log)
    for chain in ddl_log.chains():
        _Correction(directory, ddl_log, chain).make()
    if bytes(ddl_log) != original:
        replace_servers_file(directory / DDL_LOG, bytes(ddl_log))


def _stem(schema: str, name: str) -> str:
    """Return the path by which MariaDB knows a table's files."""
    return f"./{file_name(schema)}/{file_name(name)}"


def _rename(handler: str, source: str, target: str) -> Action:
    return Action(code=ActionCode.RENAME, names=Names(handler=handler, name=target, from_name=source))


def _renames(partitions: dict[str, str], source: str, target: str) -> list[Action]:
    """Return an action for each partition; MariaDB passes over one that has the target's name already."""
    return [_rename(engine, source + part, target + part) for part, engine in partitions.items()]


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
                case ActionCode.RENAME | ActionCode.DELETE:
                    return  # an earlier recovery has corrected the chain, or it is about single partitions
                case ActionCode.ALTER_TABLE:
                    self._alter_table(action)
                case ActionCode.RENAME_TABLE:
                    self._rename_table(names)
                    return  # the statement's earlier renames are complete
                case ActionCode.DROP_TABLE if not action.phase and names.handler == PARTITION_HANDLER:
                    self._finish_drop(names.temporary)
                case ActionCode.CREATE_VIEW if action.phase == _OLD_FILE_COPIED:
                    self._discard_empty_copy(names.temporary)
                case ActionCode.CREATE_TRIGGER if action.phase == _OLD_FILE_COPIED:
                    self._create_trigger(names)

    def _alter_table(self, alter: Action) -> None:
        names, copy = alter.names, alter.names.temporary
        is_renamed = bool(alter.flags & AlterFlag.RENAME)
        old = _stem(names.from_schema, names.from_name)
        new = _stem(names.schema, names.extra) if is_renamed else old
        backup = old if is_renamed else f"./{file_name(names.from_schema)}/{names.extra}"
        if is_undecided(alter):
            if self._exists(f"{copy}.frm"):
                self._log.cancel(self._chain)  # `unfinished_ddl` chooses between the two definitions
        elif alter.phase == AlterPhase.IN_PLACE_COMMITTED and is_renamed:
            if self._partitions(old) and alter.flags & AlterFlag.PARTITIONED:
                installs = [_rename(FRM_HANDLER, copy, old)] if self._exists(f"{copy}.frm") else []
                self._log.prepend(self._chain, [*installs, *self._moves(old, new)])
        elif alter.phase == AlterPhase.COPIED and not is_renamed:
            self._undo_copy(alter, old, backup)
        elif alter.phase in {AlterPhase.COPIED, AlterPhase.OLD_RENAMED}:
            if self._exists(f"{copy}.par"):
                self._log.prepend(self._chain, self._moves(copy, new))
            elif names.from_handler == PARTITION_HANDLER and self._exists(f"{new}.frm"):
                self._finish_drop(backup)

    def _undo_copy(self, alter: Action, table: str, backup: str) -> None:
        """Undo an ALTER that has only begun to set the old table aside.

        A table without partitions must still have its name in InnoDB, since its rename drops the foreign
        keys that the statement drops.
        """
        if alter.names.from_handler == PARTITION_HANDLER:
            partitions = self._partitions(table, backup)
            if not partitions:
                return
        elif self._has_tablespace(table):
            partitions = {}
        else:
            return
        actions = _renames(partitions, backup, table)
        if self._exists(f"{backup}.frm") or self._exists(f"{backup}.par"):
            actions.append(_rename(FRM_HANDLER, backup, table))
        self._log.set_phase(alter, AlterPhase.CREATED)
        self._log.prepend(self._chain, actions)

    def _rename_table(self, names: Names) -> None:
        """Take back the renames of a table's partitions and .par file, which precede that of its .frm."""
        old, new = _stem(names.from_schema, names.from_name), _stem(names.schema, names.name)
        is_begun = self._exists(f"{old}.frm") and not self._exists(f"{new}.frm")
        if is_begun and names.handler == PARTITION_HANDLER and (partitions := self._partitions(old, new)):
            self._log.prepend(self._chain, [*_renames(partitions, new, old), _rename(FRM_HANDLER, new, old)])

    def _finish_drop(self, stem: str) -> None:
        """Finish the drop of a partitioned table, which begins with its .par file and ends with its .frm."""
        if not self._exists(f"{stem}.par"):
            partitions = listed_partitions(par_file(self._read(f"{stem}.frm"))).items()
            names = [Names(handler=engine, name=stem + part) for part, engine in partitions]
            self._log.prepend(self._chain, [Action(code=ActionCode.DELETE, names=each) for each in names])

    def _create_trigger(self, names: Names) -> None:
        """Keep a new trigger if the copy of the table's other triggers is lost."""
        path = f"{_stem(names.schema, names.name)}.TRG"
        name_file = f"{_stem(names.schema, names.temporary)}.TRN"
        self._discard_empty_copy(path)
        self._discard_empty_copy(name_file)
        if self._exists(name_file) and not self._exists(f"{path}-"):
            name = rb"(?<![\w$\x80-\xff])" + re.escape(names.temporary.encode())
            head = name + rb"""[`"]?(?:\s|\\n)*(?:BEFORE|AFTER)"""
            if re.search(head, self._read(path), re.IGNORECASE):
                self._log.cancel(self._chain)
                (self._directory / f"{path}~").unlink(missing_ok=True)

    def _discard_empty_copy(self, path: str) -> None:
        """Remove the copy of a definition that was never synced, which the boot would put in its place."""
        copy = self._directory / f"{path}-"
        if copy.exists() and not any(copy.read_bytes()):
            copy.unlink()

    def _moves(self, source: str, target: str) -> list[Action]:
        """Return the actions that rename a partitioned table; none if its partitions are not known."""
        renames = _renames(self._partitions(source), source, target)
        return [*renames, _rename(FRM_HANDLER, source, target)] if renames else []

    def _partitions(self, *stems: str) -> dict[str, str]:
        """Return the engine of each partition by its suffix, if a .par file has one of these names."""
        if not any(self._exists(f"{stem}.par") for stem in stems):
            return {}
        # A power cut may have emptied the file.
        files = [self._read(f"{stem}.par") for stem in stems]
        files += [par_file(self._read(f"{stem}.frm")) for stem in stems]
        return next(filter(None, map(listed_partitions, files)), {})

    def _has_tablespace(self, stem: str) -> bool:
        return self._exists(f"{stem}.ibd") or self._exists(f"{stem}.isl")

    def _read(self, path: str) -> bytes:
        return (self._directory / path).read_bytes() if self._exists(path) else b""

    def _exists(self, path: str) -> bool:
        return (self._directory / path).is_file()
