"""A session's variables determine the dialect in which the proxy parses its SQL (pure)."""

import functools
from typing import NamedTuple

from wolfscale.mysql.ddl.table_definitions import LOSSY_MODES
from wolfscale.mysql.lexer import LexerMode, is_multibyte_unsafe


class Dialect(NamedTuple):
    """A dialect says how to parse a session's SQL; `SettingsTracker` and `RoutingFacts` use its fields."""

    mode: LexerMode
    character_set: str
    loses_table_options: bool
    foreign_syntax: str


# Most sessions use one of a few dialects.
@functools.lru_cache(maxsize=64)
def dialect(
    sql_mode: bytes, character_set_client: bytes, *, auto_is_null: bool, escapes: bool, server_version: int
) -> Dialect:
    """Derive the dialect from a session's variables.

    Args:
        sql_mode: the value that the server has reported.
        character_set_client: the value that the server has reported.
        auto_is_null: whether sql_auto_is_null is on.
        escapes: whether the server's status flags lack NO_BACKSLASH_ESCAPES.
        server_version: the version number in the format of executable comments.
    """
    modes = sql_mode.decode("latin-1").upper().split(",")
    name = character_set_client.decode("latin-1")
    character_set = name if is_multibyte_unsafe(name) else ""
    foreign_syntax = ""
    if "ORACLE" in modes:
        foreign_syntax = "the session has sql_mode = ORACLE"
    elif character_set:
        foreign_syntax = f"the session's character set is {character_set}"
    elif auto_is_null:
        foreign_syntax = "sql_auto_is_null is on, so IS NULL may read the last insert id"
    mode = LexerMode.of(",".join(modes if escapes else [*modes, "NO_BACKSLASH_ESCAPES"]), server_version)
    return Dialect(mode, character_set, not set(LOSSY_MODES).isdisjoint(modes), foreign_syntax)
