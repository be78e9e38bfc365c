"""These functions replace the data in a data directory, and leave every other file. They all block.

An operator's logs may have any name and place, and so may keys and certificates. So only what is recognised
as MariaDB's data is removed. Each function can be repeated after a crash.
"""

import errno
import itertools
import re
from pathlib import Path

from wolfscale.common import logs
from wolfscale.host.durability import sync_directory
from wolfscale.replication.mariadb.binlog_files import BINLOG_FILES, REPLICATION_FILES
from wolfscale.replication.mariadb.directory_sync import SCHEMA_OPTIONS
from wolfscale.replication.mariadb.filesystem import remove_entry

log = logs.logger("wolfscale.replication.mariadb.data_files")

LOG_TABLES = ("general_log", "slow_log")
"""Each server writes these tables of the schema `mysql` for itself."""
KEPT = ".kept-"
"""What is in the way of new data is renamed with this suffix and a number."""

_OF_ENGINES = r"ibdata\d*|ibtmp\d*|ib_logfile\d+|undo\d+|aria_log\.\d+|aria_log_control"
_OF_SERVER = re.compile(
    rf"{_OF_ENGINES}|ib_buffer_pool(\.incomplete)?|ddl(_recovery|_unused)?(-backup)?\.log|ddl_log\.log"
    r"|(mysql|mariadb)_upgrade_info|(xtrabackup|mariadb_backup)_\w+|backup-my\.cnf|wolfscale-boot\.cnf"
    r"|grastate\.dat|gvwstate\.dat|galera\.cache|.*\.mrn(\.\w+)*|#sql.*"
)
_ENGINE_DIRECTORY = re.compile(r"[#.]rocksdb|#innodb_\w+|#binlog_cache_files")
_OF_DATABASE = re.compile(
    rf"{_OF_ENGINES}|#sql.*|[^.]+\.(frm|par|ib[dt]|isl|MY[DI]|MA[DI]|MRG|TR[GN]|TM[DM]|AR[MNZ]|CS[MN])[-~]?"
)
"""Only MariaDB gives a file such a name, in which it encodes any dot of a table's name."""
_ALSO_OF_DATABASE = re.compile(r"db\.opt|[^.]+\.(CSV|cfg|BAK|OLD)")
"""A file with such a name is MariaDB's only in the directory of a database."""
_ROWS = (".CSV", ".MYD", ".MAD")
"""A log table has one of the engines that keep their rows in these files."""


def is_database(path: Path) -> bool:
    """Return whether a path is a directory with MariaDB's data, though MariaDB lists any as a database."""
    if path.name == "lost+found" or not path.is_dir():
        return False
    # mariadb-backup puts an empty file of options into its copy of each empty directory.
    return any(
        _OF_DATABASE.fullmatch(each.name) or (each.name == SCHEMA_OPTIONS and each.stat().st_size)
        for each in path.iterdir()
    )


def is_data(path: Path) -> bool:
    """Return whether an entry of a data directory is MariaDB's data, or a directory that has some."""
    if not path.is_dir():
        patterns = BINLOG_FILES + REPLICATION_FILES
        return bool(_OF_SERVER.fullmatch(path.name)) or any(map(path.match, patterns))
    if _ENGINE_DIRECTORY.fullmatch(path.name) or is_database(path):
        return True
    # A power cut can leave a database without its files.
    is_plain = path.name != "lost+found" and not (path.is_symlink() or path.is_mount())
    return is_plain and all(each.name == SCHEMA_OPTIONS for each in path.iterdir())


def log_table_files(directory: Path, table: str) -> list[Path]:
    """Return the files of a log table in a data directory."""
    found = (directory / "mysql").glob(f"{table}.*")
    return [path for path in found if path.suffix == ".CSV" or _OF_DATABASE.fullmatch(path.name)]


def has_log_table(directory: Path, table: str) -> bool:
    """Return whether a data directory has both the definition of a log table and the file of its rows."""
    if (directory / "mysql").is_symlink():
        return False  # new data replaces the link
    sizes = {path.suffix: path.stat().st_size for path in log_table_files(directory, table)}
    return bool(sizes.get(".frm")) and not sizes.keys().isdisjoint(_ROWS)


def has_logged_rows(directory: Path, table: str) -> bool:
    """Return whether the file of a log table's rows is there and not empty."""
    return any(path.suffix in _ROWS and path.stat().st_size for path in log_table_files(directory, table))


def remove_data(directory: Path, new: Path | None = None) -> None:
    """Remove the data from a data directory, so that `move_entries` can bring in new data.

    Args:
        directory: the data directory, on which no server runs.
        new: the directory with the complete new data, which may lie in the data directory. It loses the log
            tables that the data directory has. With None, the log tables are removed like all others.

    Raises:
        OSError: a file cannot be read, renamed or removed.
    """
    kept = set() if new is None else _keep_log_tables(directory, new)
    for path in [each for each in directory.iterdir() if each != new]:
        arriving = None if new is None else new / path.name
        if is_data(path):
            if path.is_symlink() or not is_database(path) or _ENGINE_DIRECTORY.fullmatch(path.name):
                remove_entry(path)
            else:
                _remove_database(path, kept, stays=arriving is not None and arriving.is_dir())
        elif arriving is None or not arriving.exists():
            continue
        elif arriving.is_dir() and path.is_dir() and not is_database(arriving):
            remove_entry(arriving)  # the other server has an empty directory for such files
        elif arriving.is_file() and path.is_file():
            path.unlink()  # a file of InnoDB whose name is configured


def _keep_log_tables(directory: Path, new: Path) -> set[Path]:
    """Remove from new data the log tables that the data directory has, and return the files that stay."""
    kept = set[Path]()
    for table in LOG_TABLES:
        files = log_table_files(directory, table)
        if has_log_table(directory, table):
            for path in log_table_files(new, table):
                path.unlink()
            kept.update(files)
        elif has_logged_rows(directory, table):
            kept.update(path for path in files if path.suffix in _ROWS)
    return kept


def _remove_database(path: Path, kept: set[Path], *, stays: bool) -> None:
    def is_removed(file: Path) -> bool:
        is_known = _OF_DATABASE.fullmatch(file.name) or _ALSO_OF_DATABASE.fullmatch(file.name)
        return bool(is_known) and file not in kept and not file.is_dir()

    if not (stays or KEPT in path.name or all(map(is_removed, path.iterdir()))):
        # With this name, the directory would remain a database that the other members lack.
        path = _rename_kept(path)
        sync_directory(path.parent)
    # The files by which a repeated call recognises the directory go last.
    files = filter(is_removed, path.iterdir())
    for file in sorted(files, key=lambda file: file.suffix in {".frm", ".opt"}):
        file.unlink()
    try:
        path.rmdir()
    except OSError as error:
        if error.errno not in {errno.ENOTEMPTY, errno.EBUSY}:
            raise


def move_entries(source: Path, directory: Path) -> None:
    """Move all that a directory has into another one, and remove the first; no file is overwritten.

    Raises:
        OSError: a file cannot be renamed.
    """
    for path in list(source.iterdir()):
        place = directory / path.name
        if path.is_dir() and place.is_dir() and not (path.is_symlink() or place.is_symlink()):
            move_entries(path, place)
            continue
        if place.exists(follow_symlinks=False):
            _rename_kept(place)
        path.rename(place)
    source.rmdir()
    sync_directory(directory)


def _rename_kept(path: Path) -> Path:
    names = (path.with_name(f"{path.name}{KEPT}{number}") for number in itertools.count(1))
    kept = path.rename(next(name for name in names if not name.exists(follow_symlinks=False)))
    log.warning("renamed files that are not MariaDB's data, since they were in its way", path=path, now=kept)
    return kept


def other_directories(directory: Path) -> list[str]:
    """Return the names of the directories in a data directory that hold no data, such as one for logs."""
    return [path.name for path in directory.iterdir() if path.is_dir() and not is_data(path)]
