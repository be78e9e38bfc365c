"""These rules say whether the source's value of a variable could weaken the cluster's security (pure)."""

import math
import tomllib
from importlib.resources import files

from wolfscale.mysql.variables import Names

_RULES = tomllib.loads(files(__package__).joinpath("variables.toml").read_text(encoding="utf-8"))["security"]
_GUARDING, _HIGHER, _LOWER, _ZERO_IS_ENDLESS = (
    Names(_RULES[each]) for each in ("guarding", "stricter_if_higher", "stricter_if_lower", "zero_is_endless")
)
_LEVELS = ("OFF", "NO", "SUPER", "REPLICATION", "YES", "ON", "FORCE")
"""The words that such variables take are in rising order here."""
NEEDED_MODE = "NO_AUTO_CREATE_USER"
"""Without this part of `sql_mode`, a GRANT to a mistyped name creates an account without a password."""


def may_weaken(name: str, wanted: str, current: str) -> bool:
    """Return whether a variable guards the cluster, and the wanted value is not known to be as strict."""
    if name in _RULES["weakest"]:
        return bool(current != _RULES["weakest"][name])
    if name not in _HIGHER and name not in _LOWER:
        return name in _GUARDING
    new, old = _level(name, wanted), _level(name, current)
    if new is None or old is None:
        return True
    return new < old if name in _HIGHER else new > old


def _level(name: str, value: str) -> float | None:
    if value.isdecimal():
        return math.inf if name in _ZERO_IS_ENDLESS and not int(value) else int(value)
    return _LEVELS.index(value) if value in _LEVELS else None
