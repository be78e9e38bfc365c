"""An import brings the accounts of its databases along, with their privileges in these databases alone.

An account that the import has created is owned, and becomes what it is on the source. One that the cluster
had before only gets grants, and only these are ever taken from it.
"""

from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace

from wolfscale.cluster.client.target import Target, on_leader
from wolfscale.importing.account_notes import account_notes
from wolfscale.importing.account_survey import (
    NO_PASSWORD_FITS,
    Survey,
    is_servers_own,
    survey_source,
    with_cluster,
)
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.grant_tables import (
    LOCKED,
    UNLOCKED,
    Account,
    Grants,
    Name,
    grantable,
    named,
    read_accounts,
    without,
)
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.server.password_rules import query_unchecked

Finding = tuple[str, str, bool]
"""A finding consists of a problem, its remedy, and whether it blocks the import."""


@dataclass(slots=True, kw_only=True)
class History:
    """The history holds what neither server shows about an import's accounts.

    Attributes:
        added: the grants, roles and default role that the import has given to accounts that it does not own.
        passwords: the IDENTIFIED clauses that the import has copied, unlike those that the operator has set.
        earlier: the states that each account has had on the cluster since the copy, the oldest first.
    """

    added: dict[Name, Account] = field(default_factory=dict)
    passwords: set[str] = field(default_factory=set)
    earlier: dict[Name, list[Account]] = field(default_factory=dict)


async def account_findings(
    source: Connection, cluster: Connection, databases: Sequence[str], *, reserved: Collection[str]
) -> list[Finding]:
    """Return what keeps accounts from coming along, or from being what they are on the source."""
    survey = await with_cluster(await survey_source(source, databases, reserved), cluster)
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
            if blocks and name not in survey.theirs:
                remedy += ", or create that account there with the cluster's password for it"
            findings.append((f"{problem} of the cluster's account of that name", remedy, blocks))
    return findings + [(problem, remedy, False) for problem, remedy in await account_notes(survey, source)]


async def new_accounts(
    source: Connection, cluster: Connection, databases: Sequence[str], *, reserved: Collection[str]
) -> list[Name]:
    """Return the accounts and roles that belong to the databases, and that the cluster lacks."""
    survey = await with_cluster(await survey_source(source, databases, reserved), cluster)
    return [name for name in survey.belonging() if name not in survey.ours]


async def copy_accounts(
    source: Connection,
    target: Target,
    databases: Sequence[str],
    *,
    owned: Collection[Name],
    reserved: Collection[str],
    history: History | None = None,
    store: Callable[[History], Awaitable[None]] | None = None,
) -> None:
    """Make the owned accounts what they are on the source, and add grants to those that both sides had.

    Grants outside the databases stay as they are, and those on objects that the cluster lacks are left out.
    The history is brought up to date, and passed to `store` before any account changes.

    Raises:
        ImportFailed: an account would be mixed up with another one of the cluster.
    """
    of_source = await survey_source(source, databases, reserved, owned)
    known = history or History()

    async def copy(cluster: Connection) -> None:
        survey = replace(await with_cluster(of_source, cluster), added=known.added)
        names = [name for name in survey.belonging() if name in owned or name in survey.ours]
        gone = [name for name in owned if name in survey.ours and name not in survey.theirs]
        left = sorted(known.added.keys() & survey.ours.keys() - {*names, *gone})
        statements, of_roles = list[str](), list(_administering(survey, names))
        for name in (*names, *left, *gone):
            _remember(survey, name, known)
        for name in left:
            statements += _taking_back(name, survey.ours[name], known.added[name])
        for name in names:
            changes = [*_defining(survey, name, known), *await _granting(cluster, survey, name, known)]
            roles = list(_assigning_roles(survey, name, names, known))
            gives = any(each.startswith(("CREATE", "GRANT")) for each in changes + roles)
            if gives and (conflict := survey.conflict(name)):
                raise ImportFailed(": ".join(conflict))
            statements += changes
            of_roles += roles
        if store:
            await store(known)
        await _run(target, cluster, [*statements, *of_roles, *map(_dropping, gone)])

    await on_leader(target, copy)


async def drop_accounts(target: Target, owned: Collection[Name], history: History | None = None) -> None:
    """Drop the accounts and roles that an import has created, and revoke what it has granted to others."""
    added = history.added if history else {}

    async def drop(cluster: Connection) -> None:
        ours = await read_accounts(cluster, ())
        undoing = (
            each for name in added if name in ours for each in _taking_back(name, ours[name], added[name])
        )
        await _run(target, cluster, [*undoing, *map(_dropping, owned)])

    await on_leader(target, drop)


def identified(name: Name, credentials: Sequence[tuple[str, str]]) -> str:
    """Return an account's name with its IDENTIFIED clause."""
    ways = (f"{plugin} USING {literal(secret)}" for plugin, secret in credentials)
    return f"{named(name)} IDENTIFIED VIA {' OR '.join(ways)}"


def changing(verb: str, name: Name, grants: Grants) -> Iterator[str]:
    """Yield the statements that GRANT or REVOKE some privileges."""
    for level, held in sorted(grants.items()):
        listed = ", ".join(map(str, sorted(held)))
        statement = f"{verb} {listed} ON {level} {'TO' if verb == 'GRANT' else 'FROM'} {named(name)}"
        # Only in this mode does GRANT know packages.
        is_package = level.kind.startswith("PACKAGE")
        yield from ("SET sql_mode = ORACLE", statement, "SET sql_mode = ''") if is_package else (statement,)


def granting_role(role: Name, name: Name, *, is_admin: bool) -> str:
    """Return the statement that grants a role."""
    return f"GRANT {named(role)} TO {named(name)}{' WITH ADMIN OPTION' if is_admin else ''}"


def setting_default(name: Name, roles: Sequence[Name]) -> str:
    """Return the statement that makes the first of some roles an account's default, or none."""
    return f"SET DEFAULT ROLE {named(roles[0]) if roles else 'NONE'} FOR {named(name)}"


async def _run(target: Target, cluster: Connection, statements: Sequence[str]) -> None:
    if statements:
        async with target.marked_ddl(cluster, ()):
            for statement in statements:
                await (
                    query_unchecked(cluster, statement)
                    if " IDENTIFIED VIA " in statement
                    else cluster.query(statement)
                )


def _dropping(name: Name) -> str:
    return f"DROP {'USER' if name[1] else 'ROLE'} IF EXISTS {named(name)}"


def _remember(survey: Survey, name: Name, history: History) -> None:
    """Add to the history what the import may change of an account."""
    states = history.earlier.setdefault(name, [])
    if name not in survey.ours:
        # An account that is new since the copy may have been locked with the others.
        options = tuple(UNLOCKED if each == LOCKED else each for each in survey.theirs[name].options)
        state = Account(credentials=survey.credentials(name) or NO_PASSWORD_FITS, options=options)
    elif name in survey.owned:
        state = replace(survey.ours[name], grants=survey.revocable(name))
    else:
        added = history.added.get(name, Account())
        state = replace(added, grants=survey.revocable(name), roles=dict(added.roles))
    if state not in states:
        states.append(state)


def _defining(survey: Survey, name: Name, history: History) -> Iterator[str]:
    """Yield the statements that give an owned account the source's password and attributes."""
    wanted, present = survey.theirs[name], survey.ours.get(name)
    if name not in survey.owned:
        return
    if not name[1]:
        if present is None:
            yield f"CREATE ROLE {named(name)}"
        return
    # Without usable credentials, a password that was not copied is the operator's, and so is its expiry.
    if usable := survey.credentials(name):
        history.passwords.add(identified(name, usable))
    elif present and identified(name, present.credentials) in history.passwords:
        usable = NO_PASSWORD_FITS
    options = " ".join(wanted.options)
    is_expired = present is not None and present.is_expired
    if present is None:
        yield f"CREATE USER {identified(name, usable or NO_PASSWORD_FITS)} {options}"
    elif usable and (usable != present.credentials or is_expired > wanted.is_expired):
        is_expired = False
        yield f"ALTER USER {identified(name, usable)} {options}"
    elif wanted.options != present.options:
        yield f"ALTER USER {named(name)} {options}"
    if usable and wanted.is_expired and not is_expired:
        yield f"ALTER USER {named(name)} PASSWORD EXPIRE"


async def _granting(cluster: Connection, survey: Survey, name: Name, history: History) -> list[str]:
    """Return the statements that bring an account's privileges in the databases up to date."""
    wanted, held = survey.grants(name), survey.ours.get(name, Account()).grants
    surplus = without(survey.revocable(name), wanted)
    # Revoking a privilege on a table revokes it on the columns too.
    columns = {level: {each for each in held[level] if each.column} for level in surplus}
    missing = await grantable(cluster, without(wanted, without(held, columns)))
    if name not in survey.owned:
        for level, new in without(missing, held).items():
            history.added.setdefault(name, Account()).grants.setdefault(level, set()).update(new)
    return [*changing("REVOKE", name, surplus), *changing("GRANT", name, missing)]


def _administering(survey: Survey, names: Sequence[Name]) -> Iterator[str]:
    """Yield the statements that let administrators grant the owned roles after the import."""
    for name in survey.administrators():
        for role in names:
            if not role[1] and role in survey.owned and not survey.ours[name].roles.get(role):
                yield granting_role(role, name, is_admin=True)


def _assigning_roles(survey: Survey, name: Name, names: Sequence[Name], history: History) -> Iterator[str]:
    """Yield the statements that bring an account's imported roles and its default role up to date."""
    present, is_owned = survey.ours.get(name, Account()), name in survey.owned
    wanted = {role: is_admin for role, is_admin in survey.roles(name).items() if role in names}
    added = Account() if is_owned else history.added.setdefault(name, Account())
    for role in sorted(wanted.keys() | present.roles.keys()):
        if present.is_administrator and role in survey.owned and not is_owned:
            continue
        needed, held = wanted.get(role), present.roles.get(role)
        is_imported = role in names if is_owned else role in added.roles
        if needed is not None and (held is None or (is_imported and needed > held)):
            added.roles[role] = needed
            yield granting_role(role, name, is_admin=needed)
        elif is_imported and needed != held:
            yield f"REVOKE {'' if needed is None else 'ADMIN OPTION FOR '}{named(role)} FROM {named(name)}"
    default = [each for each in survey.theirs[name].default_roles if each in wanted][:1]
    if is_owned:
        is_free = bool(default) or any(
            each in names or each in survey.owned for each in present.default_roles
        )
    else:
        is_free = present.default_roles in ([], added.default_roles)
    if name[1] and is_free and default != present.default_roles:
        added.default_roles = default or added.default_roles
        yield setting_default(name, default)


def _taking_back(name: Name, present: Account, added: Account) -> Iterator[str]:
    """Yield the statements that take from an account of the cluster what the import has added."""
    yield from changing("REVOKE", name, without(present.grants, without(present.grants, added.grants)))
    if added.default_roles and added.default_roles == present.default_roles:
        yield setting_default(name, [])
    for role in sorted(added.roles.keys() & present.roles.keys()):
        yield f"REVOKE {named(role)} FROM {named(name)}"
