"""These rules say which diagnostics of earlier statements a statement reads, and which it preserves (pure).

ROW_COUNT() always refers to the last statement. FOUND_ROWS() and the warnings may come from an older
statement, which may have run on another server. `tests/proxy/execution/test_diagnostics_mariadb.py` checks
these rules against MariaDB.
"""

from collections.abc import Sequence
from enum import IntFlag

from wolfscale.mysql.changed_tables import without_settings
from wolfscale.mysql.lexer import Token, TokenKind, words_of
from wolfscale.proxy.sql.scanner import MAX_QUERY_TOKENS, QUERY_WORDS
from wolfscale.proxy.sql.splitting import is_compound


class Asked(IntFlag):
    """These flags name the diagnostics of earlier statements that a statement reads."""

    NOTHING = 0
    FOUND_ROWS = 1
    ROW_COUNT = 2
    WARNINGS = 4
    """The statement reads the warnings, the errors or their counts."""


_FUNCTIONS = {"FOUND_ROWS": Asked.FOUND_ROWS, "ROW_COUNT": Asked.ROW_COUNT}
_VARIABLES = frozenset({"WARNING_COUNT", "ERROR_COUNT"})
_QUERIES = frozenset({"SELECT", "WITH", "("})
_CHANGES = frozenset({"INSERT", "REPLACE", "UPDATE", "DELETE"})
_EXPLAINING = frozenset({"EXPLAIN", "DESCRIBE", "DESC"})
_UNSEEN = frozenset({"CALL", "EXECUTE"})
_DIRECT_SHOWS = frozenset(
    {
        *("CREATE", "GRANTS", "PRIVILEGES", "PROFILES", "ENGINE", "WARNINGS", "ERRORS", "PROCESSLIST"),
        *("MASTER", "SLAVE", "BINARY", "BINLOG", "RELAYLOG", "AUTHORS", "CONTRIBUTORS"),
    }
)
"""MariaDB executes these SHOW statements without querying an information_schema table."""
_TABLE_WORDS = frozenset({"TABLE", "TABLES", "VIEW", "INDEX", "SEQUENCE", "TRIGGER"})
_DEFINITIONS = frozenset({"CREATE", "ALTER", "DROP", "RENAME", "SHOW"})
_WITHOUT_TABLES = frozenset(
    {
        *("BEGIN", "START", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE", "XA", "UNLOCK", "USE", "FLUSH"),
        *("GRANT", "REVOKE", "PREPARE", "DEALLOCATE", "GET", "HELP"),
    }
)


def asked_by(tokens: Sequence[Token]) -> Asked:
    """Return the diagnostics of earlier statements that one statement reads."""
    words = [token.word for token in tokens]
    if words[0] == "GET":
        return Asked.WARNINGS | (Asked.ROW_COUNT if "ROW_COUNT" in words else Asked.NOTHING)
    if words[0] == "SHOW" and words[1:2] in (["WARNINGS"], ["ERRORS"], ["COUNT"]):
        return Asked.WARNINGS
    asked = Asked.NOTHING
    for number, word in enumerate(words):
        if word in _FUNCTIONS and words[number + 1 : number + 2] == ["("]:
            asked |= _FUNCTIONS[word]
        elif word in _VARIABLES and number and words[number - 1] in ("@@", "."):
            asked |= Asked.WARNINGS
    return asked


def keeps_found_rows(tokens: Sequence[Token]) -> bool:
    """Return whether a statement leaves FOUND_ROWS() unchanged."""
    first, second = _first_words(tokens)
    if first == "SHOW":
        return second in _DIRECT_SHOWS
    if first in _EXPLAINING:
        return second in _CHANGES or (second in _QUERIES and _names_table(tokens))
    if first in _QUERIES or first in _UNSEEN or is_compound(tokens):
        return False
    return "SELECT" not in words_of(tokens) or "VIEW" in _head(tokens)


def keeps_warnings(tokens: Sequence[Token]) -> bool:
    """Return whether a statement uses no table, and so keeps older warnings unless it causes new ones."""
    first, second = _first_words(tokens)
    if is_compound(tokens):
        return first in ("CREATE", "ALTER") and _TABLE_WORDS.isdisjoint(_head(tokens))
    # The scanner may have dropped the FROM of these statements.
    inner = (without_settings(tokens) or tokens) if first == "SET" else tokens
    verb = inner[0].word
    if (
        verb in _CHANGES
        or verb in ("LOAD", "CALL")
        or (verb in QUERY_WORDS and len(inner) > MAX_QUERY_TOKENS)
    ):
        return False
    if first == "SHOW" and second not in _DIRECT_SHOWS | {"COUNT"}:
        return False
    if first in _DEFINITIONS:
        return _TABLE_WORDS.isdisjoint(_head(tokens))
    if first in _EXPLAINING and second not in _QUERIES:
        return False
    if first in _QUERIES | _EXPLAINING | {"VALUES", "SET", "DO"}:
        return not _names_table(tokens)
    return first in _WITHOUT_TABLES


def _first_words(tokens: Sequence[Token]) -> tuple[str, str]:
    return tokens[0].word, tokens[1].word if len(tokens) > 1 else ""


def _head(tokens: Sequence[Token]) -> set[str]:
    return {token.word for token in tokens[:6] if token.kind is TokenKind.WORD}


def _names_table(tokens: Sequence[Token]) -> bool:
    """Return whether a query uses a table or a sequence; the FROM in a function like EXTRACT is ignored."""
    in_query = [True]
    for number, token in enumerate(tokens):
        following = tokens[number + 1].word if number + 1 < len(tokens) else ""
        match token.word:
            case "(":
                in_query.append(following in _QUERIES)
            case ")" if len(in_query) > 1:
                in_query.pop()
            case "FROM" if in_query[-1] and following != "DUAL":
                return True
            case "NEXTVAL" | "SETVAL" | "LASTVAL":
                return True
            case "NEXT" | "PREVIOUS" if following == "VALUE":
                return True
    return False
