"""The image's entry point prepares a node's configuration, and then replaces itself with the command.

* For `start` (also with options only, or with no arguments), a mounted configuration is used unchanged, or
  else one is generated from the variables. With a shared directory, the secret is found or created. Then
  `wolfscale start` runs.
* Any other `wolfscale` command, or a program of the image, runs with the configuration at hand.
"""

import json
import os
import shutil
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from wolfscale.cli.commands import COMMANDS
from wolfscale.cluster.bootstrap import note_path
from wolfscale.config import Config, InvalidConfigError, load, parse, parse_address
from wolfscale.container.cluster_directory import ClusterDirectory, may_found, unusable
from wolfscale.container.errors import ContainerError
from wolfscale.container.first_start import is_cluster_new
from wolfscale.container.variables import (
    BOOTSTRAP,
    BOOTSTRAP_NODE,
    CLUSTER_DIRECTORY,
    FIRST_LINE,
    document,
    has_settings,
    in_words_of_variables,
    truth,
)
from wolfscale.errors import WolfScaleError

CONFIGURATION: Final = "wolfscale.toml"
HEALTH_FILE: Final = "health.json"
EXIT_USAGE: Final = 2
_WOLFSCALE: Final = (sys.executable, "-m", "wolfscale")
_BOOTSTRAP_OPTION: Final = "--bootstrap"
_ABOUT_THE_PROGRAM: Final = frozenset({"--help", "-h", "--version"})


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """The layout holds the paths that the container image uses.

    Attributes:
        mounted: the path at which an operator may mount a configuration.
        home: the node's default data directory. It is a volume, so it is writable even if nothing else is. It
            is also the working directory, so every command finds the generated configuration.
    """

    mounted: Path = Path("/etc/wolfscale/wolfscale.toml")
    home: Path = Path("/var/lib/wolfscale")


def main() -> None:
    """Prepare the container and exec the command; on an error, print it and exit with code 2."""
    try:
        command = prepare(sys.argv[1:], os.environ)
    except WolfScaleError as error:
        print(f"wolfscale: {error}", file=sys.stderr)
        raise SystemExit(EXIT_USAGE) from None
    sys.stderr.flush()
    os.execv(command[0], command)


def prepare(
    arguments: Sequence[str], environment: Mapping[str, str], layout: Layout | None = None
) -> list[str]:
    """Prepare the files that a command needs, and return its arguments, starting with its program's path.

    Raises:
        WolfScaleError: the variables, the configuration or a directory cannot be used.
    """
    layout = layout or Layout()
    given = list(arguments)
    if not given or (given[0].startswith("-") and given[0] not in _ABOUT_THE_PROGRAM):
        given.insert(0, "start")
    program = None if given[0] in COMMANDS else shutil.which(given[0], path=environment.get("PATH"))
    if program is not None:
        return [program, *given[1:]]
    if given[0] == "start" and _ABOUT_THE_PROGRAM.isdisjoint(given):
        return [*_WOLFSCALE, *_prepare_start(given, environment, layout)]
    if given[0] in COMMANDS and not _mounted(environment, layout) and has_settings(environment):
        _write_configuration(environment, layout)
    return [*_WOLFSCALE, *given]


def _prepare_start(given: list[str], environment: Mapping[str, str], layout: Layout) -> list[str]:
    mounted = _mounted(environment, layout)
    if mounted is not None:
        path, config = _beside_shared_notes(mounted, environment, layout)
    else:
        path, config = _write_configuration(environment, layout)
    bootstraps = truth(environment, BOOTSTRAP) or _BOOTSTRAP_OPTION in given
    first_node = environment.get(BOOTSTRAP_NODE)
    if first_node and bootstraps:
        raise ContainerError(
            f"{BOOTSTRAP_NODE} waits for all peers, and {BOOTSTRAP} or {_BOOTSTRAP_OPTION} does not: "
            "keep one of them"
        )
    if directory := environment.get(CLUSTER_DIRECTORY):
        may_make_secret = bootstraps and not note_path(path).exists()
        ClusterDirectory(Path(directory)).bring_secret(config, bootstraps=may_make_secret)
    _check_writable(config.data_dir)
    _write_health_address(config, layout)
    if first_node == config.node.id and is_cluster_new(config):
        given.append(_BOOTSTRAP_OPTION)
    if bootstraps and _BOOTSTRAP_OPTION not in given:
        if may_found(config, path):
            given.append(_BOOTSTRAP_OPTION)
        else:
            print(
                f"{BOOTSTRAP} is ignored: {note_path(path)} says that this cluster was bootstrapped before, "
                "so this node, whose data directory is empty, rejoins as a new member",
                file=sys.stderr,
            )
    if "--config" not in given and "-c" not in given:
        given += ["--config", str(path)]
    return given


def _mounted(environment: Mapping[str, str], layout: Layout) -> Path | None:
    """Return the path of the operator's own configuration, or None if one must be generated."""
    named = environment.get("WOLFSCALE_CONFIG")
    if named:
        return Path(named)
    at_hand = layout.home / CONFIGURATION
    if at_hand.is_file() and not at_hand.is_symlink() and not _is_made_here(at_hand):
        return at_hand
    return layout.mounted if layout.mounted.exists() else None


def _is_made_here(path: Path) -> bool:
    with path.open(encoding="utf-8", errors="replace") as file:
        return file.readline().rstrip() == FIRST_LINE


def _beside_shared_notes(
    mounted: Path, environment: Mapping[str, str], layout: Layout
) -> tuple[Path, Config]:
    """Load a mounted configuration, and return a path to it beside which the bootstrap note can persist."""
    config = load(mounted, environment)
    if directory := environment.get(CLUSTER_DIRECTORY):
        path = ClusterDirectory(Path(directory)).configuration_path(config.node.id)
        _link(path, mounted)
    else:
        path = mounted
    if mounted != layout.home / CONFIGURATION:
        # A configuration that was generated before this one was mounted must not hide it.
        _link(layout.home / CONFIGURATION, path)
    return path, config


def _write_configuration(environment: Mapping[str, str], layout: Layout) -> tuple[Path, Config]:
    text = document(environment, {("node", "data_dir"): str(layout.home)})
    at_hand = layout.home / CONFIGURATION
    try:
        config = parse(text, path=at_hand, environment=environment)
    except InvalidConfigError as error:
        problems = [in_words_of_variables(problem, environment) for problem in error.problems]
        raise ContainerError("the variables cannot be used:\n" + "\n".join(problems)) from error
    directory = environment.get(CLUSTER_DIRECTORY)
    path = ClusterDirectory(Path(directory)).configuration_path(config.node.id) if directory else at_hand
    try:
        draft = path.with_name(f".{path.name}.new")
        draft.write_text(text, encoding="utf-8")
        draft.replace(path)
    except OSError as error:
        raise unusable(path.parent, error) from error
    if path != at_hand:
        _link(at_hand, path)
    return path, config


def _link(path: Path, target: Path) -> None:
    try:
        path.unlink(missing_ok=True)
        path.symlink_to(target)
    except OSError as error:
        raise unusable(path.parent, error) from error


def _check_writable(data: Path) -> None:
    """Check that the data directory is writable now, while the error can still give advice for containers."""
    try:
        data.mkdir(mode=0o700, parents=True, exist_ok=True)
        probe = data / ".writable"
        probe.touch()
        probe.unlink()
    except OSError as error:
        raise unusable(data, error) from error


def _write_health_address(config: Config, layout: Layout) -> None:
    """Write the node's address and pid for the probes, which run too often to read the configuration."""
    address = parse_address(config.api.bind_address)
    host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(address.host, address.host)
    known = {"enabled": config.api.enabled, "host": host, "port": address.port}
    known["pid"] = os.getpid()  # The node replaces this process.
    try:
        (layout.home / HEALTH_FILE).write_text(json.dumps(known), encoding="utf-8")
    except OSError as error:
        raise unusable(layout.home, error) from error
