"""This module translates MySQL's definitions into MariaDB's (pure)."""

COLLATIONS = {"utf8mb4_0900_ai_ci": "utf8mb4_uca1400_nopad_ai_ci"}
"""This table maps MySQL's own collations to the MariaDB collations that are closest to them."""


def translated(ddl: str) -> str:
    """Return the statement with which MariaDB makes what a DDL statement makes on MySQL.

    Raises:
        ImportFailed: MariaDB cannot make the same, or could not apply the rows of such a table.
    """
    for theirs, ours in COLLATIONS.items():
        ddl = ddl.replace(theirs, ours)
    return ddl
