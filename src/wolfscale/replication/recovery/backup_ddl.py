"""The DDL that a server runs during a backup tells whether mariadb-backup will lose rows without a word.

The server logs that DDL to `ddl.log` in its data directory, which it starts anew for each backup. When all
files are copied, mariadb-backup repeats the drops and renames on the copy. It goes by name, and so also
removes what has got that name since. InnoDB's files are told apart by their ids, unless their database goes.

The copy of an Aria table also misses a TRUNCATE, which is not logged there, and a bulk insert into an empty
table. Both show in the table's header, and do no harm before the table is opened, after InnoDB's files.
"""

import os
import threading
from pathlib import Path

from wolfscale.replication.server_errors import CloneFailed

_DATA_FILES = {"Aria": "MAD", "MyISAM": "MYD", "MRG_MyISAM": "MRG", "ARCHIVE": "ARZ", "CSV": "CSV"}
"""mariadb-backup repeats DDL on the tables of these engines, whose data files have these extensions."""
_CREATE_RENAME_LSN, _SKIP_REDO_LSN = slice(28, 35), slice(42, 49)
"""An Aria index file has these LSNs here (storage/maria/ma_open.c, `_ma_state_info_write`).

A bulk insert that rebuilds an index changes only the second, as does the TRUNCATE of a partition.
"""


class DdlLog:
    """This class follows a server's `ddl.log` during one backup. Its calls block, and any thread may call.

    Attributes:
        losses: the databases and tables that the copy would not hold whole, each with the reason.
    """

    def __init__(self, data_directory: Path) -> None:
        self.losses: dict[str, str] = {}
        self._directory = data_directory
        self._reading = threading.Lock()
        self._read = 0
        self._at_risk: dict[str, str] = {}
        """These are the files that mariadb-backup would remove or miss, each with its database or table."""
        self._existing: set[str] = set()
        self._unreadable = ""
        self._aria_files: dict[Path, bytes] = {}
        """These index files of Aria's tables and partitions had these LSNs before their copy."""

    def begin(self) -> None:
        """Note the Aria tables, before the first is copied."""
        self._aria_files = {path: _lsns(path) for path in self._directory.glob("*/[!#]*.MAI")}

    def read(self) -> None:
        """Read the lines that have been added."""
        path = self._directory / "ddl.log"
        with self._reading:
            try:
                with path.open("rb") as file:
                    file.seek(self._read)
                    text = file.read()
            except FileNotFoundError:
                return
            except OSError as error:
                self._unreadable = f"{path} cannot be read: {error.strerror}"
                return
            self._read += text.rfind(b"\n") + 1
            for line in os.fsdecode(text).split("\n")[:-1]:
                self._note(line)

    def _note(self, line: str) -> None:
        _, action, engine, partitioned, database, table, _, *result = *line.split("\t"), *[""] * 11
        new_engine, now_partitioned, new_database, new_table = result[:4]
        name = f"{database}.{table}"
        if engine == "Aria" and action in ("TRUNCATE", "BULK_INSERT"):
            return  # the table's header tells whether that was before its copy
        if engine == "DATABASE" and action == "DROP":
            self._at_risk[database] = database
        elif engine == "Aria" and action == "RENAME":
            # It is copied under neither name, or in its state before an ALTER.
            self.losses[name] = f"the Aria table {name} was renamed"
        elif engine in _DATA_FILES and action in ("DROP", "RENAME"):
            self._at_risk[f"{database}/{table}.frm"] = name
        elif engine in _DATA_FILES and new_engine and new_engine not in _DATA_FILES:
            self._at_risk[f"{database}/{table}.{_DATA_FILES[engine]}"] = name
        # The result is copied anew, but partitions twice, which mbstream refuses, and Aria's files not
        # always: never if their name has an encoded character.
        engine, database, table = new_engine or engine, new_database or database, new_table or table
        if (engine in _DATA_FILES and "1" in (partitioned, now_partitioned)) or engine == "Aria":
            self._at_risk[f"{database}/{table}.frm"] = f"{database}.{table}"

    def find_files_at_risk(self) -> None:
        """Read the log, and note which files at risk exist; the result is final once DDL is blocked."""
        self.read()
        with self._reading:
            self._existing = {
                name for file, name in self._at_risk.items() if os.path.exists(self._directory / file)
            }

    def find_refilled_tables(self) -> None:
        """Count the Aria tables with new LSNs as losses; the result is final once commits are blocked."""
        for path, lsns in self._aria_files.items():
            if _lsns(path) not in (lsns, b""):
                name = f"{path.parent.name}.{path.stem.partition('#')[0]}"
                self.losses.setdefault(name, f"the Aria table {name} was truncated or filled again")

    def finish(self) -> None:
        """Count the files at risk as losses; a scratch table that was dropped again in time is none."""
        for name in sorted(self._existing):
            what = "table" if "." in name else "database"
            self.losses.setdefault(name, f"the {what} {name} was created, replaced or altered")

    def check(self) -> None:
        """Check what has been read.

        Raises:
            CloneFailed: the backup would lack rows, or the log cannot be read.
        """
        if self._unreadable:
            raise CloneFailed(self._unreadable)
        if reasons := list(self.losses.values()):
            raise CloneFailed(
                f"{reasons[0]} while it was copied, and mariadb-backup loses rows then: try again while no "
                "such statement runs"
            )


def _lsns(index_file: Path) -> bytes:
    try:
        with index_file.open("rb") as file:
            header = file.read(_SKIP_REDO_LSN.stop)
    except OSError:
        return b""
    return header[_CREATE_RENAME_LSN] + header[_SKIP_REDO_LSN]
