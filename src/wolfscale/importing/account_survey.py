"""A survey decides which of the source's accounts belong to an import, and which would collide."""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

from wolfscale.importing.grant_tables import (
    Account,
    Level,
    Name,
    Privilege,
    account_of,
    named,
    read_accounts,
)
from wolfscale.importing.keys import USER
from wolfscale.importing.source import is_mysql
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.literals import literal

_RESERVED = frozenset({"wolfscale", "wolfscale_api", USER})
_SERVERS_OWN = re.compile(
    r"root|mysql(\..*)?|mariadb\.sys|debian-sys-maint|rds(repl|proxy)?admin|azure_superuser|cloudsql.*"
)
_PUBLIC = ("PUBLIC", "")
_PLUGINS = frozenset({NATIVE_PASSWORD, "ed25519", "parsec", "gssapi", "pam"})
"""Accounts with these plugins can log in through the proxy."""
_NATIVE_HASH = re.compile(r"(\*[0-9A-Fa-f]{40})?")
_WITHOUT_NAMES = re.compile(r"localhost|[0-9./]*|.*[%_:].*")
_DEFINED = {"views": "table", "routines": "routine", "triggers": "trigger", "events": "event"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    """A survey holds the accounts of both sides.

    Attributes:
        theirs: all accounts of the source.
        ours: all accounts of the cluster.
        privileged: the source's accounts that have privileges in the databases, also by a role.
        owned: the accounts that the import has created, or may create.
        login: the account with which the import logs in to the source.
        plugins: the authentication plugins that work on the cluster.
        resolves_names: whether the cluster runs without skip_name_resolve.
    """

    theirs: dict[Name, Account]
    ours: dict[Name, Account] = field(default_factory=dict)
    privileged: set[Name]
    definers: set[Name]
    owned: Collection[Name]
    reserved: frozenset[str]
    login: Name
    plugins: frozenset[str] = frozenset()
    resolves_names: bool = True
    is_from_mysql: bool

    def belonging(self) -> list[Name]:
        """Return the accounts that come along, roles first."""
        names = {each for each in self.privileged if not is_servers_own(each) and each != self.login}
        names |= {each for each in self.definers if not (is_servers_own(each) and each in self.ours)}
        names = (names | set(self.owned)) & self.theirs.keys() - {_PUBLIC}
        allowed = (each for each in names if each[0] and each[0] not in self.reserved)
        return sorted(allowed, key=lambda name: (name[1] != "", name))

    def credentials(self, name: Name) -> tuple[tuple[str, str], ...]:
        """Return those of an account's ways to log in that work on the cluster."""
        if is_servers_own(name):
            return ()  # it is needed only as a definer, and root often has no password
        return tuple(
            (plugin, secret)
            for plugin, secret in self.theirs[name].credentials
            if plugin in self.plugins and (plugin != NATIVE_PASSWORD or _NATIVE_HASH.fullmatch(secret))
        )

    def is_ignored(self, name: Name) -> bool:
        """Return whether the cluster ignores an account, because its host is no address."""
        return not (self.resolves_names or _WITHOUT_NAMES.fullmatch(name[1]))

    def is_shared(self, name: Name, other: Name) -> bool:
        """Return whether an account of the source has the same password as one of the cluster."""
        if not (name[1] and name in self.theirs):
            return False
        return self.ours[other].credentials in (self.theirs[name].credentials, self.credentials(name))

    def conflict(self, name: Name) -> tuple[str, str] | None:
        """Return a problem and its remedy if an account would not work, or be mixed up with another."""
        if self.is_ignored(name):
            return (
                f"the cluster runs with skip_name_resolve, and would ignore the account {named(name)}",
                "give it an address in place of the host name on the source, with RENAME USER",
            )
        if name in self.ours:
            if name in self.owned or self.is_shared(name, name):
                return None
            if not name[1]:
                return f"the cluster already has a role {named(name)}", "drop or replace it on one side"
            return (
                f"the cluster already has the account {named(name)}, with another password hash",
                "give it the same hash on both sides, or rename or drop it on one",
            )
        # MariaDB gives a session the grants of all accounts of its user name whose hosts match the client.
        for other in self.ours if name[1] else ():
            if other[0] != name[0] or not other[1] or other in self.owned:
                continue
            problem = f"{named(name)} could share the logins and privileges of the cluster's {named(other)}"
            if is_servers_own(name):
                if "%" in other[1]:
                    return problem, "create it on the cluster yourself, with what it needs as a definer"
            elif not (self.is_shared(name, other) or self.is_shared(other, other)):
                return problem, "give both the same password hash, or rename or drop one of them"
        return None

    def needs_roles_merged(self, name: Name) -> bool:
        """Return whether MariaDB would not activate the roles that MySQL activates for an account."""
        active = [each for each in self.theirs[name].default_roles if each in self.privileged]
        return self.is_from_mysql and name[1] != "" and len(active) > (0 if name in self.definers else 1)

    def grants(self, name: Name) -> dict[Level, set[Privilege]]:
        """Return the privileges that an account needs on the cluster."""
        holders = [name, *(self.theirs[name].default_roles if self.needs_roles_merged(name) else ())]
        grants: dict[Level, set[Privilege]] = {}
        for place, holder in enumerate(holders):
            for level, held in self.theirs[holder].privileges().items():
                grants[level] = grants.get(level, set()) | held
            if place:
                holders += [role for role in self.theirs[holder].roles if role not in holders]
        return grants


def is_servers_own(name: Name) -> bool:
    """Return whether an account comes with a server or its hosting, and not with an application."""
    return name[1] != "" and _SERVERS_OWN.fullmatch(name[0]) is not None


async def survey_source(
    source: Connection, databases: Sequence[str], reserved: Collection[str], owned: Collection[Name] = ()
) -> Survey:
    """Read the source's half of a survey."""
    theirs = await read_accounts(source, databases)
    privileged = {name for name, account in theirs.items() if account.privileges()}
    while more := {name for name, each in theirs.items() if each.roles.keys() & privileged} - privileged:
        privileged |= more
    definers = set()
    for database in databases:
        for table, prefix in _DEFINED.items():
            where = f"{prefix}_schema = {literal(database)}"
            found = await source.query(f"SELECT definer FROM information_schema.{table} WHERE {where}")
            definers |= {account_of(row[0]) for row in found.rows if row[0]}
    return Survey(
        theirs=theirs,
        privileged=privileged,
        definers=definers,
        owned=frozenset(owned),
        reserved=_RESERVED.union(reserved),
        login=account_of(await source.value("SELECT CURRENT_USER()") or ""),
        is_from_mysql=is_mysql(source),
    )


async def with_cluster(survey: Survey, cluster: Connection, databases: Sequence[str]) -> Survey:
    """Return a survey with the cluster's half as it is now."""
    loaded = await cluster.query(
        "SELECT plugin_name FROM information_schema.plugins WHERE plugin_status = 'ACTIVE'"
    )
    plugins = _PLUGINS.intersection(row[0] for row in loaded.rows)
    resolves = await cluster.value("SELECT @@skip_name_resolve") == "0"
    ours = await read_accounts(cluster, databases)
    return replace(survey, ours=ours, plugins=plugins, resolves_names=resolves)
