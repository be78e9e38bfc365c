"""`wolfscale init` collects and validates its values in a draft before it writes the configuration file."""

import os
import re
import socket
import tomllib
from pathlib import Path
from typing import Final

from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.config import ConfigError, InvalidConfigError, commented_document, parse
from wolfscale.config.expand import as_scalar, wants_scalar
from wolfscale.config.models import SECRET_KEYS
from wolfscale.config.shape import SECTIONS, unknown_key, unknown_section

Key = tuple[str, str]

_REFERENCE_PAGE: Final = "docs/configuration.md explains every key"
_REFERENCE: Final = re.compile(r"\$\{[A-Za-z_][A-Za-z0-9_]*\}")


class Draft:
    """A draft holds the configuration values that the user has chosen so far.

    Attributes:
        path: the file that will be written, which error messages name.
        values: the chosen values, by section and key.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.values: dict[Key, object] = {}

    def text(self) -> str:
        """Return the draft as a commented TOML document."""
        return commented_document(self.values)

    def problems(self) -> tuple[list[ConfigError], list[ConfigError]]:
        """Return the draft's errors in two lists: invalid values, and secret files that do not exist yet."""
        try:
            parse(self.text(), path=self.path, environment=os.environ)
        except InvalidConfigError as error:
            waiting = [problem for problem in error.problems if self._waits_for_file(problem)]
            return [problem for problem in error.problems if problem not in waiting], waiting
        return [], []

    def _waits_for_file(self, problem: ConfigError) -> bool:
        section, _, key = problem.key.partition(".")
        if (section, key.removesuffix("_file")) not in SECRET_KEYS or not key.endswith("_file"):
            return False
        return not Path(str(self.values[section, key])).expanduser().exists()

    def holds_secrets(self) -> bool:
        """Return whether the draft contains a literal password or secret, so its file must be private."""
        return any(
            key in self.values and not _REFERENCE.fullmatch(str(self.values[key])) for key in SECRET_KEYS
        )


def default_node_id() -> str:
    """Return this machine's host name, reduced to a valid node name, or else `node-1`."""
    name = re.sub(r"[^A-Za-z0-9._-]+", "-", socket.gethostname().partition(".")[0]).strip("._-")[:63]
    return name or "node-1"


def parsed_setting(text: str) -> tuple[Key, object]:
    """Parse `section.key=value`, reading the value as TOML, or as a string if it is not valid TOML.

    Raises:
        CommandError: the setting is malformed, or names an unknown key.
    """
    name, separator, value = text.partition("=")
    section, dot, key = name.strip().partition(".")
    if not separator or not dot or not section or not key:
        raise CommandError(
            f"--set {text!r} is not a valid setting",
            exit_code=Exit.USAGE,
            next_step="write --set SECTION.KEY=VALUE, as in --set wal.retention_hours=24",
        )
    if section not in SECTIONS or key not in SECTIONS[section].model_fields:
        known = section in SECTIONS
        why = unknown_key(section, key) if known else unknown_section(section, is_table=True)
        raise CommandError(f"--set {text!r}: {why}", exit_code=Exit.USAGE, next_step=_REFERENCE_PAGE)
    try:
        return (section, key), tomllib.loads(f"value = {value}")["value"]
    except tomllib.TOMLDecodeError:
        is_scalar = wants_scalar(SECTIONS[section].model_fields[key].annotation)
        return (section, key), as_scalar(value.strip()) if is_scalar else value.strip()
