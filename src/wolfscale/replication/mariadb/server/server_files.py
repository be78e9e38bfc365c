"""The node asks mariadbd which settings its option files give it, whether or not the server is running."""

import os
import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from wolfscale.replication.mariadb.server.process import excerpt
from wolfscale.replication.server_errors import OptionsRejected, ServerFilesRefused

RESPONSE_SECONDS = 60.0
_SHELL_CODES = 126
"""Exit codes from this one on say that a program could not be run."""
_TABLE = re.compile(r"^-{20,} -+\n(.*?)\n\n", re.DOTALL | re.MULTILINE)
_FILES = re.compile(r"^Default options are read from the following files.*\n(.*)$", re.MULTILINE)
_WORDS = {"TRUE": "ON", "FALSE": "OFF", "(No default value)": ""}
_BINLOG_FILTER = re.compile(r"--(binlog.(?:do|ignore).db=\S+)")
_UNREADABLE = re.compile(r"Errcode: 13|Could not open required defaults file")
_UNKNOWN_OPTION = re.compile(r"unknown (option|variable) '")
_WITHOUT_PLUGINS = "Could not open mysql.plugin table"
_ENGINE_FAILED = re.compile(r"Parsing options for plugin '(InnoDB|Aria)' failed")
_NEEDED_PATHS = (
    *("init_file", "tmpdir", "aria_log_dir_path", "innodb_data_home_dir", "innodb_log_group_home_dir"),
    *("ssl_ca", "ssl_cert", "ssl_key"),
)
"""A server does not start without these files and directories, but `--help` does not look for them."""
_ENGINE_OPTIONS = ("default_storage_engine", "default_tmp_storage_engine", "enforce_storage_engine")
_OWN_ENGINES = frozenset(
    {"", "aria", "csv", "heap", "innobase", "maria", "memory", "merge", "mrg_myisam", "myisam"}
)
"""Every other engine is a plugin with an option of its own name."""
_MAX_INCLUDE_DEPTH = 10
"""MariaDB itself limits the nesting of included option files to this depth (mysys/my_default.c)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerFiles:
    """A server would start with these settings from its option files.

    Attributes:
        values: each single-valued option, under the name of its system variable.
        paths: the option files that are read, included ones too, in order.
        binlog_filters: the lines that keep changes out of the binary log.
        given: the options in the files, as arguments.
        faults: the reasons why the server would not start, although it can say what it would start with.
    """

    values: Mapping[str, str]
    paths: tuple[Path, ...]
    binlog_filters: tuple[str, ...] = ()
    given: tuple[str, ...] = ()
    faults: tuple[str, ...] = ()

    @property
    def data_directory(self) -> Path:
        """Return the data directory that the option files specify."""
        return Path(self.values["datadir"])

    @property
    def socket_path(self) -> str:
        """Return the path of the unix socket, which may be given relative to the data directory."""
        return str(self.data_directory / self.values["socket"])

    @property
    def error_log(self) -> Path | None:
        """Return the error log's path, or None for standard error, which goes to a service's journal."""
        name = self.values.get("log_error", "")
        if not name:
            return None
        path = self.data_directory / name
        return path if path.suffix else path.with_suffix(".err")  # as the server does

    @property
    def place_for_more(self) -> Path:
        """Return the option file for the node's lines: a new one if a whole directory is included."""
        for path in reversed(self.paths):
            if path.parent.name.endswith(".d"):
                return path.parent / "99-wolfscale.cnf"
        return self.paths[0] if self.paths else Path("/etc/my.cnf")


def read_server_files(program: Path, options: Sequence[str] = ()) -> ServerFiles:
    """Ask a server's program for its settings, without starting a server. Blocks briefly.

    Args:
        program: mariadbd.
        options: the options that the service passes to the program, above all `--defaults-file`.

    Raises:
        OptionsRejected: the program rejects its options.
        ServerFilesRefused: the program cannot be run, or its failure need not be the server's.
    """
    done = _run_program(program, *options, "--verbose", "--help")
    text, log = done.stdout.decode(errors="replace"), done.stderr.decode(errors="replace")
    table = _TABLE.search(text)
    values = {}
    for line in table[1].splitlines() if table else ():
        name, _, value = line.partition(" ")
        values[name.replace("-", "_")] = _WORDS.get(value.strip(), value.strip())
    # The program cannot read the installed plugins of another user's data, or while a server changes them.
    lacks_plugins = _WITHOUT_PLUGINS in log and not _is_missing(Path(values.get("datadir", "/"), "mysql"))
    if done.returncode != 0 or table is None:
        is_doubtful = (
            not 0 < done.returncode < _SHELL_CODES
            or (lacks_plugins and _UNKNOWN_OPTION.search(log))
            or (os.geteuid() != 0 and _UNREADABLE.search(log))
        )
        raise (ServerFilesRefused if is_doubtful else OptionsRejected)(
            f"{program} rejects its options: {excerpt(log) or f'exit code {done.returncode}'}"
        )
    files = _FILES.search(text)
    paths = tuple(path for name in (files[1].split() if files else ()) for path in _with_included(Path(name)))
    # Options that can be given several times are not in the table.
    given = _run_program(program, *options, "--print-defaults").stdout.decode(errors="replace")
    return ServerFiles(
        values=values,
        paths=paths,
        binlog_filters=tuple(_BINLOG_FILTER.findall(given)),
        given=tuple(argument.strip() for argument in re.split(r"\s(?=--)", given)[1:]),
        faults=tuple(_faults(values, log, knows_plugins=not lacks_plugins)),
    )


def _faults(values: Mapping[str, str], log: str, *, knows_plugins: bool) -> Iterator[str]:
    """Yield the reasons why a server would not start, although its program has ended without an error."""
    if _ENGINE_FAILED.search(log):
        yield excerpt(log)
    for name in _NEEDED_PATHS:
        value = "" if name.startswith("ssl_") and values.get("ssl") == "OFF" else values.get(name, "")
        for path in map(Path, value.split(":") if name == "tmpdir" else [value]):
            # The node creates the data directory, and a service its directories in /run.
            is_made = any(path.is_relative_to(place) for place in (values["datadir"], "/run", "/var/run"))
            if path.is_absolute() and not is_made and _is_missing(path):
                yield f"{name} names {path}, which does not exist"
    for name in _ENGINE_OPTIONS if knows_plugins else ():
        engine = values.get(name, "").lower()
        if engine not in _OWN_ENGINES and engine not in values:
            yield f"{name} names the engine {values[name]}, which the server does not load"


def _is_missing(path: Path) -> bool:
    """Return whether a path is known not to exist; one that this user may not see may well exist."""
    try:
        path.stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


def _run_program(program: Path, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    try:
        return subprocess.run(
            [str(program), *arguments],
            capture_output=True,
            timeout=RESPONSE_SECONDS,
            cwd="/",
            check=False,
            stdin=subprocess.DEVNULL,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ServerFilesRefused(f"{program} does not say what it would start with: {error}") from error


def _with_included(path: Path, depth: int = 0) -> Iterator[Path]:
    """Yield an option file and the files of its !include and !includedir lines, even missing ones."""
    yield path
    try:
        lines = path.expanduser().read_text(errors="replace").splitlines()
    except OSError:
        return
    for line in lines if depth < _MAX_INCLUDE_DEPTH else ():
        word, _, rest = line.strip().partition(" ")
        if word == "!include":
            yield from _with_included(Path(rest.strip()), depth + 1)
        elif word == "!includedir":
            for inner in sorted(Path(rest.strip()).glob("*.cnf")):
                yield from _with_included(inner, depth + 1)
