"""No client may change the tables on which the nodes depend, whatever its privileges (pure).

A global privilege cannot be taken away for one schema, so MariaDB cannot keep a superuser from them. The
usual mistake is to restore a dump that was made with --all-databases.
"""

import itertools
import re
from collections.abc import Iterator, Sequence

from wolfscale.mysql.changed_tables import TableName, tables_in_definition
from wolfscale.mysql.cursor import NAME_KINDS
from wolfscale.mysql.lexer import Token, TokenKind, words_of
from wolfscale.mysql.names import as_utf8, lower_case
from wolfscale.proxy.rules.refusals import NODE_ACCOUNT, Refusal, statements_in
from wolfscale.proxy.sql.table_references import keywords

mentions_own_tables = re.compile(rb"\b(?:mysql|wolfscale)\b", re.IGNORECASE).search
"""This function finds the names without which SQL cannot reach these tables from another schema."""

_OWN_SCHEMA = Refusal(
    "the nodes maintain the schema wolfscale and mysql.gtid_slave_pos; load a dump that has them with "
    "`wolfscale import dump FILE`"
)
_SYSTEM_TABLE = Refusal(
    "the nodes need MariaDB's system tables. If this is a dump of --all-databases, what it has loaded so far "
    "is incomplete, views included: drop those databases, and run `wolfscale import dump FILE` on a node's "
    "machine, which also brings the accounts"
)
_ALL_ACCOUNTS = Refusal("it would change the node's own account too; use ALTER USER or DROP USER")

_ACCOUNT_TABLES = frozenset({"global_priv", "user"})
_SYSTEM_TABLES = _ACCOUNT_TABLES | {
    *("column_stats", "columns_priv", "db", "event", "func", "help_category", "help_keyword"),
    *("help_relation", "help_topic", "index_stats", "innodb_index_stats", "innodb_table_stats", "plugin"),
    *("proc", "procs_priv", "proxies_priv", "roles_mapping", "servers", "table_stats", "tables_priv"),
    *("time_zone", "time_zone_leap_second", "time_zone_name", "time_zone_transition"),
    *("time_zone_transition_type", "transaction_registry"),
}
_MODIFIERS = frozenset({"LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE", "HISTORY", "INTO"})
_BEFORE_TABLE = frozenset({",", "FROM", "USING", "JOIN", "STRAIGHT_JOIN"})
_AFTER_TABLES = frozenset({"SET", "WHERE", "ORDER", "RETURNING", "SELECT", "ON"})


def own_tables_refusal(tokens: Sequence[Token], schema: str, node_account: str) -> Refusal | None:
    """Return the refusal for SQL that would change what the nodes depend on, or None if it would not.

    Args:
        tokens: the tokens of any number of statements.
        schema: the session's default schema.
        node_account: the name of the node's own account.
    """
    for statement in statements_in(tokens):
        words = [token.word for token in statement[:4]]
        if words[0] == "USE" and len(statement) > 1:
            schema = statement[1].value
        removes = words[0] in ("DROP", "RENAME") or words[:3] == ["CREATE", "OR", "REPLACE"]
        if removes and {"DATABASE", "SCHEMA"}.intersection(words[1:4]):
            if any(token.name in ("MYSQL", "WOLFSCALE") for token in statement):
                return _SYSTEM_TABLE
            continue
        defined = () if words[0] in ("OPTIMIZE", "REPAIR") else tables_in_definition(statement)
        for table in dict.fromkeys(defined or _tables_of_rows(statement)):
            where, name = (table.schema or schema).lower(), lower_case(as_utf8(table.name))
            if where == "wolfscale" or (where, name) == ("mysql", "gtid_slave_pos"):
                return _OWN_SCHEMA
            if where != "mysql":
                continue
            if defined and name in (_SYSTEM_TABLES if removes else _ACCOUNT_TABLES):
                return _SYSTEM_TABLE
            if name in _ACCOUNT_TABLES and (refusal := _accounts_refusal(statement, node_account)):
                return refusal
    return None


def _accounts_refusal(tokens: Sequence[Token], node_account: str) -> Refusal | None:
    """Return the refusal for a change of the accounts' rows that visibly includes the node's account."""
    if tokens[0].word in ("UPDATE", "DELETE") and "WHERE" not in words_of(tokens):
        return _ALL_ACCOUNTS
    is_named = any(token.kind is TokenKind.STRING and token.value == node_account for token in tokens)
    return NODE_ACCOUNT if node_account and is_named else None


def _tables_of_rows(tokens: Sequence[Token]) -> Iterator[TableName]:
    """Yield the tables whose rows a DML statement changes, and those that an UPDATE or DELETE joins first."""
    words = keywords(tokens)
    first = next((place for place in range(1, len(words)) if words[place] not in _MODIFIERS), len(words))
    if words[0] in ("INSERT", "REPLACE"):
        starts = [first]
    elif words[0] == "LOAD" and "TABLE" in words:
        starts = [words.index("TABLE") + 1]
    elif words[0] in ("UPDATE", "DELETE"):
        places = itertools.takewhile(
            lambda place: words[place] not in _AFTER_TABLES, range(first, len(words))
        )
        starts = [place + 1 for place in places if words[place] in _BEFORE_TABLE]
        starts += [] if words[first : first + 1] == ["FROM"] else [first]
    else:
        return
    for start in starts:
        match tokens[start : start + 3]:
            case [schema, Token(word="."), name]:
                yield TableName(schema.value, name.value)
            case [name, *_] if name.kind in NAME_KINDS:
                yield TableName("", name.value)
