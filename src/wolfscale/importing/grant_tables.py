"""This module reads the accounts of MariaDB or MySQL, with their grants as these are spelled there."""

import json
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from wolfscale.importing.grant_patterns import deciding, matches, usual_pattern
from wolfscale.importing.source import is_mysql
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.names import ascii_lower
from wolfscale.mysql.privileges import ADMINISTRATOR_PRIVILEGES

Name = tuple[str, str]
"""An account is named by its user and its host; a role has no host."""

GRANT_OPTION = "GRANT OPTION"
LOCKED, UNLOCKED = "ACCOUNT LOCK", "ACCOUNT UNLOCK"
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
    "SHOW DB": "SHOW DATABASES",
    "REPL SLAVE": "REPLICATION SLAVE",
    "REPL CLIENT": "REPLICATION CLIENT",
    "BINLOG MONITOR": "REPLICATION CLIENT",
}
_ALL = frozenset(
    {"SELECT", "INSERT", "UPDATE", "DELETE", "CREATE", "DROP", "REFERENCES", "INDEX", "ALTER", "EXECUTE"}
    | {"LOCK TABLES", "CREATE VIEW", "SHOW VIEW", "CREATE ROUTINE", "ALTER ROUTINE", "EVENT", "TRIGGER"}
    | {"CREATE TEMPORARY TABLES", "DELETE HISTORY"}
)
_IN_DATABASES = _ALL | {"SHOW CREATE ROUTINE", GRANT_OPTION}
_FROM_BIT_30 = (
    *("SET USER", "FEDERATED ADMIN", "CONNECTION ADMIN", "READ_ONLY ADMIN", "REPLICATION SLAVE ADMIN"),
    *("REPLICATION MASTER ADMIN", "BINLOG ADMIN", "BINLOG REPLAY", "SLAVE MONITOR"),
)
"""MariaDB shows these privileges of a role only as bits of `access` in mysql.global_priv."""
_ALL_GLOBAL = _ALL.union(
    _FROM_BIT_30,
    ("RELOAD", "SHUTDOWN", "PROCESS", "FILE", "SHOW DATABASES", "SUPER", "CREATE USER", "CREATE TABLESPACE"),
    ("REPLICATION SLAVE", "REPLICATION CLIENT"),
)
_ON_OBJECTS = (
    "SELECT User, Host, Db, 'TABLE', Table_name, '', Table_priv FROM mysql.tables_priv",
    "SELECT User, Host, Db, 'TABLE', Table_name, Column_name, Column_priv FROM mysql.columns_priv",
    "SELECT User, Host, Db, Routine_type, LOWER(Routine_name), '', Proc_priv FROM mysql.procs_priv",
    "SELECT User, Host, '', 'PROXY', CONCAT(QUOTE(Proxied_user), '@', QUOTE(Proxied_host)), '', 'PROXY' "
    "FROM mysql.proxies_priv",
)
_TLS_TYPES = {"": "NONE", "ANY": "SSL", "X509": "X509"}
_TLS_PARTS = {"x509_issuer": "ISSUER", "x509_subject": "SUBJECT", "ssl_cipher": "CIPHER"}


class Level(NamedTuple):
    """Privileges are granted globally, on a pattern of databases, or on a TABLE, routine or PROXY user."""

    database: str
    kind: str = ""
    name: str = ""

    def __str__(self) -> str:
        if not self.database:
            return self.name or "*.*"
        if self.kind:
            return f"{self.kind} {identifier(self.database)}.{identifier(self.name)}"
        return f"{identifier(self.database)}.*"

    def reaches(self, databases: Collection[str]) -> bool:
        """Return whether this level, unless it is global, covers anything in some databases."""
        return self.database in databases if self.kind else matches(self.database, databases)


GLOBAL = Level("")


class Privilege(NamedTuple):
    """A privilege holds for all of its level, or for one column."""

    name: str
    column: str = ""

    def __str__(self) -> str:
        return f"{self.name} ({identifier(self.column)})" if self.column else self.name


Grants = dict[Level, set[Privilege]]


@dataclass(slots=True, kw_only=True)
class Account:
    """This record holds an account or a role.

    Attributes:
        credentials: the plugin and the authentication string of each way to log in.
        options: the clauses of CREATE USER for TLS, limits, the lock and the password's lifetime.
        revoked: the global privileges that MySQL withholds in each database.
        roles: the roles that are granted, each with whether it has the admin option.
        default_roles: the roles that are active after a login; MariaDB has at most one.
    """

    credentials: tuple[tuple[str, str], ...] = ()
    options: tuple[str, ...] = ()
    is_expired: bool = False
    is_administrator: bool = False
    is_mysql: bool = False
    grants: Grants = field(default_factory=dict)
    revoked: dict[str, list[str]] = field(default_factory=dict)
    roles: dict[Name, bool] = field(default_factory=dict)
    default_roles: list[Name] = field(default_factory=list)

    def level_for(self, database: str) -> Level | None:
        """Return the one of the account's patterns that holds in a database, if any matches."""
        patterns = (each.database for each in self.grants if not each.kind)
        pattern = deciding(patterns, database, is_mysql=self.is_mysql)
        return Level(pattern) if pattern else None

    def privileges(self, database: str) -> set[Privilege]:
        """Return what the account may do in all of a database without a role."""
        withheld, level = self.revoked.get(database, ()), self.level_for(database)
        held = (each for each in self.grants.get(GLOBAL, ()) if each.name in _IN_DATABASES)
        return {each for each in held if each.name not in withheld}.union(self.grants[level] if level else ())

    def has_access(self, databases: Collection[str]) -> bool:
        """Return whether the account may do anything in some databases without a role."""
        levels = self.reaching(databases)
        return bool(levels) and (any(each.kind for each in levels) or any(map(self.privileges, databases)))

    def reaching(self, databases: Collection[str]) -> Grants:
        """Return the grants that give the account anything in some databases."""
        usable = _IN_DATABASES - {GRANT_OPTION}
        return {
            level: held
            for level, held in self.grants.items()
            if (level == GLOBAL or level.reaches(databases)) and any(each.name in usable for each in held)
        }


def without(grants: Grants, others: Grants) -> Grants:
    """Return those of some grants that are not among others."""
    return {level: rest for level, held in grants.items() if (rest := held - others.get(level, set()))}


def shown_grants(name: Name, grants: Grants) -> list[str]:
    """Return the GRANT statements that show some grants to the operator."""
    lines = []
    for level, held in sorted(grants.items()):
        words = [str(each) for each in sorted(held) if each.name != GRANT_OPTION]
        option = " WITH GRANT OPTION" if len(words) < len(held) else ""
        if (_ALL_GLOBAL if level == GLOBAL else _ALL).issubset(words):
            words = ["ALL PRIVILEGES"]
        lines.append(f"GRANT {', '.join(words) or 'USAGE'} ON {level} TO {named(name)}{option}")
    return lines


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
    # The newer global privileges have no column in mysql.user.
    newer = defaultdict(set)
    query = "SELECT grantee, privilege_type FROM information_schema.user_privileges"
    for grantee, privilege in await _rows(connection, f"{query} WHERE privilege_type <> 'USAGE'"):
        newer[grantee].add(Privilege(_spelled(privilege)))
    accounts = {}
    for row in await _mappings(connection, "SELECT * FROM mysql.user"):
        name = row["user"], row["host"]
        held = _held(row) | newer["'{}'@'{}'".format(*name)]
        accounts[name] = _account(row, _mysql_details(row) if from_mysql else details.get(name, {}), held)
        accounts[name].is_mysql = from_mysql
    has_patterns = not from_mysql or await connection.value("SELECT @@partial_revokes") == "0"
    for row in await _mappings(connection, "SELECT * FROM mysql.db"):
        if row["db"] and (account := accounts.get((row["user"], row["host"]))):
            pattern = row["db"] if has_patterns else usual_pattern(row["db"], databases)
            account.grants[Level(pattern)] = _held(row)
    for query in _ON_OBJECTS:
        for user, host, database, kind, item, column, listed in await _rows(connection, query):
            if listed and (user, host) in accounts:
                held = {Privilege(_spelled(each), ascii_lower(column)) for each in listed.split(",")}
                accounts[user, host].grants.setdefault(Level(database, kind, item), set()).update(held)
    if from_mysql:
        return await _with_mysql_roles(connection, accounts)
    query = "SELECT User, Host, Role, Admin_option FROM mysql.roles_mapping"
    for user, host, role, admin in await _rows(connection, query):
        if (user, host) in accounts and (role, "") in accounts:
            accounts[user, host].roles[role, ""] = admin == "Y"
    return accounts


async def grantable(connection: Connection, grants: Grants) -> Grants:
    """Return some grants without those on a table, column or routine that a server lacks."""
    absent = {}
    for level in (each for each in grants if each.kind):
        database, name = literal(level.database), literal(level.name)
        if level.kind == "TABLE":
            where = f"WHERE table_schema = {database} AND table_name = {name}"
            query = (
                f"SELECT '' FROM information_schema.tables {where} "
                f"UNION ALL SELECT column_name FROM information_schema.columns {where}"
            )
        else:
            query = (
                f"SELECT '' FROM information_schema.routines WHERE routine_schema = {database} "
                f"AND routine_name = {name} AND routine_type = {literal(level.kind)}"
            )
        found = {column.lower() for (column,) in await _rows(connection, query)}
        absent[level] = {each for each in grants[level] if each.column not in found}
    return without(grants, absent)


def _account(row: Mapping[str, str], details: Mapping[str, Any], held: set[Privilege]) -> Account:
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
    lock = LOCKED if details.get("account_locked") else UNLOCKED
    access = details.get("access", 0)
    held = held | {Privilege(each) for bit, each in enumerate(_FROM_BIT_30, 30) if access >> bit & 1}
    return Account(
        credentials=tuple(
            (each.get("plugin") or NATIVE_PASSWORD, each.get("authentication_string", "")) for each in ways
        ),
        options=(f"REQUIRE {tls or 'SSL'}", f"WITH {limits}", lock, f"PASSWORD EXPIRE {lifetime}"),
        is_expired=details.get("password_last_changed") == 0,
        is_administrator=held >= set(map(Privilege, (*ADMINISTRATOR_PRIVILEGES, GRANT_OPTION))),
        grants={GLOBAL: held} if held else {},
        revoked=details.get("revoked", {}),
        default_roles=[(details["default_role"], "")] if details.get("default_role") else [],
    )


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
        is_role = account.is_expired and LOCKED in account.options and not account.credentials[0][1]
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


async def _rows(connection: Connection, query: str) -> list[Sequence[str]]:
    return [[value or "" for value in row] for row in (await connection.query(query)).rows]


async def _mappings(connection: Connection, query: str) -> list[dict[str, str]]:
    rows = (await connection.query(query)).mappings()
    return [{column.lower(): value or "" for column, value in row.items()} for row in rows]
