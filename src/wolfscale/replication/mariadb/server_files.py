"""What a MariaDB server's option files give it, told by its own program, whether it runs or not."""

import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from wolfscale.replication.mariadb.process import excerpt
from wolfscale.replication.server_errors import ServerFilesRefused

RESPONSE_SECONDS = 60.0
_TABLE = re.compile(r"^-{20,} -+\n(.*?)\n\n", re.DOTALL | re.MULTILINE)
_FILES = re.compile(r"^Default options are read from the following files.*\n(.*)$", re.MULTILINE)
_WORDS = {"TRUE": "ON", "FALSE": "OFF", "(No default value)": ""}
_BINLOG_FILTER = re.compile(r"--(binlog.(?:do|ignore).db=\S+)")
_DEEPEST_INCLUDE = 10
"""MariaDB's own bound (mysys/my_default.c)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerFiles:
    """What a server would be started with.

    Attributes:
        values: each option that has one value, named as its variable.
        paths: the files that are read, included ones too, in their order.
        binlog_filters: the lines that keep changes out of the binary log.
    """

    values: Mapping[str, str]
    paths: tuple[Path, ...]
    binlog_filters: tuple[str, ...] = ()

    @property
    def data_directory(self) -> Path:
        """The data directory."""
        return Path(self.values["datadir"])

    @property
    def socket_path(self) -> str:
        """The unix socket, which may be given as a name in the data directory."""
        return str(self.data_directory / self.values["socket"])

    @property
    def error_log(self) -> Path | None:
        """The error log; None: standard error, which a service has in its journal."""
        name = self.values.get("log_error", "")
        if not name:
            return None
        path = self.data_directory / name
        return path if path.suffix else path.with_suffix(".err")  # as the server does

    @property
    def place_for_more(self) -> Path:
        """The file where lines of ours are best put: one of its own where a whole directory is read."""
        for path in reversed(self.paths):
            if path.parent.name.endswith(".d"):
                return path.parent / "99-wolfscale.cnf"
        return self.paths[0] if self.paths else Path("/etc/my.cnf")


def read_server_files(program: Path, options: Sequence[str] = ()) -> ServerFiles:
    """Ask a server's program what it would start with; nothing is started. Blocks for a moment.

    Args:
        program: mariadbd.
        options: what its service gives it, `--defaults-file` above all.

    Raises:
        ServerFilesRefused: it cannot make sense of its files, or cannot be run.
    """
    done = _ask(program, *options, "--verbose", "--help")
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
    given = _ask(program, *options, "--print-defaults").stdout.decode(errors="replace")
    return ServerFiles(values=values, paths=paths, binlog_filters=tuple(_BINLOG_FILTER.findall(given)))


def _ask(program: Path, *arguments: str) -> subprocess.CompletedProcess[bytes]:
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
    """The file and those that it names by !include and !includedir, also where they are not there yet."""
    yield path
    try:
        lines = path.expanduser().read_text(errors="replace").splitlines()
    except OSError:
        return
    for line in lines if depth < _DEEPEST_INCLUDE else ():
        word, _, rest = line.strip().partition(" ")
        if word == "!include":
            yield from _with_included(Path(rest.strip()), depth + 1)
        elif word == "!includedir":
            for inner in sorted(Path(rest.strip()).glob("*.cnf")):
                yield from _with_included(inner, depth + 1)
