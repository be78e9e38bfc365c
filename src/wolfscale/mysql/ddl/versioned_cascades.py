"""These rules detect foreign keys that change the rows of a system-versioned table (pure).

MariaDB does not log the rows that a foreign key's CASCADE or SET NULL changes. Each server's InnoDB changes
them itself and writes their history, and a replica uses different microseconds than the leader (observed on
MariaDB 10.11). So `ROW END` of the old row and `ROW START` of the new row differ. If the table has no primary
key, replicas cannot find such a row again, and stop.
"""

from collections.abc import Sequence

from wolfscale.mysql.lexer import Token

_RULES = "('CASCADE', 'SET NULL')"


def is_versioned(tokens: Sequence[Token]) -> bool:
    """Return whether a CREATE or ALTER TABLE gives the table system versioning."""
    words = [token.word for token in tokens]
    return any(
        three in (("WITH", "SYSTEM", "VERSIONING"), ("ADD", "SYSTEM", "VERSIONING"), ("AS", "ROW", "START"))
        for three in zip(words, words[1:], words[2:], strict=False)
    )


def cascades(tokens: Sequence[Token]) -> bool:
    """Return whether a CREATE or ALTER TABLE gives the table a foreign key with CASCADE or SET NULL."""
    words = [token.word for token in tokens]
    return any(
        one == "ON"
        and two in ("DELETE", "UPDATE")
        and (three == "CASCADE" or (three, four) == ("SET", "NULL"))
        for one, two, three, four in zip(words, words[1:], words[2:], [*words[3:], ""], strict=False)
    )


def cascades_in_history(tokens: Sequence[Token]) -> bool:
    """Return whether one statement gives a table both system versioning and a cascading foreign key."""
    head = [token.word for token in tokens[:6]]
    if head[:1] not in (["CREATE"], ["ALTER"]) or "TABLE" not in head:
        return False
    return is_versioned(tokens) and cascades(tokens)


def cascades_query(schema: str, name: str) -> str:
    """Build a query that returns a row if a table has a foreign key with CASCADE or SET NULL.

    Args:
        schema: a SQL expression for the table's schema.
        name: the table name as a SQL literal.
    """
    return (
        f"SELECT 1 FROM information_schema.REFERENTIAL_CONSTRAINTS WHERE CONSTRAINT_SCHEMA={schema} AND "
        f"TABLE_NAME={name} AND (DELETE_RULE IN {_RULES} OR UPDATE_RULE IN {_RULES}) LIMIT 1"
    )


def versioned_query(schema: str, name: str) -> str:
    """Build a query that returns a row if a table is system-versioned; `schema` and `name` are SQL."""
    return (
        f"SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA={schema} AND TABLE_NAME={name} "
        "AND TABLE_TYPE='SYSTEM VERSIONED' LIMIT 1"
    )
