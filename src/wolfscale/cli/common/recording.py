"""An administrative command records its beginning and its end in a node's audit trail.

Nothing here stops a command: an operator must be able to take over or restore whatever else has failed.
"""

import os
import re
import shlex
import socket
import threading
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import trio
import typer
from msgspec.structs import replace

from wolfscale.cli.common.audited import SHOWN_ARGUMENTS, Audited
from wolfscale.cli.common.exits import CommandError, Exit, expected_errors, is_interrupt
from wolfscale.cluster.client.addresses import known_addresses
from wolfscale.cluster.command_log import CommandNote, leave_for_node, tell
from wolfscale.cluster.identity import peer_dialer
from wolfscale.common.logs import HIDDEN
from wolfscale.config import Config, find_config, find_secret, load
from wolfscale.errors import WolfScaleError
from wolfscale.host.users import login_user, user_name
from wolfscale.mysql.redaction import shorten

RETRY_SECONDS: Final = 2.0
MAX_ARGUMENTS_CHARACTERS: Final = 8_000
"""Even with an escape for each character, this many fit into the first frame of a stream."""
_MAY_HOLD_PASSWORD: Final = re.compile(r"=|:.*@", re.DOTALL)
"""A URL or a connection string of rclone may have one of these forms."""
_DONE: Final = (Exit.OK, Exit.INEXACT)


def run_recorded(
    name: str, way: Audited, parameters: Sequence[Any], run: Callable[..., object], /, **values: Any
) -> None:
    """Run a command's function with the values of its parameters, and record that."""
    # With --endpoint, the configuration on this machine may be that of another cluster.
    is_remote = way is Audited.OVER_HTTP and values.get("endpoint") is not None
    config = None if is_remote else _configuration(values.get("config"))
    note = CommandNote(
        command=name,
        arguments=shorten(shlex.join(_arguments(parameters, values)), MAX_ARGUMENTS_CHARACTERS),
        who=_text(user_name(os.getuid())),
        sudo_user=_text(os.environ.get("SUDO_USER", "")),
        login_user=_text(login_user(os.getpid())),
        machine=_text(socket.gethostname()),
        pid=os.getpid(),
        at=_now(),
    )
    recorder = _Recorder(config, note, is_node_stopped=way is Audited.AT_NEXT_START)
    if way is not Audited.AT_NEXT_START:
        recorder.begin()
    code: int = Exit.OK
    try:
        run(**values)
    except BaseException as error:
        code = _exit_code(error)
        raise
    finally:
        # A restore that fails leaves no data, and must leave the directory as it has found it.
        if code in _DONE or way is not Audited.AT_NEXT_START:
            is_recorded = recorder.end(replace(note, at=_now(), exit_code=int(code)))
            if not is_recorded and code in _DONE and way is not Audited.OVER_HTTP:
                typer.echo(
                    "warning: this command is in no node's audit trail, since it could neither tell a node "
                    "nor write to a data directory; run it with a node's configuration, as the node's user",
                    err=True,
                )


class _Recorder:
    """A recorder gives a command's notes, in their order, to a node or else to its data directory."""

    def __init__(self, config: Config | None, beginning: CommandNote, *, is_node_stopped: bool) -> None:
        self._config = config
        self._is_node_stopped = is_node_stopped
        self._beginning = beginning
        self._notes = deque([beginning])
        self._lock = threading.Lock()
        self._ended = threading.Event()

    def begin(self) -> None:
        """Record the beginning. If that fails, keep trying, since the command may wait for a node too."""
        if not self._deliver() and self._config is not None:
            threading.Thread(target=self._retry, name="audit trail", daemon=True).start()

    def end(self, note: CommandNote) -> bool:
        """Record the end, and return whether at least the beginning is recorded."""
        self._ended.set()
        self._notes.append(note)
        return self._deliver() or self._beginning not in self._notes

    def _retry(self) -> None:
        while not self._ended.wait(RETRY_SECONDS) and not self._deliver():
            pass

    def _deliver(self) -> bool:
        if (config := self._config) is None:
            return False
        with self._lock:
            while self._notes:
                if not (
                    self._tell(config, self._notes[0]) or leave_for_node(config.data_dir, self._notes[0])
                ):
                    return False
                self._notes.popleft()
        return True

    def _tell(self, config: Config, note: CommandNote) -> bool:
        if not self._is_node_stopped:
            # The secret is read each time, since it may change while an archive runs.
            with suppress(WolfScaleError, OSError):
                dialer = peer_dialer(config, find_secret(config), "command")
                return trio.run(tell, dialer, list(dict.fromkeys(known_addresses(config))), note)
        return False


def _configuration(given: str | Path | None) -> Config | None:
    """Return the command's configuration; if it needs one and there is none, it reports that itself."""
    with suppress(WolfScaleError, OSError):
        path = find_config() if given is None else Path(given)
        # A pipe can be read only once.
        return load(path) if path.is_file() else None
    return None


def _arguments(parameters: Sequence[Any], values: Mapping[str, object]) -> Iterator[str]:
    """Yield the words of a command line, without defaults and with `HIDDEN` for what must not be logged."""
    for parameter in parameters:
        value = values.get(parameter.name)
        if value is None or (parameter.default is not None and str(value) == str(parameter.default)):
            continue
        for each in value if isinstance(value, list | tuple) else (value,):
            if parameter.param_type_name == "option":
                yield parameter.opts[0]
            if isinstance(each, int | float | Path):
                yield from () if isinstance(each, bool) else (str(each),)
            else:
                is_shown = parameter.name in SHOWN_ARGUMENTS and not _MAY_HOLD_PASSWORD.search(str(each))
                yield str(each) if is_shown else HIDDEN


def _exit_code(error: BaseException) -> int:
    if is_interrupt(error):
        return Exit.INTERRUPTED
    if isinstance(error, SystemExit):
        return error.code if isinstance(error.code, int) else int(error.code is not None)
    first = next(iter(expected_errors(error)), error)
    return first.exit_code if isinstance(first, CommandError | typer.Exit) else Exit.FAILED


def _text(name: str) -> str:
    return shorten(name, 256)


def _now() -> str:
    return datetime.now(UTC).isoformat(timespec="seconds")
