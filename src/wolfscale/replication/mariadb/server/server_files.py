"""The node asks mariadbd which settings its option files give it, whether or not the server is running."""

import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from wolfscale.replication.mariadb.server.process import excerpt
from wolfscale.replication.server_errors import ServerFilesRefused

RESPONSE_SECONDS = 60.0
_TABLE = re.compile(r"^-{20,} -+\n(.*?)\n\n", re.DOTALL | re.MULTILINE)
_FILES = re.compile(r"^Default options are read from the following files.*\n(.*)$", re.MULTILINE)
_WORDS = {"TRUE": "ON", "FALSE": "OFF", "(No default value)": ""}
_BINLOG_FILTER = re.compile(r"--(binlog.(?:do|ignore).db=\S+)")
_MAX_INCLUDE_DEPTH = 10
"""MariaDB itself limits the nesting of included option files to this depth (mysys/my_default.c)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerFiles:
    """A server would start with these settings from its option files.

    Attributes:
        values: each single-valued option, under the name of its system variable.
        paths: the option files that are read, included ones too, in order.
        binlog_filters: the lines that keep changes out of the binary log.
    """

    values: Mapping[str, str]
    paths: tuple[Path, ...]
    binlog_filters: tuple[str, ...] = ()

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
        ServerFilesRefused: the program rejects its option files, or cannot be run.
    """
    done = _run_program(program, *options, "--verbose", "--help")
    text = done.stdout.decode(errors="replace")
    table = _TABLE.search(text)
    if done.returncode != 0 or table is None:
        raise ServerFilesRefused(
            f"{program} cannot be started with its present option files: "
            f"{excerpt(done.stderr.decode(errors='replace')) or f'exit code {done.returncode}'}"
        )
    values = {}
    for line in table[1].splitlines():
        name, _, value = line.partition(" ")
        values[name.replace("-", "_")] = _WORDS.get(value.strip(), value.strip())
    files = _FILES.search(text)
    paths = tuple(path for name in (files[1].split() if files else ()) for path in _with_included(Path(name)))
    # Options that can be given several times are not in the table.
    given = _run_program(program, *options, "--print-defaults").stdout.decode(errors="replace")
    return ServerFiles(values=values, paths=paths, binlog_filters=tuple(_BINLOG_FILTER.findall(given)))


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
