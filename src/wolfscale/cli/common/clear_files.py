"""`wolfscale validate` lists the files of a machine that hold the rows of encrypted tables in clear."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from wolfscale.backup.uploader.spool import SPOOL
from wolfscale.config import Config
from wolfscale.node.storage.raft_storage import WAL_NAME
from wolfscale.replication.log.file_names import BINLOG_BASE
from wolfscale.replication.mariadb.server.external import RECOVERY_LOG
from wolfscale.replication.mariadb.server.managed import DATA_NAME, RUN_NAME, TEMPORARY_NAME
from wolfscale.replication.mariadb.settings import RELAY_LOG, variable_of
from wolfscale.replication.repair.saved_rows import REPLACED_DIRECTORY

_QUERY_LOGS = {"general_log": "general_log", "slow_query_log": "slow_log"}
"""Each of these options turns on a log, which has a table of this name in the schema `mysql`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClearFiles:
    """These files hold values of encrypted tables in clear.

    Attributes:
        place: the files' path, in which `*` stands for any text; a directory's ends with a slash.
        content: what the files are.
        encrypted_by: the options with which MariaDB would encrypt the files; none if it cannot.
    """

    place: str
    content: str
    encrypted_by: tuple[str, ...] = ()


def clear_files(config: Config, variables: Mapping[str, str]) -> Iterator[ClearFiles]:
    """Yield the files that stay in clear with a server's options, whether or not they exist yet.

    Args:
        config: the configuration of a node that has a server.
        variables: the values that the server would start with, from `read_server_files`.
    """
    server = _Server(config, variables)
    for files in (*_of_the_cluster(config, server), *_of_engines(server), *_of_logs(server)):
        if not files.encrypted_by or not all(map(server.is_on, files.encrypted_by)):
            yield files


class _Server:
    """This class resolves a server's variables to the paths that the running server uses."""

    def __init__(self, config: Config, variables: Mapping[str, str]) -> None:
        database = config.database
        self.variables = dict(variables)
        self._asked_in = Path(variables["datadir"])
        if database.is_managed:
            self.data, run = config.data_dir / DATA_NAME, config.data_dir / RUN_NAME
            self.error_logs = [f"{run}/*.err"]
            if "tmpdir" not in map(variable_of, database.options):
                self.variables["tmpdir"] = str(run / TEMPORARY_NAME)
        else:
            self.data = database.data_dir or self._asked_in
            self.error_logs = [str(self.data / RECOVERY_LOG)]
        if variables.get("log_error"):
            path = self.path("log_error")
            self.error_logs.append(str(path if path.suffix else path.with_suffix(".err")))
        elif not database.is_managed:
            self.error_logs.append("the journal of MariaDB's service")

    def is_on(self, name: str) -> bool:
        return self.variables.get(name, "OFF") not in ("OFF", "0")

    def path(self, name: str) -> Path:
        """Return the path in a variable; an empty one stands for the data directory."""
        path = Path(self.variables.get(name, ""))
        return self.data / (path.relative_to(self._asked_in) if path.is_relative_to(self._asked_in) else path)


def _of_the_cluster(config: Config, server: _Server) -> Iterator[ClearFiles]:
    yield ClearFiles(place=f"{config.data_dir / WAL_NAME}/", content="the replicated log")
    yield ClearFiles(
        place=f"{config.data_dir / REPLACED_DIRECTORY}/", content="rows that repairs have replaced"
    )
    yield ClearFiles(
        place=f"{config.data_dir / SPOOL}/", content="backups and log that wait for their upload"
    )
    yield ClearFiles(place=f"{server.data / BINLOG_BASE}.*", content="binary logs")
    yield ClearFiles(place=f"{server.data / RELAY_LOG}.*", content="relay logs")
    yield ClearFiles(
        place=f"{server.data}/", content="a running repair, clone or backup, in files without a name"
    )


def _of_engines(server: _Server) -> Iterator[ClearFiles]:
    yield ClearFiles(
        place=f"{server.path('innodb_log_group_home_dir')}/ib_logfile*",
        content="InnoDB's redo log",
        encrypted_by=("innodb_encrypt_log",),
    )
    # Only the background threads encrypt a tablespace that exists already.
    undo = "innodb_encrypt_tables", "innodb_encryption_threads"
    for file in server.variables.get("innodb_data_file_path", "ibdata1").split(";"):
        place = str(server.path("innodb_data_home_dir") / file.partition(":")[0])
        yield ClearFiles(place=place, content="InnoDB's system tablespace", encrypted_by=undo)
    if server.is_on("innodb_undo_tablespaces"):
        place = f"{server.path('innodb_undo_directory')}/undo*"
        yield ClearFiles(place=place, content="InnoDB's undo logs", encrypted_by=undo)
    temporary = server.variables.get("innodb_temp_data_file_path", "ibtmp1").partition(":")[0]
    yield ClearFiles(
        place=str(server.path("innodb_data_home_dir") / temporary),
        content="InnoDB's temporary tables",
        encrypted_by=("innodb_encrypt_temporary_tables",),
    )
    for directory in server.variables["tmpdir"].split(":"):
        yield ClearFiles(
            place=f"{server.data / directory}/",
            content="temporary files",
            encrypted_by=("encrypt_tmp_files", "encrypt_tmp_disk_tables", "innodb_encrypt_log"),
        )
    if server.variables.get("innodb_tmpdir"):
        place = f"{server.path('innodb_tmpdir')}/"
        yield ClearFiles(
            place=place, content="sort files of ALTER TABLE", encrypted_by=("innodb_encrypt_log",)
        )
    if server.is_on("aria_encrypt_tables"):
        yield ClearFiles(place=f"{server.path('aria_log_dir_path')}/aria_log.*", content="Aria's log")
    yield ClearFiles(
        place=f"{server.data}/mysql/column_stats.*", content="values that ANALYZE TABLE has sampled"
    )


def _of_logs(server: _Server) -> Iterator[ClearFiles]:
    for place in server.error_logs:
        yield ClearFiles(place=place, content="errors, which quote keys and statements")
    outputs = server.variables["log_output"].split(",")
    for option, table in _QUERY_LOGS.items():
        if server.is_on(option) and "FILE" in outputs:
            yield ClearFiles(place=str(server.path(f"{option}_file")), content=f"statements ({option})")
        if server.is_on(option) and "TABLE" in outputs:
            yield ClearFiles(place=f"{server.data}/mysql/{table}.CSV", content=f"statements ({option})")
    if server.is_on("server_audit_logging"):
        is_file = server.variables["server_audit_output_type"] == "file"
        place = f"{server.path('server_audit_file_path')}*" if is_file else "the system's log"
        yield ClearFiles(place=place, content="statements (server_audit)")
