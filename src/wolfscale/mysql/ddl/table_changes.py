"""These rules detect an ALTER TABLE that would fill or number rows differently on each server (pure).

MariaDB logs ALTER TABLE as a statement even with row-based logging. Each server therefore fills a new column
itself, for example with its own UUIDs, and nothing reports the difference. The same holds when the statement
numbers rows (AUTO_INCREMENT) or keeps one of several duplicates (IGNORE): InnoDB scans a table without a key
in local insertion order, and replicas insert in commit order (observed on MariaDB 10.11).
"""

import itertools
from collections.abc import Iterator, Sequence

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import Token, TokenKind, words_of

_FUNCTIONS = frozenset(
    {
        *(
            "UUID",
            "UUID_SHORT",
            "UUID_V4",
            "UUID_V7",
            "SYS_GUID",
            "RAND",
            "RANDOM_BYTES",
            "ENCRYPT",
            "SYSDATE",
            "BENCHMARK",
            "SLEEP",
        ),
        *("LAST_INSERT_ID", "FOUND_ROWS", "ROW_COUNT", "CONNECTION_ID"),
        *("USER", "SESSION_USER", "SYSTEM_USER", "CURRENT_USER", "CURRENT_ROLE", "VERSION", "LOAD_FILE"),
        *("GET_LOCK", "RELEASE_LOCK", "RELEASE_ALL_LOCKS", "IS_FREE_LOCK", "IS_USED_LOCK"),
        # Without a second argument, WEEK uses the session's default_week_format, which is not logged.
        "WEEK",
    }
)
_TRANSACTION_TYPES = frozenset({"BIGINT", "INT8"})
_BEFORE_NAMES = ("TABLE", "EXISTS", ".")
_END = Token(kind=TokenKind.SYMBOL, value="", word="", start=0, end=0)
_WITHOUT_PARENTHESES = frozenset({"CURRENT_USER", "CURRENT_ROLE", "@", "@@"})
_SEQUENCE_READS = frozenset(
    {
        ("NEXTVAL", "("),
        ("LASTVAL", "("),
        ("SETVAL", "("),
        ("VALUE", "FOR"),
        (".", "NEXTVAL"),
        (".", "CURRVAL"),
    }
)


def has_nondeterministic_default(tokens: Sequence[Token]) -> bool:
    """Return whether an ALTER TABLE adds a column whose default may differ between servers."""
    head = [token.word for token in tokens[:5]]
    if head[:1] != ["ALTER"] or "TABLE" not in head:
        return False
    for item in Cursor(tokens).items():
        words = [token.word for token in item]
        if "ADD" not in words or "DEFAULT" not in words:
            continue
        if differs_between_servers(item[words.index("DEFAULT") + 1 :]):
            return True
    return False


def differs_between_servers(tokens: Sequence[Token]) -> bool:
    """Return whether the tokens contain an expression whose value differs between servers."""
    return reads_sequence(tokens) or any(
        token.word in _WITHOUT_PARENTHESES or (token.word in _FUNCTIONS and following.word == "(")
        for token, following in _with_following(tokens)
    )


def reads_sequence(tokens: Sequence[Token]) -> bool:
    """Return whether the tokens contain a function of a sequence."""
    return not _SEQUENCE_READS.isdisjoint(itertools.pairwise(token.word for token in tokens))


def counts_transactions(tokens: Sequence[Token]) -> bool:
    """Return whether DDL defines ROW START or ROW END columns that hold InnoDB transaction ids.

    Each server assigns its own transaction ids and writes those into the rows, even with row-based logging.
    """
    if not tokens or tokens[0].word not in ("CREATE", "ALTER"):
        return False
    has_type, before = False, ""
    for token, following in _with_following(tokens):
        if token.word == "ROW" and following.word in ("START", "END") and before == "AS" and has_type:
            return True
        has_type = token.word in _TRANSACTION_TYPES or (has_type and token.word != ",")
        before = token.word
    return False


def exchanges_file(tokens: Sequence[Token]) -> bool:
    """Return whether an ALTER TABLE imports or discards a tablespace, whose file only one server has."""
    return (
        [token.word for token in tokens[:1]] == ["ALTER"]
        and "TABLESPACE" in (words := words_of(tokens))
        and not words.isdisjoint(("DISCARD", "IMPORT"))
    )


def depends_on_order(tokens: Sequence[Token]) -> bool:
    """Return whether an ALTER TABLE numbers rows or drops duplicates, and so depends on the row order.

    Args:
        tokens: the tokens of that one statement.
    """
    words = [token.word for token in tokens]
    if "SERIAL" in words or "IGNORE" in words[:4]:
        return True
    # AUTO_INCREMENT = 5 only sets the next value for new rows.
    return any(
        token.word == "AUTO_INCREMENT" and following.word != "=" and following.kind is not TokenKind.NUMBER
        for token, following in _with_following(tokens)
    )


def numbered_column(tokens: Sequence[Token]) -> str | None:
    """Return the existing column that an ALTER TABLE makes AUTO_INCREMENT, or None if more depends on order.

    MODIFY id INT AUTO_INCREMENT and CHANGE no id SERIAL number only the rows that have no value yet, each
    continuing from the highest value before it.

    Args:
        tokens: the tokens of one statement for which `depends_on_order` is true.
    """
    if "IGNORE" in [token.word for token in tokens[:4]]:
        return None
    columns = [_changed_column(item) for item in Cursor(tokens).items() if depends_on_order(item)]
    # MariaDB allows only one AUTO_INCREMENT column.
    return columns[0] if len(columns) == 1 else None


HEAP_ENGINES = "'MyISAM','Aria','MEMORY'"
"""These engines store rows wherever there is room, whatever the keys; a repair changes that order."""


def order_query(schema: str, name: str) -> str:
    """Build a query that returns a row if a table's rows may be in a different order on each server.

    Args:
        schema: a SQL expression for the table's schema.
        name: the table name as a SQL literal.
    """
    this = f"TABLE_SCHEMA={schema} AND TABLE_NAME={name}"
    return (
        f"SELECT 1 FROM information_schema.TABLES WHERE {this} AND "
        f"(ENGINE IN ({HEAP_ENGINES}) OR ENGINE='InnoDB' AND NOT EXISTS "
        f"(SELECT 1 FROM information_schema.STATISTICS WHERE {this} AND NON_UNIQUE=0 "
        "GROUP BY INDEX_NAME HAVING INDEX_NAME='PRIMARY' OR "
        # InnoDB does not store rows in the order of a unique key on a prefix or a hash.
        "MAX(NULLABLE='YES' OR SUB_PART IS NOT NULL OR INDEX_TYPE='HASH')=0)) LIMIT 1"
    )


def _changed_column(item: Sequence[Token]) -> str | None:
    """Return the column of a MODIFY or CHANGE clause, which may be preceded by ALTER TABLE and its name."""
    for place, token in enumerate(item):
        if token.word in ("MODIFY", "CHANGE") and not (place and item[place - 1].word in _BEFORE_NAMES):
            cursor = Cursor(item, place + 1)
            cursor.accept("COLUMN")
            cursor.accept("IF", "EXISTS")
            return None if cursor.is_at_end else item[cursor.at].value
        if token.word in ("ADD", "("):
            break
    return None


def _with_following(tokens: Sequence[Token]) -> Iterator[tuple[Token, Token]]:
    return itertools.pairwise(itertools.chain(tokens, [_END]))
