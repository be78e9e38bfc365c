"""This module reads the accounts of MariaDB or MySQL, with the privileges that they have in some databases.

A global privilege, or one on a pattern, is read as a privilege on each of those databases that it covers.
"""

import fnmatch
import glob
import json
import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from wolfscale.importing.source import is_mysql
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.privileges import ADMINISTRATOR_PRIVILEGES

Name = tuple[str, str]
"""An account is named by its user and its host; a role has no host."""

GRANT_OPTION = "GRANT OPTION"
LIMITS = {
    "max_questions": "MAX_QUERIES_PER_HOUR",
    "max_updates": "MAX_UPDATES_PER_HOUR",
    "max_connections": "MAX_CONNECTIONS_PER_HOUR",
    "max_user_connections": "MAX_USER_CONNECTIONS",
    "max_statement_time": "MAX_STATEMENT_TIME",
}

_SPELLINGS = {
    "GRANT": GRANT_OPTION,
    "CREATE TMP TABLE": "CREATE TEMPORARY TABLES",
    "DELETE VERSIONING ROWS": "DELETE HISTORY",
}
_IN_DATABASES = frozenset(
    {"SELECT", "INSERT", "UPDATE", "DELETE", "CREATE", "DROP", "REFERENCES", "INDEX", "ALTER", "EXECUTE"}
    | {"LOCK TABLES", "CREATE VIEW", "SHOW VIEW", "CREATE ROUTINE", "ALTER ROUTINE", "EVENT", "TRIGGER"}
    | {"SHOW CREATE ROUTINE", *_SPELLINGS.values()}
)
_ON_OBJECTS = (
    "SELECT User, Host, Db, 'TABLE', Table_name, '', Table_priv FROM mysql.tables_priv",
    "SELECT User, Host, Db, 'TABLE', Table_name, Column_name, Column_priv FROM mysql.columns_priv",
    "SELECT User, Host, Db, Routine_type, LOWER(Routine_name), '', Proc_priv FROM mysql.procs_priv",
)
_TLS_TYPES = {"": "NONE", "ANY": "SSL", "X509": "X509"}
_TLS_PARTS = {"x509_issuer": "ISSUER", "x509_subject": "SUBJECT", "ssl_cipher": "CIPHER"}
_WILDCARDS = {"%": "*", "_": "?"}


class Level(NamedTuple):
    """Privileges are granted on a database, or on a TABLE or a kind of routine in it."""

    database: str
    kind: str = ""
    name: str = ""

    def __str__(self) -> str:
        if self.kind:
            return f"{self.kind} {identifier(self.database)}.{identifier(self.name)}"
        return f"{identifier(_escaped(self.database))}.*"


class Privilege(NamedTuple):
    """A privilege holds for all of its level, or for one column."""

    name: str
    column: str = ""

    def __str__(self) -> str:
        return f"{self.name} ({identifier(self.column)})" if self.column else self.name


@dataclass(slots=True, kw_only=True)
class Account:
    """This record holds an account or a role.

    Attributes:
        credentials: the plugin and the authentication string of each way to log in.
        options: the clauses of CREATE USER for TLS, limits, the lock and the password's lifetime.
        grants: what is granted on exactly the databases, and on their objects.
        inherited: the privileges that hold in each database by a global grant or a pattern.
        wider: the levels of the grants that reach beyond the databases.
        roles: the roles that are granted, each with whether it has the admin option.
        default_roles: the roles that are active after a login; MariaDB has at most one.
    """

    credentials: tuple[tuple[str, str], ...] = ()
    options: str = ""
    is_expired: bool = False
    is_administrator: bool = False
    grants: dict[Level, set[Privilege]] = field(default_factory=lambda: defaultdict(set))
    inherited: dict[Level, set[Privilege]] = field(default_factory=lambda: defaultdict(set))
    wider: set[str] = field(default_factory=set)
    roles: dict[Name, bool] = field(default_factory=dict)
    default_roles: list[Name] = field(default_factory=list)

    def privileges(self) -> dict[Level, set[Privilege]]:
        """Return all that the account may do in the databases without a role."""
        levels = self.grants.keys() | self.inherited.keys()
        found = {each: self.grants.get(each, set()) | self.inherited.get(each, set()) for each in levels}
        return {level: held for level, held in found.items() if held - {Privilege(GRANT_OPTION)}}


def named(name: Name) -> str:
    """Return the name of an account or a role for a statement."""
    return f"{identifier(name[0])}@{identifier(name[1])}" if name[1] else identifier(name[0])


def account_of(text: str) -> Name:
    """Split a definer, or the result of CURRENT_USER."""
    user, at, host = text.rpartition("@")
    return (user, host) if at else (text, "")


async def read_accounts(connection: Connection, databases: Collection[str]) -> dict[Name, Account]:
    """Read all accounts and roles of a server; MySQL's roles are given the form of MariaDB's."""
    from_mysql = is_mysql(connection)
    details = {}
    if not from_mysql:
        for user, host, text in await _rows(connection, "SELECT User, Host, Priv FROM mysql.global_priv"):
            details[user, host] = json.loads(text, strict=False)
    accounts = {}
    for row in await _mappings(connection, "SELECT * FROM mysql.user"):
        name = row["user"], row["host"]
        accounts[name] = _account(
            row, _mysql_details(row) if from_mysql else details.get(name, {}), databases
        )
    has_patterns = not from_mysql or await connection.value("SELECT @@partial_revokes") == "0"
    patterns: dict[Name, dict[str, set[Privilege]]] = defaultdict(dict)
    for row in await _mappings(connection, "SELECT * FROM mysql.db"):
        patterns[row["user"], row["host"]][row["db"] if has_patterns else _escaped(row["db"])] = _held(row)
    for name in patterns.keys() & accounts.keys():
        _add_patterns(accounts[name], patterns[name], databases, from_mysql=from_mysql)
    for query in _ON_OBJECTS:
        for user, host, database, kind, item, column, listed in await _rows(connection, query):
            if database in databases and listed and (user, host) in accounts:
                held = {Privilege(_spelled(each), column.lower()) for each in listed.split(",")}
                accounts[user, host].grants[Level(database, kind, item)] |= held
    if from_mysql:
        return await _with_mysql_roles(connection, accounts)
    query = "SELECT User, Host, Role, Admin_option FROM mysql.roles_mapping"
    for user, host, role, admin in await _rows(connection, query):
        if (user, host) in accounts and (role, "") in accounts:
            accounts[user, host].roles[role, ""] = admin == "Y"
    return accounts


def _account(row: Mapping[str, str], details: Mapping[str, Any], databases: Collection[str]) -> Account:
    """Make an account from its row of mysql.user, and the JSON that MariaDB has in mysql.global_priv."""
    # An empty alternative stands for the plugin that the account itself names.
    ways = [each or details for each in details.get("auth_or") or [{}]]
    tls = _TLS_TYPES.get(row["ssl_type"]) or " AND ".join(
        f"{word} {literal(row[column])}" for column, word in _TLS_PARTS.items() if row[column]
    )
    limits = " ".join(
        f"{word} {float(row.get(key) or 0):f}".removesuffix(".000000") for key, word in LIMITS.items()
    )
    days = int(details.get("password_lifetime", -1))
    lifetime = {-1: "DEFAULT", 0: "NEVER"}.get(days, f"INTERVAL {days} DAY")
    lock = "LOCK" if details.get("account_locked") else "UNLOCK"
    held = _held(row)
    account = Account(
        credentials=tuple(
            (each.get("plugin") or NATIVE_PASSWORD, each.get("authentication_string", "")) for each in ways
        ),
        options=f"REQUIRE {tls or 'SSL'} WITH {limits} ACCOUNT {lock} PASSWORD EXPIRE {lifetime}",
        is_expired=details.get("password_last_changed") == 0,
        is_administrator=held >= set(map(Privilege, (*ADMINISTRATOR_PRIVILEGES, GRANT_OPTION))),
        wider={"*.*"} if held else set(),
        default_roles=[(details["default_role"], "")] if details.get("default_role") else [],
    )
    for database in databases:
        allowed = _IN_DATABASES - set(details.get("revoked", {}).get(database, ()))
        account.inherited[Level(database)] = {each for each in held if each.name in allowed}
    return account


def _mysql_details(row: Mapping[str, str]) -> dict[str, Any]:
    attributes = json.loads(row.get("user_attributes") or "{}")
    plugin, secret = row["plugin"], row["authentication_string"]
    if attributes.get("multi_factor_authentication"):
        plugin = "multi-factor authentication"
    elif plugin in ("caching_sha2_password", "sha256_password") and not secret:
        plugin = NATIVE_PASSWORD
    return {
        "plugin": plugin,
        "authentication_string": secret,
        "account_locked": row["account_locked"] == "Y",
        "password_lifetime": row["password_lifetime"] or -1,
        "password_last_changed": 0 if row["password_expired"] == "Y" else None,
        "revoked": {
            each["Database"]: [_spelled(name) for name in each["Privileges"]]
            for each in attributes.get("Restrictions", ())
        },
    }


def _add_patterns(
    account: Account, patterns: Mapping[str, set[Privilege]], databases: Collection[str], *, from_mysql: bool
) -> None:
    """Add an account's rows of mysql.db, of which only the most specific one holds for a database."""
    parts = {pattern: re.findall(r"\\?.", pattern, re.DOTALL) for pattern in patterns}

    def rank(pattern: str) -> tuple[bool, int, int, int]:
        wild = [place for place, part in enumerate(parts[pattern]) if part in _WILDCARDS]
        first = wild[0] if wild else 0
        return not wild, first if from_mysql else 0, len(parts[pattern]) - len(wild), first

    ranked = sorted(patterns, key=rank, reverse=True)
    # Unlike a plain regular expression, fnmatch does not backtrack over a row of wildcards.
    globs = {
        each: "".join(_WILDCARDS.get(part) or glob.escape(part[-1]) for part in parts[each])
        for each in ranked
    }
    for database in databases:
        matching = [each for each in ranked if fnmatch.fnmatchcase(database, globs[each])]
        if matching:
            held = account.grants if matching[0] == _escaped(database) else account.inherited
            held[Level(database)] |= patterns[matching[0]]
        # A grant on my_app is a pattern too, but hardly meant as one.
        account.wider |= {
            f"{identifier(each)}.*" for each in matching if each not in (database, _escaped(database))
        }


async def _with_mysql_roles(connection: Connection, accounts: dict[Name, Account]) -> dict[Name, Account]:
    """Make roles of the accounts that are granted to others, or that look like what CREATE ROLE makes."""

    def role(user: str, host: str) -> Name:
        return user if host == "%" else f"{user}@{host}", ""

    granted = set()
    query = "SELECT to_user, to_host, from_user, from_host, with_admin_option FROM mysql.role_edges"
    for user, host, from_user, from_host, admin in await _rows(connection, query):
        if (user, host) in accounts and (from_user, from_host) in accounts:
            accounts[user, host].roles[role(from_user, from_host)] = admin == "Y"
            granted.add((from_user, from_host))
    query = "SELECT user, host, default_role_user, default_role_host FROM mysql.default_roles"
    defaults = {(user, host, role(*rest)) for user, host, *rest in await _rows(connection, query)}
    takes_all = await connection.value("SELECT @@activate_all_roles_on_login") == "1"
    found = {}
    for (user, host), account in accounts.items():
        account.default_roles = [
            each for each in account.roles if takes_all or (user, host, each) in defaults
        ]
        is_role = account.is_expired and "ACCOUNT LOCK" in account.options and not account.credentials[0][1]
        if is_role or (user, host) in granted:
            found[role(user, host)] = account
        if not is_role:
            found[user, host or "%"] = account
    return found


def _held(row: Mapping[str, str]) -> set[Privilege]:
    columns = (column for column, value in row.items() if column.endswith("_priv") and value == "Y")
    return {Privilege(_spelled(column.removesuffix("_priv").replace("_", " "))) for column in columns}


def _spelled(privilege: str) -> str:
    return _SPELLINGS.get(privilege.upper(), privilege.upper())


def _escaped(database: str) -> str:
    return re.sub(r"[\\%_]", r"\\\g<0>", database)


async def _rows(connection: Connection, query: str) -> list[Sequence[str]]:
    return [[value or "" for value in row] for row in (await connection.query(query)).rows]


async def _mappings(connection: Connection, query: str) -> list[dict[str, str]]:
    rows = (await connection.query(query)).mappings()
    return [{column.lower(): value or "" for column, value in row.items()} for row in rows]
