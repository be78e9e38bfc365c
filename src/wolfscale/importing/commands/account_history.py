"""The commands keep the history of an import's accounts, by which the finish names what has restricted them.

Operators stop the source's writers by locks, passwords and REVOKE. Such a change may also be meant to last,
so it is taken over like any other, and only the operator undoes it.
"""

import zlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

import msgspec

from wolfscale.cluster.client.target import on_leader
from wolfscale.importing.account_survey import NO_PASSWORD_FITS
from wolfscale.importing.accounts import History, changing, granting_role, identified, setting_default
from wolfscale.importing.commands.cluster import Cluster
from wolfscale.importing.grant_tables import (
    UNLOCKED,
    Account,
    Grants,
    Level,
    Name,
    grantable,
    named,
    read_accounts,
    without,
)
from wolfscale.importing.keys import decrypted, encrypted
from wolfscale.importing.records import Accounts, Phase, Plan, storing
from wolfscale.mysql.client import Connection

_OPTIONS = ("has another REQUIRE", "has other limits", "is locked", "has another password lifetime")
_UNRESTRICTED = ("REQUIRE NONE", UNLOCKED, "PASSWORD EXPIRE NEVER")

_Restriction = tuple[Name, str, list[str]]
"""A restriction consists of an account, what has happened to it, and the statements that undo that."""


async def read_history(cluster: Cluster) -> History:
    """Return the history of the import's accounts; it is empty if none is stored under this secret."""
    state = await cluster.state()
    packed = decrypted(state.accounts.sealed, cluster.secret) if state and state.accounts else None
    return msgspec.msgpack.decode(zlib.decompress(packed), type=History) if packed else History()


def storing_history(cluster: Cluster, plan: Plan, history: History) -> str:
    """Return the statement that stores a history, without the states of accounts during the copy."""
    packed = msgspec.msgpack.encode(replace(history, earlier={}) if plan.phase is Phase.COPYING else history)
    return storing(Accounts(sealed=encrypted(zlib.compress(packed), cluster.secret)))


async def name_restrictions(cluster: Cluster, plan: Plan, say: Callable[[str], None]) -> None:
    """Say what the accounts have lost since the copy, and how to undo it; the source is not needed."""
    earlier = sorted((await read_history(cluster)).earlier.items())

    async def find(session: Connection) -> list[_Restriction]:
        ours = await read_accounts(session, plan.databases)
        logins, rights = list[_Restriction](), list[_Restriction]()
        for name, states in earlier:
            if name in plan.accounts:
                logins += _of_login(name, states[0], ours.get(name))
            elif name not in ours:
                continue
            now = ours.get(name, Account())
            lost = await grantable(session, _lost_grants(states, now, plan.databases))
            if undoing := [*changing("GRANT", name, lost), *_restoring_roles(name, states, now)]:
                rights.append((name, "has lost privileges", undoing))
        return logins + rights

    if found := await on_leader(cluster.owner, find):
        say("these accounts were restricted on the source after the copy, and so they are on the cluster;")
        say("where that was only to stop the writers, undo it on the cluster:")
    for name, what, statements in found:
        say("\n".join([f"    -- {named(name)} {what}", *(f"    {each};" for each in statements)]))


def _of_login(name: Name, before: Account, now: Account | None) -> Iterator[_Restriction]:
    password = identified(name, before.credentials)
    if now is None:
        what = f"USER {password} {' '.join(before.options)}" if name[1] else f"ROLE {named(name)}"
        yield name, "is dropped", [f"CREATE {what}"]
    elif name[1]:
        if before.credentials not in (now.credentials, NO_PASSWORD_FITS):
            yield name, "has another password", [f"ALTER USER {password}"]
        elif now.is_expired > before.is_expired:
            yield name, "has an expired password", [f"ALTER USER {identified(name, now.credentials)}"]
        for what, old, new in zip(_OPTIONS, before.options, now.options, strict=False):
            if new not in (old, *_UNRESTRICTED):
                yield name, what, [f"ALTER USER {named(name)} {old}"]


def _lost_grants(states: Sequence[Account], now: Account, databases: Sequence[str]) -> Grants:
    lost = Grants()
    for before in states:
        for level, held in without(before.grants, now.grants).items():
            if level.kind:
                lost.setdefault(level, set()).update(held)
        for database in databases:
            if (old := before.level_for(database)) and before.grants[old] - now.privileges(database):
                # A GRANT has effect only on the pattern that holds afterwards.
                holder = (
                    now
                    if now.level_for(database) == Level(database)
                    else Account(grants=now.grants | before.grants)
                )
                lost.setdefault(holder.level_for(database) or old, set()).update(before.grants[old])
    return without(lost, now.grants)


def _restoring_roles(name: Name, states: Sequence[Account], now: Account) -> Iterator[str]:
    for role, is_admin in dict(sorted(each for state in states for each in state.roles.items())).items():
        if role not in now.roles or is_admin > now.roles[role]:
            yield granting_role(role, name, is_admin=is_admin)
    default = next((each.default_roles for each in states if each.default_roles), now.default_roles)
    if default != now.default_roles:
        yield setting_default(name, default)
