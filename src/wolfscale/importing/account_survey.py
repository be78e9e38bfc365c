"""A survey decides which of the source's accounts belong to an import, and which would collide."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from wolfscale.importing.grant_patterns import escaped, usual_pattern
from wolfscale.importing.grant_tables import (
    GLOBAL,
    Account,
    Grants,
    Level,
    Name,
    Privilege,
    account_of,
    named,
    read_accounts,
    shown_grants,
    without,
)
from wolfscale.importing.keys import USER
from wolfscale.importing.source import is_mysql
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.literals import literal
from wolfscale.mysql.privileges import SHIELDED

NO_PASSWORD_FITS = ((NATIVE_PASSWORD, "*" + "0" * 40),)
"""An account gets these credentials if its own cannot come along, and later imports know it by them."""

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
        added: what the import has granted to accounts that it does not own.
        other_databases: the cluster's databases that are not imported.
        login: the account with which the import logs in to the source.
        plugins: the authentication plugins that work on the cluster.
        resolves_names: whether the cluster runs without skip_name_resolve.
    """

    theirs: dict[Name, Account]
    ours: dict[Name, Account] = field(default_factory=dict)
    privileged: set[Name]
    definers: set[Name]
    owned: Collection[Name]
    added: Mapping[Name, Account] = field(default_factory=dict)
    databases: Sequence[str]
    other_databases: frozenset[str] = frozenset()
    reserved: frozenset[str]
    login: Name
    plugins: frozenset[str] = frozenset()
    resolves_names: bool = True
    is_from_mysql: bool

    def belonging(self) -> list[Name]:
        """Return the accounts that come along, roles first."""
        names = {each for each in self.privileged if not is_servers_own(each) and each != self.login}
        # A session gets the grants of all accounts of its user name whose hosts match the client.
        users = {user for user, host in names if host}
        absent = self.theirs.keys() - self.ours.keys() - {self.login}
        names |= {each for each in absent if each[0] in users and each[1] and not self.is_ignored(each)}
        administrators = {name for name, each in self.ours.items() if each.is_administrator}
        names |= {each for each in self.definers if not (is_servers_own(each) and each in administrators)}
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
        """Return whether only those can use an account of the cluster who can use one of the source."""
        if name not in self.theirs:
            return False
        if not name[1]:
            return all(self._is_member_on_both(each, name) for each in self._members(name))
        copied = self.credentials(name) or NO_PASSWORD_FITS
        return self.ours[other].credentials in (self.theirs[name].credentials, copied)

    def _members(self, role: Name) -> list[Name]:
        return [name for name, each in self.ours.items() if role in each.roles and not each.is_administrator]

    def _is_member_on_both(self, name: Name, role: Name) -> bool:
        return name in self.owned or (self.is_shared(name, name) and role in self.theirs[name].roles)

    def _gives_more(self, role: Name) -> bool:
        """Return whether a role of the cluster would give a new member what the source's does not."""
        ours = self.ours[role]
        # Without a member in common, nothing shows that equal names mean the same databases.
        is_known = any(self._is_member_on_both(each, role) for each in self._members(role))
        theirs = self.theirs[role] if is_known else Account()
        more = without(ours.grants, theirs.grants)
        return (
            any(each == GLOBAL or (each.kind and not each.reaches(self.databases)) for each in more)
            or any(ours.privileges(each) - theirs.privileges(each) for each in self.other_databases)
            or any(each not in theirs.roles or self._gives_more(each) for each in ours.roles)
        )

    def conflict(self, name: Name) -> tuple[str, str] | None:
        """Return a problem and its remedy if an account would not work, or be mixed up with another."""
        if self.is_ignored(name):
            return (
                f"the cluster runs with skip_name_resolve, and would ignore the account {named(name)}",
                "give it an address in place of the host name on the source, with RENAME USER",
            )
        for role in self._new_roles(name):
            if role in self.ours and role not in self.owned and self._gives_more(role):
                return (
                    f"{named(name)} would get the cluster's role {named(role)}, which reaches other data",
                    "replace the role on one side, or create the account on the cluster with that role",
                )
        if name not in self.ours:
            return self._namesake(name)
        if name in self.owned:
            return None
        if self.is_shared(name, name):
            found = self._namesake(name)
        elif name[1]:
            found = (
                f"the cluster already has the account {named(name)}, with another password hash",
                "give it the same hash on both sides, or rename or drop it on one",
            )
        else:
            problem = f"the cluster already has a role {named(name)}, with other members"
            found = problem, "drop or replace it on one side"
        if found is None or name not in self.privileged:
            return found
        if not (statements := "".join(f"\n    {each};" for each in self._admitting(name))):
            return None
        return found[0], f"{found[1]}. If the cluster's is meant to get the data, run this there:{statements}"

    def _namesake(self, name: Name) -> tuple[str, str] | None:
        """Return the conflict with an account of the same user name, whose sessions would share grants."""
        for other, account in self.ours.items() if name[1] else ():
            if other[0] != name[0] or not other[1] or other in self.owned:
                continue
            if account.credentials == NO_PASSWORD_FITS and is_servers_own(name):
                continue
            if name in self.ours and (other == name or account.is_administrator):
                continue
            problem = f"{named(name)} could share the logins and privileges of the cluster's {named(other)}"
            if is_servers_own(name):
                if "%" in other[1]:
                    return problem, "create it on the cluster yourself, with what it needs as a definer"
            elif not (self.is_shared(name, other) or self.is_shared(other, other)):
                return problem, "give both the same password hash, or rename or drop one of them"
        return None

    def _admitting(self, name: Name) -> list[str]:
        """Return the statements after which the import would open nothing more to a cluster's account."""
        present, needed = self.ours[name], Grants()
        for level, held in without(self.grants(name), present.grants).items():
            # Nothing can be granted on an object before it is copied.
            whole = self._usual_level(level.database) if level.kind else level
            needed.setdefault(whole, set()).update(Privilege(each.name) for each in held)
        roles = map(named, self._new_roles(name))
        return [
            *shown_grants(name, without(needed, present.grants)),
            *(f"CREATE ROLE IF NOT EXISTS {role}; GRANT {role} TO {named(name)}" for role in roles),
        ]

    def _new_roles(self, name: Name) -> list[Name]:
        return sorted(self.roles(name).keys() - self.ours.get(name, Account()).roles.keys())

    def roles(self, name: Name) -> dict[Name, bool]:
        """Return those of an account's roles that come along, each with whether it has the admin option."""
        return {
            role: is_admin
            for role, is_admin in self.theirs.get(name, Account()).roles.items()
            if role in self.privileged or role in self.definers or role in self.owned
            if role != _PUBLIC and role[0] not in self.reserved
        }

    def administrators(self) -> list[Name]:
        """Return the operators' accounts on the cluster that administer the imported roles."""
        return [
            name
            for name, account in self.ours.items()
            if account.is_administrator and name[1] and not self.is_ignored(name)
            if name[0] not in self.reserved and name not in self.owned
        ]

    def needs_roles_merged(self, name: Name) -> bool:
        """Return whether MariaDB would not activate the roles that MySQL activates for an account."""
        active = [each for each in self.theirs[name].default_roles if each in self.privileged]
        return self.is_from_mysql and name[1] != "" and len(active) > (0 if name in self.definers else 1)

    def revocable(self, name: Name) -> Grants:
        """Return those of an account's grants on the cluster that the import may take away."""
        held = self.ours.get(name, Account()).grants
        if name not in self.owned:
            return without(held, without(held, self.added.get(name, Account()).grants))
        return {
            each: held[each] for each in held if each.reaches(self.databases) and not each.reaches(SHIELDED)
        }

    def kept(self, name: Name) -> Grants:
        """Return the grants that come along as they are spelled, since they open no other database."""
        theirs, present = self.theirs[name], self.ours.get(name, Account()).grants
        return {
            level: held
            for level, held in theirs.grants.items()
            if held and level.reaches(self.databases) and not level.reaches(SHIELDED)
            if held <= present.get(level, set()) or not level.reaches(self.other_databases)
            # No GRANT makes the row without privileges by which the source overrides a pattern.
            if level.kind or all(theirs.privileges(each) for each in self.databases if level.reaches([each]))
        }

    def grants(self, name: Name) -> Grants:
        """Return the grants that give an account in the databases what it has on the source."""
        theirs, grants = self.theirs[name], self.kept(name)
        roles = list(theirs.default_roles) if self.needs_roles_merged(name) else []
        for role in roles:
            roles.extend(self.theirs[role].roles.keys() - roles)
            for level, held in self.theirs[role].reaching(self.databases).items():
                if level.kind:
                    grants[level] = grants.get(level, set()) | held
        is_clusters = name in self.ours and name not in self.owned
        own = Account(grants=without(self.ours[name].grants, self.revocable(name)) if is_clusters else {})

        def holding(database: str, *more: Level) -> Level | None:
            return Account(grants=own.grants | grants | {each: set() for each in more}).level_for(database)

        for database in self.databases:
            needed = theirs.privileges(database).union(*(self.theirs[r].privileges(database) for r in roles))
            if not needed:
                continue
            # The account loses nothing that it has on the cluster, unless the source overrides that too.
            before, now = own.level_for(database), holding(database)
            if before and (before not in theirs.grants or before == theirs.level_for(database)):
                needed |= own.grants[before]
            is_right = now and grants.get(now, set()) | own.grants.get(now, set()) == needed
            if not (is_right and (now in grants or self.is_shared(name, name))):
                usual = self._usual_level(database)
                grants[usual if holding(database, usual) == usual else Level(escaped(database))] = needed
        return grants

    def _usual_level(self, database: str) -> Level:
        return Level(usual_pattern(database, self.other_databases.union(self.databases)))


def is_servers_own(name: Name) -> bool:
    """Return whether an account comes with a server or its hosting, and not with an application."""
    return name[1] != "" and _SERVERS_OWN.fullmatch(name[0]) is not None


async def survey_source(
    source: Connection, databases: Sequence[str], reserved: Collection[str], owned: Collection[Name] = ()
) -> Survey:
    """Read the source's half of a survey."""
    theirs = await read_accounts(source, databases)
    privileged = {name for name, account in theirs.items() if account.has_access(databases)}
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
        databases=databases,
        reserved=_RESERVED.union(reserved),
        login=account_of(await source.value("SELECT CURRENT_USER()") or ""),
        is_from_mysql=is_mysql(source),
    )


async def with_cluster(survey: Survey, cluster: Connection) -> Survey:
    """Return a survey with the cluster's half as it is now."""
    loaded = await cluster.query(
        "SELECT plugin_name FROM information_schema.plugins WHERE plugin_status = 'ACTIVE'"
    )
    plugins = _PLUGINS.intersection(row[0] for row in loaded.rows)
    resolves = await cluster.value("SELECT @@skip_name_resolve") == "0"
    ours = await read_accounts(cluster, survey.databases)
    present = (row[0] or "" for row in (await cluster.query("SHOW DATABASES")).rows)
    others = frozenset(present).union(SHIELDED).difference(survey.databases)
    return replace(survey, ours=ours, other_databases=others, plugins=plugins, resolves_names=resolves)
