"""An import brings the accounts of its databases along, with their privileges in these databases alone.

A global grant or a pattern would reach the cluster's other databases, its system schemas, and whatever is
created later. So it becomes a grant on each imported database that it covers, and a note says so.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from wolfscale.importing.errors import ImportFailed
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
from wolfscale.importing.target import Target, on_leader
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.password_rules import query_unchecked

_RESERVED = frozenset({"wolfscale", "wolfscale_api", USER})
_SERVERS_OWN = re.compile(
    r"root|mysql(\..*)?|mariadb\.sys|debian-sys-maint|rds(repl|proxy)?admin|azure_superuser|cloudsql.*"
)
_PUBLIC = ("PUBLIC", "")
_PLUGINS = frozenset({NATIVE_PASSWORD, "ed25519", "parsec", "gssapi", "pam"})
"""Accounts with these plugins can log in through the proxy."""
_NATIVE_HASH = re.compile(r"(\*[0-9A-Fa-f]{40})?")
_NO_PASSWORD_FITS = ((NATIVE_PASSWORD, "*" + "0" * 40),)
_WITHOUT_NAMES = re.compile(r"localhost|[0-9./]*|.*[%_:].*")
_DEFINED = {"views": "table", "routines": "routine", "triggers": "trigger", "events": "event"}

Finding = tuple[str, str, bool]
"""A finding consists of a problem, its remedy, and whether it blocks the import."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Survey:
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
        names = {each for each in self.privileged if not _is_servers_own(each) and each != self.login}
        names |= {each for each in self.definers if not (_is_servers_own(each) and each in self.ours)}
        names = (names | set(self.owned)) & self.theirs.keys() - {_PUBLIC}
        allowed = (each for each in names if each[0] and each[0] not in self.reserved)
        return sorted(allowed, key=lambda name: (name[1] != "", name))

    def credentials(self, name: Name) -> tuple[tuple[str, str], ...]:
        """Return those of an account's ways to log in that work on the cluster."""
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
        for other in self.ours if name[1] and not _is_servers_own(name) else ():
            is_namesake = other[0] == name[0] and other[1] and other not in self.owned
            if is_namesake and not (self.is_shared(name, other) or self.is_shared(other, other)):
                return (
                    f"{named(name)} could share the logins and privileges of the cluster's {named(other)}",
                    "give both the same password hash, or rename or drop one of them",
                )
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


def _is_servers_own(name: Name) -> bool:
    return name[1] != "" and _SERVERS_OWN.fullmatch(name[0]) is not None


async def _read_source(
    source: Connection, databases: Sequence[str], reserved: Collection[str], owned: Collection[Name] = ()
) -> _Survey:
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
    return _Survey(
        theirs=theirs,
        privileged=privileged,
        definers=definers,
        owned=frozenset(owned),
        reserved=_RESERVED.union(reserved),
        login=account_of(await source.value("SELECT CURRENT_USER()") or ""),
        is_from_mysql=is_mysql(source),
    )


async def _with_cluster(survey: _Survey, cluster: Connection, databases: Sequence[str]) -> _Survey:
    loaded = await cluster.query(
        "SELECT plugin_name FROM information_schema.plugins WHERE plugin_status = 'ACTIVE'"
    )
    plugins = _PLUGINS.intersection(row[0] for row in loaded.rows)
    resolves = await cluster.value("SELECT @@skip_name_resolve") == "0"
    ours = await read_accounts(cluster, databases)
    return replace(survey, ours=ours, plugins=plugins, resolves_names=resolves)


async def account_findings(
    source: Connection, cluster: Connection, databases: Sequence[str], *, reserved: Collection[str]
) -> list[Finding]:
    """Return what keeps accounts from coming along, or from being what they are on the source."""
    survey = await _with_cluster(await _read_source(source, databases, reserved), cluster, databases)
    names = survey.belonging()
    findings = [(*conflict, True) for name in names if (conflict := survey.conflict(name))]
    for name in sorted(survey.definers - set(names)):
        problem = (
            f"views or stored programs have the definer {named(name)}, and would run with the privileges"
        )
        remedy = "give them another definer on the source"
        if name[0] in survey.reserved:
            findings.append((f"{problem} of the cluster itself", remedy, True))
        elif name in survey.ours:
            blocks = not _is_servers_own(name)
            findings.append((f"{problem} of the cluster's account of that name", remedy, blocks))
    return findings + [(problem, remedy, False) for problem, remedy in _notes(survey, names)]


def _notes(survey: _Survey, names: Sequence[Name]) -> Iterator[tuple[str, str]]:
    for name in names:
        account = survey.theirs[name]
        if name[1] and name not in survey.ours and not survey.credentials(name):
            plugins = " or ".join(plugin for plugin, _ in account.credentials)
            yield (
                f"{named(name)} will have no usable password: the cluster cannot use its login by {plugins}",
                f"after `import start`, run on the cluster: ALTER USER {named(name)} IDENTIFIED BY '...'",
            )
        if account.wider:
            yield (
                f"the grants of {named(name)} on {', '.join(sorted(account.wider))} will hold only in the "
                "imported databases, and without administrative privileges",
                "if it needs more, grant that on the cluster after `import start`",
            )
        if survey.needs_roles_merged(name):
            yield (
                f"{named(name)} will get the privileges of its default roles as its own, since MariaDB "
                "activates only one role, and none for a definer",
                "to take them away later, revoke the privileges as well as the role",
            )
    for name in sorted(survey.privileged - set(names)):
        held = {each.name for privileges in survey.grants(name).values() for each in privileges}
        # The servers' own local accounts, and one that was made for the import, are not worth a note.
        is_local = _is_servers_own(name) and "%" not in name[1]
        if not is_local and (name != survey.login or "INSERT" in held):
            yield (
                f"{named(name)} has privileges in the databases, and will not be imported",
                "if applications depend on it, grant what they need to an account of their own",
            )
    for name, account in sorted(survey.ours.items()):
        is_expected = account.is_administrator or name[0] in survey.reserved or _is_servers_own(name)
        if account.privileges() and not is_expected and name not in names:
            yield (
                f"the cluster's {named(name)} has grants that will hold in the imported databases",
                "revoke them if it must not reach that data",
            )


async def new_accounts(
    source: Connection, cluster: Connection, databases: Sequence[str], *, reserved: Collection[str]
) -> list[Name]:
    """Return the accounts and roles that belong to the databases, and that the cluster lacks."""
    survey = await _with_cluster(await _read_source(source, databases, reserved), cluster, databases)
    return [name for name in survey.belonging() if name not in survey.ours]


async def copy_accounts(
    source: Connection,
    target: Target,
    databases: Sequence[str],
    *,
    owned: Collection[Name],
    reserved: Collection[str],
) -> None:
    """Make the owned accounts what they are on the source, and add grants to those that both sides had.

    Grants outside the databases stay as they are, and those on objects that the cluster lacks are left out.

    Raises:
        ImportFailed: an account would be mixed up with another one of the cluster.
    """
    of_source = await _read_source(source, databases, reserved, owned)

    async def copy(cluster: Connection) -> None:
        survey = await _with_cluster(of_source, cluster, databases)
        names = [name for name in survey.belonging() if name in owned or name in survey.ours]
        gone = [name for name in owned if name in survey.ours and name not in survey.theirs]
        statements = [_dropping(name) for name in gone]
        for name in names:
            changes = [*_defining(survey, name), *await _granting(cluster, survey, name)]
            if changes and (conflict := survey.conflict(name)):
                raise ImportFailed(": ".join(conflict))
            statements += changes
        await _run(target, cluster, [*statements, *_assigning_roles(survey, names)])

    await on_leader(target, copy)


async def drop_accounts(target: Target, owned: Collection[Name]) -> None:
    """Drop the accounts and roles that an import has created."""
    await on_leader(target, lambda cluster: _run(target, cluster, [_dropping(name) for name in owned]))


async def _run(target: Target, cluster: Connection, statements: Sequence[str]) -> None:
    if statements:
        async with target.definition(cluster, ()):
            for statement in statements:
                await (
                    query_unchecked(cluster, statement)
                    if " IDENTIFIED VIA " in statement
                    else cluster.query(statement)
                )


def _dropping(name: Name) -> str:
    return f"DROP {'USER' if name[1] else 'ROLE'} IF EXISTS {named(name)}"


def _defining(survey: _Survey, name: Name) -> Iterator[str]:
    """Yield the statements that give an owned account the source's password and attributes."""
    wanted, present = survey.theirs[name], survey.ours.get(name)
    if name not in survey.owned:
        return
    if not name[1]:
        if present is None:
            yield f"CREATE ROLE {named(name)}"
        return
    # Without usable credentials, the password and its expiry are the operator's.
    usable = survey.credentials(name)
    ways = (f"{plugin} USING {literal(secret)}" for plugin, secret in usable or _NO_PASSWORD_FITS)
    identified = f"{named(name)} IDENTIFIED VIA {' OR '.join(ways)}"
    is_expired = present is not None and present.is_expired
    if present is None:
        yield f"CREATE USER {identified} {wanted.options}"
    elif usable and (usable != present.credentials or is_expired > wanted.is_expired):
        is_expired = False
        yield f"ALTER USER {identified} {wanted.options}"
    elif wanted.options != present.options:
        yield f"ALTER USER {named(name)} {wanted.options}"
    if usable and wanted.is_expired and not is_expired:
        yield f"ALTER USER {named(name)} PASSWORD EXPIRE"


async def _granting(cluster: Connection, survey: _Survey, name: Name) -> list[str]:
    """Return the statements that bring an account's privileges in the databases up to date."""
    wanted, present = survey.grants(name), survey.ours.get(name, Account())
    statements = []
    for level in sorted(wanted.keys() | present.grants.keys()):
        needed, held = wanted.get(level, set()), present.grants.get(level, set())
        if name not in survey.owned:
            # A grant on the database overrides the account's patterns, which must lose nothing by it.
            inherited = present.inherited.get(level, set())
            needed = set() if needed <= held | inherited else needed | inherited
        elif held - needed:
            statements.append(f"REVOKE {_listed(held - needed)} ON {level} FROM {named(name)}")
            held = set()  # revoking a privilege on a table revokes it on the columns too
        if missing := await _grantable(cluster, level, needed - held):
            statements.append(f"GRANT {_listed(missing)} ON {level} TO {named(name)}")
    return statements


async def _grantable(cluster: Connection, level: Level, privileges: set[Privilege]) -> set[Privilege]:
    """Return those of some privileges whose table, column or routine exists on the cluster."""
    if not (privileges and level.kind):
        return privileges
    database, name = literal(level.database), literal(level.name)
    if level.kind == "TABLE":
        where = f"WHERE table_schema = {database} AND table_name = {name}"
        query = (
            f"SELECT '' FROM information_schema.tables {where} "
            f"UNION ALL SELECT column_name FROM information_schema.columns {where}"
        )
    else:
        where = f"WHERE db = {database} AND name = {name} AND type = {literal(level.kind)}"
        query = f"SELECT '' FROM mysql.proc {where}"
    found = {(row[0] or "").lower() for row in (await cluster.query(query)).rows}
    return {each for each in privileges if each.column in found}


def _listed(privileges: Iterable[Privilege]) -> str:
    return ", ".join(map(str, sorted(privileges)))


def _assigning_roles(survey: _Survey, names: Sequence[Name]) -> Iterator[str]:
    """Yield the statements that grant and revoke the owned roles, and that set default roles."""
    roles = [name for name in names if not name[1] and name in survey.owned]
    # Only who has a role with the admin option can grant it, and the import's own account will go.
    administrators = [
        name
        for name, account in survey.ours.items()
        if account.is_administrator and name[1] and not survey.is_ignored(name)
        if name[0] not in survey.reserved and name not in survey.owned
    ]
    for name in dict.fromkeys([*names, *administrators]):
        present = survey.ours.get(name, Account())
        is_owned = name in survey.owned
        if name in administrators:
            wanted = dict.fromkeys(roles, True)
        else:
            wanted = survey.theirs[name].roles if is_owned or not survey.conflict(name) else {}
        for role in roles:
            needed, held = wanted.get(role), present.roles.get(role)
            if is_owned and held is not None and needed is None:
                yield f"REVOKE {named(role)} FROM {named(name)}"
            elif is_owned and held and not needed:
                yield f"REVOKE ADMIN OPTION FOR {named(role)} FROM {named(name)}"
            elif needed is not None and (held is None or needed > held):
                yield f"GRANT {named(role)} TO {named(name)}{' WITH ADMIN OPTION' if needed else ''}"
        if is_owned and name[1]:
            default = [
                each for each in survey.theirs[name].default_roles if each in roles and each in wanted
            ][:1]
            is_operators = not default and not any(each in survey.owned for each in present.default_roles)
            if default != present.default_roles and not is_operators:
                yield f"SET DEFAULT ROLE {named(default[0]) if default else 'NONE'} FOR {named(name)}"
