"""An import brings the accounts of its databases along, with their privileges in these databases alone.

A global grant or a pattern would reach the cluster's other databases, its system schemas, and whatever is
created later. So it becomes a grant on each imported database that it covers, and a note says so.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from wolfscale.importing.account_survey import Survey, is_servers_own, survey_source, with_cluster
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.grant_tables import (
    Account,
    Level,
    Name,
    Privilege,
    named,
)
from wolfscale.importing.target import Target, on_leader
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.password_rules import query_unchecked

_NO_PASSWORD_FITS = ((NATIVE_PASSWORD, "*" + "0" * 40),)

Finding = tuple[str, str, bool]
"""A finding consists of a problem, its remedy, and whether it blocks the import."""


async def account_findings(
    source: Connection, cluster: Connection, databases: Sequence[str], *, reserved: Collection[str]
) -> list[Finding]:
    """Return what keeps accounts from coming along, or from being what they are on the source."""
    survey = await with_cluster(await survey_source(source, databases, reserved), cluster, databases)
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
            blocks = not is_servers_own(name)
            findings.append((f"{problem} of the cluster's account of that name", remedy, blocks))
    return findings + [(problem, remedy, False) for problem, remedy in _notes(survey, names)]


def _notes(survey: Survey, names: Sequence[Name]) -> Iterator[tuple[str, str]]:
    for name in names:
        account = survey.theirs[name]
        if name[1] and name not in survey.ours and not survey.credentials(name):
            plugins = " or ".join(plugin for plugin, _ in account.credentials)
            reason = "it is only a definer" if is_servers_own(name) else f"the cluster cannot use {plugins}"
            yield (
                f"{named(name)} will have no usable password, since {reason}",
                f"to set one, run this after `import start`: ALTER USER {named(name)} IDENTIFIED BY '...'",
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
        is_local = is_servers_own(name) and "%" not in name[1]
        if not is_local and (name != survey.login or "INSERT" in held):
            yield (
                f"{named(name)} has privileges in the databases, and will not be imported",
                "if applications depend on it, grant what they need to an account of their own",
            )
    for name, account in sorted(survey.ours.items()):
        is_expected = account.is_administrator or name[0] in survey.reserved or is_servers_own(name)
        if account.privileges() and not is_expected and name not in names:
            yield (
                f"the cluster's {named(name)} has grants that will hold in the imported databases",
                "revoke them if it must not reach that data",
            )


async def new_accounts(
    source: Connection, cluster: Connection, databases: Sequence[str], *, reserved: Collection[str]
) -> list[Name]:
    """Return the accounts and roles that belong to the databases, and that the cluster lacks."""
    survey = await with_cluster(await survey_source(source, databases, reserved), cluster, databases)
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
    of_source = await survey_source(source, databases, reserved, owned)

    async def copy(cluster: Connection) -> None:
        survey = await with_cluster(of_source, cluster, databases)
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


def _defining(survey: Survey, name: Name) -> Iterator[str]:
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


async def _granting(cluster: Connection, survey: Survey, name: Name) -> list[str]:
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


def _assigning_roles(survey: Survey, names: Sequence[Name]) -> Iterator[str]:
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
