"""The check names each account and each grant that will not be on the cluster what it is on the source.

A note has a line for each case. The line begins with the account's name, or is a GRANT statement.
"""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence

from wolfscale.importing.account_survey import Survey, is_servers_own
from wolfscale.importing.grant_patterns import escaped
from wolfscale.importing.grant_tables import (
    LOCKED,
    Account,
    Grants,
    Name,
    grantable,
    named,
    shown_grants,
    without,
)
from wolfscale.mysql.client import Connection

_Note = tuple[str, str]
_Cases = Iterator[tuple[_Note, Sequence[str]]]

_LEFT_OUT = (
    "these accounts and roles will not be imported",
    "if applications need one, create it on the cluster, or give them an account of their own on the source",
)
_NO_PASSWORD = (
    "these accounts cannot log in, since they will have no usable password",
    "to set one, run this after `import start`: ALTER USER ... IDENTIFIED BY '...'",
)
_CERTIFICATE = (
    "these accounts cannot log in, since the proxy cannot pass on a client's certificate or cipher",
    "a password with REQUIRE SSL works, but proves less than a certificate; see if your rules allow that",
)
_CLOSED = (
    "these accounts are locked or have an expired password, and will stay so",
    "if applications need them, change that with ALTER USER on the source",
)
_LIMITED = (
    "the logins of these accounts will have conditions that the source does not have",
    "try their clients before the finish, and change the accounts on the source if they fail",
)
_SHARED = (
    "the cluster already has these accounts and roles, which will get the grants of the source's",
    "they keep the cluster's password, limits, lock and default role; rename any that belongs to another "
    "user",
)
_JOINING = (
    "these grants will give roles of the cluster to new members, with all that the roles reach there",
    "revoke them on the source if that is not wanted",
)
_DROPPED = (
    "these grants will not be imported",
    "if they are needed, run them on the cluster after the import",
)
_REWRITTEN = (
    "these grants will be rewritten to hold in no other database, and without administrative privileges",
    "spell a later GRANT or REVOKE as in the new grant; if more is needed, grant it after the import",
)
_PATTERNS = (
    "these grants keep their pattern, so they will also hold in matching databases that are created later",
    "if they must not, replace them on the source by grants on each database",
)
_MERGED = (
    "these accounts will get the privileges of their default roles as their own, since MariaDB activates "
    "only one role, and none for a definer",
    "to take them away later, revoke the privileges as well as the role",
)
_NO_ADMINISTRATOR = (
    "the cluster has no administrator yet who would get the right to grant these roles",
    "make one before the finish: wolfscale account create NAME --administrator",
)
_OF_CLUSTER = (
    "these grants of the cluster will hold in the imported databases",
    "revoke them if their accounts must not reach that data",
)
_LOOPBACK = re.compile(r"localhost|127\..*|::1")
_ADDRESSES = re.compile(r"[0-9./%_]*|.*:.*")


async def account_notes(survey: Survey, source: Connection) -> list[_Note]:
    """Return a problem and its remedy for each kind of difference, with all of its cases."""
    names = survey.belonging()
    cases = list(_of_others(survey, names))
    for name in names:
        cases += _of_grants(survey, name, await grantable(source, survey.grants(name)))
        if name in survey.ours:
            cases.append((_SHARED, [] if survey.conflict(name) else [named(name)]))
        elif name[1]:
            cases += _of_login(survey, name)
        elif not survey.administrators():
            cases.append((_NO_ADMINISTRATOR, [named(name)]))
    lists: dict[_Note, str] = defaultdict(str)
    for note, lines in cases:
        lists[note] += "".join(f"\n    {line}" for line in lines)
    return [(f"{problem}:{lines}", remedy) for (problem, remedy), lines in sorted(lists.items()) if lines]


def _of_others(survey: Survey, names: Sequence[Name]) -> _Cases:
    for name in sorted(survey.theirs.keys() - names):
        account = survey.theirs[name]
        grants = account.reaching(survey.databases)
        # The servers' internal accounts, and one that was made for the import, are not worth a note.
        inserts = any(each.name == "INSERT" for held in grants.values() for each in held)
        if not inserts and (name == survey.login or (is_servers_own(name) and LOCKED in account.options)):
            continue
        if name not in survey.ours or name in survey.privileged:
            yield _LEFT_OUT, [named(name)]
            yield _DROPPED, shown_grants(name, grants)
            yield _DROPPED, [f"GRANT {named(role)} TO {named(name)}" for role in survey.roles(name)]
    for name, account in sorted(survey.ours.items()):
        if not (account.is_administrator or name[0] in survey.reserved):
            expected = survey.grants(name) if name in names else {}
            yield _OF_CLUSTER, shown_grants(name, without(account.reaching(survey.databases), expected))


def _of_login(survey: Survey, name: Name) -> _Cases:
    account, usable = survey.theirs[name], survey.credentials(name)
    if is_servers_own(name):
        yield _NO_PASSWORD, [f"{named(name)}: it is imported only as a definer"]
        return
    tls, limits, lock, lifetime = account.options
    if lost := " or ".join(way[0] for way in account.credentials if way not in usable):
        yield _LIMITED if usable else _NO_PASSWORD, [f"{named(name)}: its login by {lost} does not work here"]
    if tls not in ("REQUIRE NONE", "REQUIRE SSL"):
        yield _CERTIFICATE, [f"{named(name)}: {tls}"]
    if lock == LOCKED or account.is_expired:
        yield _CLOSED, [named(name)]
    plugins, is_local = {plugin for plugin, _ in usable}, _LOOPBACK.fullmatch(name[1])
    conditions = {
        "only by TCP from a node's own machine": is_local,
        "skip_name_resolve needs 127.0.0.1 for its host": name[1] == "localhost"
        and not survey.resolves_names,
        "only if the nodes resolve the client's name": not (is_local or _ADDRESSES.fullmatch(name[1])),
        "REQUIRE SSL needs TLS on the proxy, and on an external MariaDB": tls == "REQUIRE SSL",
        "pam needs TLS, and the same configuration on every node": "pam" in plugins,
        "its plugin ties a session to the leader, until a failover": plugins
        & {"ed25519", "parsec", "gssapi"},
        "each server counts its limits, with the proxy's own use": re.search(r"(HOUR|IONS) [^0]", limits),
        "the lifetime of its password starts again": "INTERVAL" in lifetime,
    }
    yield _LIMITED, [f"{named(name)}: {condition}" for condition, holds in conditions.items() if holds]


def _of_grants(survey: Survey, name: Name, wanted: Grants) -> _Cases:
    theirs, present = survey.theirs[name], survey.ours.get(name, Account())
    lost = without(without(theirs.grants, wanted), present.grants)
    new = {level: held for level, held in wanted.items() if held - theirs.grants.get(level, set())}
    new |= {level: wanted[level] for level in lost if level in wanted and not level.kind}
    changed = [each for each in survey.databases if any(level.reaches([each]) for level in new)]
    old = {level: held for level, held in theirs.reaching(changed).items() if changed and not level.kind}
    yield _REWRITTEN, [*shown_grants(name, old), *(f"  new: {line}" for line in shown_grants(name, new))]
    # An earlier import may have brought a grant along in another spelling.
    brought = {
        each: present.privileges(each.database) for each in lost if each.database in survey.other_databases
    }
    yield _DROPPED, shown_grants(name, without(without(lost, old), brought))
    roles = sorted(theirs.roles.keys() - survey.roles(name).keys() - present.roles.keys())
    yield _DROPPED, [f"GRANT {named(role)} TO {named(name)}" for role in roles]
    joined = sorted(survey.roles(name).keys() & survey.ours.keys() - present.roles.keys())
    yield _JOINING, [f"GRANT {named(role)} TO {named(name)}" for role in joined]
    # A grant on my_app is a pattern too, but hardly meant as one.
    plain = {each for database in survey.databases for each in (database, escaped(database))}
    yield _PATTERNS, shown_grants(name, {each: wanted[each] for each in wanted if each.database not in plain})
    if survey.needs_roles_merged(name):
        yield _MERGED, [named(name)]
