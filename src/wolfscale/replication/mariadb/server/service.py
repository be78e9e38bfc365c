"""The node runs the commands of an external server's service, and checks the service's systemd unit."""

import shlex
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.threads import in_thread
from wolfscale.host.children import in_own_thread, spawn
from wolfscale.replication.mariadb.server.process import excerpt
from wolfscale.replication.mariadb.waits import Waits
from wolfscale.replication.server_errors import ServerCommandFailed, SettingsRefused

log = logs.logger("wolfscale.replication.external")

_PROPERTIES = "LoadState,Restart,UnitFileState,ExecStartPre,ExecStartPost"
_JOURNAL_LINES = 40
_JOURNAL_SECONDS = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceCommands:
    """Three commands start, stop and kill the service of an external server.

    Attributes:
        start: the command that starts the server; it need not wait until the server is ready.
        stop: the command that shuts the server down cleanly; it need not wait for the exit.
        kill: the command that kills the server with SIGKILL, after which nothing may restart it.
        unit: the systemd unit behind the commands, whose settings are checked; None if there is none.
    """

    start: tuple[str, ...]
    stop: tuple[str, ...]
    kill: tuple[str, ...]
    unit: str | None = None


def systemd_commands(unit: str) -> ServiceCommands:
    """Return the commands that start, stop and kill a systemd unit."""
    return ServiceCommands(
        start=("systemctl", "start", unit),
        # At a shutdown the unit's stop is queued behind that of the node, which waits for this command.
        stop=("systemctl", "stop", "--job-mode=ignore-dependencies", unit),
        kill=("systemctl", "kill", "--kill-who=all", "--signal=SIGKILL", unit),
        unit=unit,
    )


def shell_commands(start: str, stop: str, kill: str) -> ServiceCommands:
    """Return service commands that run three shell command lines."""
    return ServiceCommands(
        start=("sh", "-c", start), stop=("sh", "-c", stop), kill=("sh", "-c", kill), unit=None
    )


def unit_lines(shown: str) -> list[tuple[str, str]]:
    """Return the lines, each with its reason, that a systemd unit lacks.

    Args:
        shown: the output of `systemctl show` for Restart, UnitFileState, ExecStartPre and ExecStartPost.
    """
    properties = _properties(shown)
    missing = []
    if properties.get("Restart", "no") != "no":
        missing.append(("Restart=no", "a server that is started again by itself commits what must be undone"))
    if properties.get("UnitFileState", "").startswith("enabled"):
        missing.append(("# and `systemctl disable` the unit", "only the node may start the server"))
    if "debian-start" in properties.get("ExecStartPost", ""):
        missing.append(
            ("ExecStartPost=", "Debian's start script repairs and upgrades tables, which diverges")
        )
    return missing


async def check_unit(unit: str) -> None:
    """Check that a systemd unit starts its server only on request, and does nothing else.

    Raises:
        ServerCommandFailed: systemd does not know the unit, or does not run on this machine.
        SettingsRefused: the unit lacks required lines.
    """
    command = ("systemctl", "show", "-p", _PROPERTIES, unit)
    code, output = await _output(command)
    if code != 0:
        raise ServerCommandFailed(f"systemctl cannot show the unit {unit}: {output.strip()}")
    if _properties(output).get("LoadState") == "not-found":
        raise ServerCommandFailed(
            f"systemd knows no unit {unit}: write the one that runs the MariaDB server as `systemd_unit` in "
            "[database], or give start_command, stop_command and kill_command"
        )
    missing = unit_lines(output)
    if missing:
        raise SettingsRefused(
            missing,
            where=f"[Service] in /etc/systemd/system/{unit.removesuffix('.service')}.service.d/"
            "wolfscale.conf, then `systemctl daemon-reload`",
        )


async def order_shutdown(unit: str) -> None:
    """Have systemd stop this process's service before a server's unit when the machine shuts down.

    Otherwise both get SIGTERM at once, and MariaDB stops before the node has transferred its leadership. A
    transient unit between the two orders them. `After=` in the node's own unit would also hold at a stop of
    the node alone, and each `systemctl start` or `stop` of the server would then wait for the node's end.
    """
    own = await trio.to_thread.run_sync(_own_service)
    if own is None:
        return
    server = unit if unit.endswith(".service") else f"{unit}.service"
    name = f"{own.removesuffix('.service')}-before-{server}".replace("@", "-")
    if (await _output(("systemctl", "is-active", name)))[0] == 0:
        return
    code, output = await _output(
        (
            *("systemd-run", "--no-block", "--collect", "--remain-after-exit", f"--unit={name}"),
            f"--description=At a shutdown, stop {own} before {server}",
            *(f"--property=Before={own}", f"--property=After={server}", "true"),
        )
    )
    if code != 0:
        log.warning(
            "systemd may stop MariaDB together with the node: stop the node before each reboot",
            reason=excerpt(output),
        )


def _own_service() -> str | None:
    """Return the system service that runs this process, or None if there is none. Blocks."""
    for line in Path("/proc/self/cgroup").read_text(encoding="utf-8").splitlines():
        if "/system.slice/" in line and line.endswith(".service"):
            return line.rpartition("/")[2]
    return None


async def run_command(command: Sequence[str], waits: Waits, look: Callable[[], str] | None = None) -> None:
    """Run one of a service's commands to completion.

    Args:
        command: the program and its arguments.
        waits: the registry in which the wait is reported.
        look: returns further details while the command takes long.

    Raises:
        ServerCommandFailed: the command failed; the error includes its output.
    """
    with waits.on(f"`{shlex.join(command)}` has not ended yet", look):
        code, output = await _output(command)
    if code != 0:
        raise ServerCommandFailed(
            f"{shlex.join(command)} failed (exit code {code}): {excerpt(output) or 'no output'}"
        )


def journal(unit: str) -> str:
    """Return a unit's newest lines in systemd's journal, or "" if there are none. Blocks."""
    if not unit:
        return ""
    command = (
        "journalctl",
        "--quiet",
        "--unit",
        unit,
        "--lines",
        str(_JOURNAL_LINES),
        "--output",
        "cat",
        "--no-pager",
    )
    try:
        done = subprocess.run(command, capture_output=True, timeout=_JOURNAL_SECONDS, check=False)
    except OSError, subprocess.TimeoutExpired:
        return ""
    return done.stdout.decode(errors="replace").strip()


def _properties(shown: str) -> dict[str, str]:
    properties: dict[str, str] = {}
    for line in shown.splitlines():
        name, _, value = line.partition("=")
        properties[name] = properties.get(name, "") + value
    return properties


async def _output(command: Sequence[str]) -> tuple[int, str]:
    # Write to a file, not a pipe, because a server that the command leaves behind keeps its output open.
    async with in_thread(tempfile.TemporaryFile) as output:
        try:
            child = await in_own_thread(
                spawn, command, stdout=output, stderr=output, own_group=True, working_directory="/"
            )
        except OSError as error:
            raise ServerCommandFailed(f"cannot run {shlex.join(command)}: {error}") from error
        try:
            code = await child.wait()
        finally:
            child.kill_group()
            await child.end()
        output.seek(0)
        return code, (await trio.to_thread.run_sync(output.read)).decode(errors="replace")
