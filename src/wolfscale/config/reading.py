"""This module reads a file into a `Config`, or reports every problem in the file with its line number.

`tomllib` returns only values, so a small scanner finds the line of each key. The scanner sees only documents
that `tomllib` has accepted, and need not validate them: it follows table headers and the first key of each
line, and skips multi-line strings and arrays.
"""

import os
import re
import tomllib
import unicodedata
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pydantic import SecretStr, ValidationError

from wolfscale.common.reports.wording import counted
from wolfscale.config.errors import ConfigError, InvalidConfigError
from wolfscale.config.expand import as_scalar, expand, is_reference, wants_scalar
from wolfscale.config.models import MINIMUM_SECRET_CHARACTERS, SECRET_KEYS, Config, Section
from wolfscale.config.relations import Key, conflicts
from wolfscale.config.shape import SECTIONS, describe, unknown_key, unknown_section
from wolfscale.host.text_files import OtherEncoding, read_typed

SYSTEM_CONFIG = Path("/etc/wolfscale/wolfscale.toml")
CONFIG_VARIABLE = "WOLFSCALE_CONFIG"
_AT_LINE = re.compile(r"\s*\(at line (\d+), column (\d+)\)")
_HINTS = (
    ("Invalid value", 'a string needs quotes, as in "db1"; TOML has true and false in lower case'),
    ("Unescaped", "write \\\\ for it"),
    ("Cannot overwrite a value", "the key appears twice"),
    ("Cannot declare", "the section appears twice: merge the two"),
)
"""Each of these `tomllib` error messages gets a hint about its most likely cause."""
_HEADER = re.compile(r"^\s*\[\[?\s*(?P<name>[^\[\]]+?)\s*\]\]?\s*(#.*)?$")
_PART = r"""(?:[A-Za-z0-9_-]+|"(?:[^"\\]|\\.)*"|'[^']*')"""
_KEY = re.compile(rf"^\s*(?P<key>{_PART}(?:\s*\.\s*{_PART})*)\s*=")
_TOKEN = re.compile(r'"""|\'\'\'|"(?:[^"\\]|\\.)*"|\'[^\']*\'|#|[\[\]{}]')
_INLINE_KEY = re.compile(rf"(?:[{{,])\s*(?P<key>{_PART})\s*=")

KeyPath = tuple[str, ...]


class Positions:
    """This index maps the tables and keys of one TOML document to their line numbers, counted from 1."""

    __slots__ = ("_lines", "_positions")

    def __init__(self, document: str) -> None:
        self._lines = document.splitlines()
        self._positions = _scan(self._lines)

    def line(self, path: Sequence[str]) -> int | None:
        """Return the line number of a key, or else of its table, or else None."""
        key = tuple(path)
        return self._positions.get(key) or (self._positions.get(key[:1]) if key else None)

    def element_line(self, path: Sequence[str], text: str) -> int | None:
        """Return the line number of an element of the array at `path`, or else of the array itself."""
        start = self.line(path)
        if start is None:
            return None
        later = [line for line in self._positions.values() if line > start]
        end = min(later, default=len(self._lines) + 1)
        for number in range(start, end):
            if text and text in self._lines[number - 1]:
                return number
        return start


def _parts(text: str) -> KeyPath:
    return tuple(part.strip("\"'") for part in re.findall(_PART, text))


def _scan(lines: Sequence[str]) -> dict[KeyPath, int]:
    found: dict[KeyPath, int] = {}
    table: KeyPath = ()
    depth = 0
    closing: str | None = None  # the delimiter of the open multi-line string
    for number, line in enumerate(lines, start=1):
        if depth == 0 and closing is None:
            if header := _HEADER.match(line):
                table = _parts(header["name"])
                found.setdefault(table, number)
                continue
            if match := _KEY.match(line):
                path = (*table, *_parts(match["key"]))
                for length in range(1, len(path) + 1):
                    found.setdefault(path[:length], number)
                for inner in _INLINE_KEY.finditer(line, match.end()):
                    found.setdefault((*path, *_parts(inner["key"])), number)
        depth, closing = _after(line, depth, closing)
    return found


def _after(line: str, depth: int, closing: str | None) -> tuple[int, str | None]:
    """Return the bracket depth and the delimiter of any open multi-line string at the end of a TOML line."""
    position = 0
    while position < len(line):
        if closing is not None:
            end = line.find(closing, position)
            if end < 0:
                return depth, closing
            position, closing = end + 3, None
            continue
        token = _TOKEN.search(line, position)
        if token is None or token[0] == "#":
            break
        position = token.end()
        if token[0] in ('"""', "'''"):
            closing = token[0]
        elif token[0] in "[{":
            depth += 1
        elif token[0] in "]}":
            depth -= 1
    return depth, closing


def find_config() -> Path:
    """Return the configuration file: `WOLFSCALE_CONFIG`, ./wolfscale.toml or /etc/wolfscale/wolfscale.toml.

    Raises:
        ConfigError: no file exists; the reason lists the places that were searched.
    """
    named = os.environ.get(CONFIG_VARIABLE)
    if named:
        if not Path(named).is_file():
            raise ConfigError("", None, f"{CONFIG_VARIABLE} names {named}, and there is no such file")
        return Path(named)
    for candidate in (Path("wolfscale.toml"), SYSTEM_CONFIG):
        if candidate.is_file():
            return candidate
    raise ConfigError(
        "",
        None,
        f"no configuration: there is neither ./wolfscale.toml nor {SYSTEM_CONFIG}; "
        f"write one, or name it with --config or {CONFIG_VARIABLE}",
    )


def load(path: Path, environment: Mapping[str, str] | None = None) -> Config:
    """Read, expand and validate a configuration file, and read the password and secret files that it names.

    Args:
        path: the configuration file.
        environment: the variables for `${NAME}`; by default the environment of the process.

    Raises:
        InvalidConfigError: the file has problems; each is listed with its key, line and reason.
    """
    try:
        document = read_typed(path)
    except OSError as error:
        raise InvalidConfigError(
            path, [ConfigError("", None, f"cannot be read: {error.strerror}")]
        ) from error
    except OtherEncoding as error:
        raise InvalidConfigError(path, [ConfigError("", error.line, error.reason)]) from error
    return parse(document, path=path, environment=os.environ if environment is None else environment)


def parse(document: str, *, path: Path, environment: Mapping[str, str]) -> Config:
    """Parse, expand and validate a configuration from a string; `path` is used only in error messages."""
    try:
        tables = tomllib.loads(document)
    except tomllib.TOMLDecodeError as error:
        raise InvalidConfigError(path, [_syntax_error(error, document)]) from error
    reading = _Reading(Positions(document), environment)
    config = reading.read(tables)
    if config is None:
        problems = sorted(reading.problems, key=lambda problem: (problem.line or 0, problem.key))
        raise InvalidConfigError(path, problems)
    return config


def _syntax_error(error: tomllib.TOMLDecodeError, document: str) -> ConfigError:
    text = str(error)
    at = _AT_LINE.search(text)
    reason = _AT_LINE.sub("", text)
    if at is None:
        return ConfigError("", None, f"is not valid TOML: {reason}")
    line, column = int(at[1]), int(at[2])
    there = document.split("\n")[line - 1][column - 1 : column]
    if there and not there.isascii():
        # Word processors and web pages use quotation marks and spaces that only look like ASCII ones.
        reason += f"; the character there is {unicodedata.name(there, ascii(there))}"
    else:
        reason += next((f"; {hint}" for complaint, hint in _HINTS if complaint in reason), "")
    return ConfigError("", line, f"is not valid TOML: {reason} (column {column})")


class _Reading:
    """One validation pass over a document collects all problems instead of stopping at the first."""

    def __init__(self, positions: Positions, environment: Mapping[str, str]) -> None:
        self._positions = positions
        self._environment = environment
        self._unusable: set[Key] = set()
        self.problems: list[ConfigError] = []

    def read(self, tables: dict[str, Any]) -> Config | None:
        """Validate the parsed TOML tables and return the configuration, or None if there are problems."""
        values = {name: self._section(name, SECTIONS[name], table) for name, table in self._known(tables)}
        config = self._validated(values)
        for conflict in conflicts(config):
            if self._unusable.isdisjoint((conflict.key, *conflict.involves)):
                line = (
                    self._positions.element_line(conflict.key, conflict.element)
                    if conflict.element is not None
                    else None
                )
                self._add(conflict.key, conflict.reason, line)
        config = self._with_secret_files(config)
        return None if self.problems else config

    def _add(self, key: tuple[str, ...], reason: str, line: int | None = None) -> None:
        self.problems.append(ConfigError(".".join(key), line or self._positions.line(key), reason))

    def _known(self, tables: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
        known = []
        for name, table in tables.items():
            if name not in SECTIONS:
                self._add((name,), unknown_section(name, is_table=isinstance(table, dict)))
            elif not isinstance(table, dict):
                self._add((name,), f"must be a section: write [{name}] on a line of its own")
                self._unusable.update((name, key) for key in SECTIONS[name].model_fields)
            else:
                known.append((name, table))
        if "node" not in tables:
            self._add(("node",), 'is missing: a node needs at least [node] with id = "a-name"')
            self._unusable.add(("node", "id"))
        return known

    def _section(self, name: str, model: type[Section], table: dict[str, Any]) -> dict[str, Any]:
        values = {}
        for key, value in table.items():
            if key not in model.model_fields:
                self._add((name, key), unknown_key(name, key))
                continue
            try:
                values[key] = self._expanded(model, key, value)
            except ValueError as error:
                self._add((name, key), str(error))
                self._unusable.add((name, key))
        return values

    def _expanded(self, model: type[Section], key: str, value: object) -> object:
        if isinstance(value, list):
            return [expand(item, self._environment) if isinstance(item, str) else item for item in value]
        if isinstance(value, dict):
            return {name: self._expanded(model, key, item) for name, item in value.items()}
        if not isinstance(value, str):
            return value
        expanded = expand(value, self._environment)
        if is_reference(value) and wants_scalar(model.model_fields[key].annotation):
            return as_scalar(expanded)
        return expanded

    def _validated(self, values: dict[str, dict[str, Any]]) -> Config:
        """Return the configuration without its invalid values, so that the other keys can be checked too."""
        try:
            return Config.model_validate(self._with_placeholder(values))
        except ValidationError as error:
            for detail in error.errors(include_url=False):
                section, key = str(detail["loc"][0]), str(detail["loc"][1])
                self._unusable.add((section, key))
                values.get(section, {}).pop(key, None)
                line = None
                if len(detail["loc"]) > 2 and isinstance(detail["input"], str):
                    line = self._positions.element_line((section, key), detail["input"])
                self._add((section, key), describe(section, key, detail), line)
            return self._validated(values)

    def _with_placeholder(self, values: dict[str, dict[str, Any]]) -> dict[str, dict[str, Any]]:
        if ("node", "id") not in self._unusable:
            return {"node": {}, **values}
        return {**values, "node": {**values.get("node", {}), "id": "unknown"}}

    def _with_secret_files(self, config: Config) -> Config:
        updates: dict[str, Section] = {}
        for section, key in SECRET_KEYS:
            values: Section = getattr(config, section)
            path: Path | None = getattr(values, f"{key}_file")
            if path is None or (section, f"{key}_file") in self._unusable:
                continue
            content = self._secret_file((section, f"{key}_file"), path)
            if content is not None:
                updates[section] = updates.get(section, values).model_copy(update={key: SecretStr(content)})
        return config.model_copy(update=updates)

    def _secret_file(self, key: Key, path: Path) -> str | None:
        try:
            content = read_typed(path).removesuffix("\n")
        except OSError as error:
            self._add(key, f"{path} cannot be read: {error.strerror}")
        except OtherEncoding as error:
            self._add(key, f"{path} {error.reason}")
        else:
            least = MINIMUM_SECRET_CHARACTERS if key[0] == "cluster" else 1
            if len(content) >= least:
                return content
            self._add(key, f"{path} holds {counted(len(content), 'character')}: at least {least} are needed")
        return None
