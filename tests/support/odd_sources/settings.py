"""A generated source has some of these settings."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Oddity:
    """An oddity is a setting that applications notice.

    Attributes:
        values: its unusual values.
        shown_by: statements, separated by "; ", whose results depend on it.
        is_narrow: whether no other probe depends on it, so that its remedy may be left out.
        is_option: whether the source gets it at its start, and not by SET GLOBAL.
    """

    name: str
    values: tuple[object, ...]
    shown_by: str
    is_narrow: bool = False
    is_option: bool = False


_SEARCH = "SELECT id FROM texts WHERE MATCH (body) AGAINST ('{}' IN BOOLEAN MODE) ORDER BY id"
_NEW_TABLE = "CREATE TABLE new (at TIMESTAMP, s CHAR(1) CHARSET utf8); SHOW CREATE TABLE new; DROP TABLE new"
_TICKETS = "INSERT INTO tickets VALUES (), () RETURNING id"
_TEXT = "SELECT HEX(CONVERT('Müller' USING utf8mb4)), COLLATION('')"
_COUNTING = "WITH RECURSIVE r AS (SELECT 1 n UNION SELECT n + 1 FROM r WHERE n < 1500) SELECT MAX(n) FROM r"
_MODES = ("", "ANSI_QUOTES,PIPES_AS_CONCAT", "TRADITIONAL", "NO_BACKSLASH_ESCAPES", "ONLY_FULL_GROUP_BY")

ODDITIES = (
    Oddity("init_connect", ("SET NAMES utf8mb4", "SET NAMES utf8mb3; SET sql_notes = 0"), _TEXT),
    Oddity("character_set_client_handshake", (0,), _TEXT, is_option=True),
    Oddity("auto_increment_increment", (2, 10), _TICKETS),
    Oddity("auto_increment_offset", (2,), _TICKETS),
    Oddity("sql_mode", _MODES, r"""SELECT 1 || 0, 'a\\b'; SELECT "id" FROM texts ORDER BY id"""),
    Oddity("innodb_ft_min_token_size", (1, 2), _SEARCH.format("tv"), is_narrow=True, is_option=True),
    Oddity("innodb_ft_enable_stopword", (0,), _SEARCH.format("who"), is_narrow=True, is_option=True),
    Oddity("div_precision_increment", (0, 8), "SELECT 1 / 3"),
    Oddity("default_week_format", (3, 6), "SELECT WEEK('2026-01-01')"),
    Oddity("default_regex_flags", ("UNGREEDY",), "SELECT REGEXP_SUBSTR('aaa', 'a+')", is_narrow=True),
    Oddity("group_concat_max_len", (8, 1 << 24), "SELECT LENGTH(GROUP_CONCAT(SPACE(2e6)))", is_narrow=True),
    Oddity("lc_time_names", ("de_DE", "fr_FR"), "SELECT MONTHNAME('2026-05-01')", is_narrow=True),
    Oddity("max_recursive_iterations", (5, 9000), _COUNTING, is_narrow=True),
    Oddity("max_sp_recursion_depth", (9,), "CALL descend(3)", is_narrow=True),
    Oddity("tx_isolation", ("READ-COMMITTED", "SERIALIZABLE"), "SELECT @@tx_isolation", is_narrow=True),
    Oddity("collation_server", ("latin1_german1_ci", "utf8mb4_bin"), "SELECT @@collation_server"),
    Oddity("wait_timeout", (600,), "SELECT @@wait_timeout", is_narrow=True),
    Oddity("max_statement_time", (90.5,), "SELECT @@max_statement_time", is_narrow=True),
    Oddity("explicit_defaults_for_timestamp", (0,), _NEW_TABLE),
    Oddity("old_mode", ("",), _NEW_TABLE),
    Oddity("sql_quote_show_create", (0,), _NEW_TABLE),
    Oddity("autocommit", (0,), f"{_TICKETS}; ROLLBACK; SELECT COUNT(*) FROM tickets"),
    Oddity("completion_type", ("CHAIN",), "BEGIN; COMMIT; SELECT @@in_transaction"),
    Oddity("sql_safe_updates", (1,), "UPDATE texts SET body = body"),
    Oddity("sql_select_limit", (2,), "SELECT id FROM texts ORDER BY id"),
    Oddity("sql_auto_is_null", (1,), "INSERT INTO tickets VALUES (); SELECT * FROM tickets WHERE id IS NULL"),
)

ZONES = (
    ("UTC", "SYSTEM"),
    ("JST-9", "SYSTEM"),
    ("UTC", "-03:30"),
    ("JST-9", "+05:45"),
    ("UTC", "Europe/Berlin"),
)
"""Each pair is the zone of a source's machine, and its time_zone."""
