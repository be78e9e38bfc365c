"""Each configuration error has a key, a line number and a reason."""

from collections.abc import Sequence
from pathlib import Path

from wolfscale.errors import WolfScaleError


class ConfigError(WolfScaleError):
    """One setting in the configuration cannot be used.

    Attributes:
        key: the key as the user would search for it, e.g. `cluster.peers`; empty for the file as a whole.
        line: the key's line in the file, from 1; None if the key is not in the file.
        reason: the problem and its fix, which never includes the value of a secret.
    """

    def __init__(self, key: str, line: int | None, reason: str) -> None:
        self.key = key
        self.line = line
        self.reason = reason
        super().__init__(self.describe())

    def describe(self) -> str:
        """Return the configuration problem as one line: `line 7: cluster.peers: ...`."""
        where = [f"line {self.line}"] if self.line is not None else []
        return ": ".join([*where, *([self.key] if self.key else []), self.reason])


class InvalidConfigError(ConfigError):
    """A configuration file has at least one problem; the error lists all problems in the file's order.

    Attributes:
        path: the configuration file.
        problems: all problems found; this error takes its key, line and reason from the first.
    """

    def __init__(self, path: Path, problems: Sequence[ConfigError]) -> None:
        self.path = path
        self.problems = tuple(problems)
        first = self.problems[0]
        super().__init__(first.key, first.line, first.reason)
        self.args = (self.describe(),)

    def describe(self) -> str:
        """Return one line per problem, starting with `file:line`, which editors and terminals recognize."""
        lines = []
        for problem in self.problems:
            where = str(self.path) if problem.line is None else f"{self.path}:{problem.line}"
            lines.append(": ".join([where, *([problem.key] if problem.key else []), problem.reason]))
        return "\n".join(lines)


class SecretMissingError(ConfigError):
    """A joining node has no cluster secret to authenticate with; the reason says where to put the secret."""
