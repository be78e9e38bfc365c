"""This module finds the privileges that the account on the source lacks (pure).

Trying would not show them: a server hides the triggers, events and routines that an account may not read.
"""

from collections.abc import Iterable, Iterator, Sequence

from wolfscale.importing.check.finding import Finding
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.mysql.literals import identifier

_GLOBAL = ("SELECT", "REPLICATION SLAVE", "REPLICATION CLIENT")
"""SELECT must be global for the accounts and for the bodies of routines."""
_ON_DATABASES = ("SHOW VIEW", "TRIGGER", "EVENT")
_SYNONYMS = {
    "BINLOG MONITOR": "REPLICATION CLIENT",
    "FLUSH_TABLES": "RELOAD",
    "REPLICATION REPLICA": "REPLICATION SLAVE",
}
_EVERYWHERE = ""


def privilege_findings(
    grants: Iterable[str], account: str, databases: Sequence[str], *, is_mysql: bool
) -> Iterator[Finding]:
    """Yield a finding if privileges are missing.

    Args:
        grants: the account's own SHOW GRANTS, which includes the roles that are active.
        account: the account, as CURRENT_USER() shows it.
        databases: the databases to import.
        is_mysql: whether the source is MySQL, which takes a lock for each snapshot.
    """
    held = {each for grant in grants for each in _privileges(grant)}

    def has(privilege: str, database: str) -> bool:
        granted = any(
            ("GRANT", name, level) in held
            for name in (privilege, "ALL PRIVILEGES")
            for level in (_EVERYWHERE, database)
        )
        return granted and ("REVOKE", privilege, database) not in held

    missing = [name for name in (*_GLOBAL, *["RELOAD"] * is_mysql) if not has(name, _EVERYWHERE)]
    missing += [
        name
        for name in ("SELECT", *_ON_DATABASES)
        if name not in missing and not all(has(name, database) for database in databases)
    ]
    if missing:
        user, _, host = account.rpartition("@")
        yield Finding(
            f"the account {account} lacks privileges on the source, so this check may have missed more",
            f"on the source: GRANT {', '.join(missing)} ON *.* TO {identifier(user)}@{identifier(host)}",
        )


def _privileges(grant: str) -> Iterator[tuple[str, str, str]]:
    """Yield the verb, each privilege and the database of a GRANT, or of MySQL's partial REVOKE."""
    tokens = tokenize(grant, LexerMode()).tokens
    words = [token.word for token in tokens]
    on = words.index("ON") if "ON" in words else 0
    if on and words[on + 2 : on + 4] == [".", "*"]:
        database = _EVERYWHERE if words[on + 1] == "*" else tokens[on + 1].value.replace("\\_", "_")
        for name in " ".join(words[1:on]).split(" , "):
            yield words[0], _SYNONYMS.get(name, name), database
