"""These rules say which system variables matter when two servers are compared, and which may hold secrets.

A variable matters unless `variables.toml` says why not, so those of a new version or a plugin are compared.
"""

import re
import tomllib
from fnmatch import translate
from importlib.resources import files


class Names:
    """A set of variables is given by patterns, which are separated by spaces and have * for any text."""

    def __init__(self, *patterns: str) -> None:
        self._pattern = re.compile("|".join(map(translate, " ".join(patterns).split())))

    def __contains__(self, name: str) -> bool:
        return self._pattern.match(name) is not None


_RULES = tomllib.loads(files(__package__).joinpath("variables.toml").read_text(encoding="utf-8"))
_COMPARED, _IGNORED = Names(_RULES["compared"]), Names(*_RULES["ignored"].values())
_SECRET, _NOT_SECRET = Names(_RULES["secret"]), Names(_RULES["not_secret"])


def may_matter(name: str) -> bool:
    """Return whether applications may notice if two servers have different values of a variable."""
    return name in _COMPARED or name not in _IGNORED


def may_be_secret(name: str, value: str) -> bool:
    """Return whether a variable's value may hold a password or a key, so that it must not be shown."""
    return name in _SECRET and name not in _NOT_SECRET and value not in {"", "ON", "OFF"}
