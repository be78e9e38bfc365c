"""The commands change an import's records, and make and drop the account with which it writes."""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass

from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.keys import USER, import_account
from wolfscale.importing.records import CREATE_TABLE, SELECT_ALL, Phase, State, read_state, state_of
from wolfscale.importing.target import Target, on_leader
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.data_directory import password_hash
from wolfscale.replication.mariadb.password_rules import query_unchecked

_ACCOUNT = f"{USER}@localhost"


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """A command works on the cluster through this object.

    Attributes:
        target: gives sessions of the import's account.
        owner: gives sessions of the node's account, for reads and for making the other one.
        secret: the cluster's secret.
        reserved: the user names of the cluster's own accounts.
        check_closable: raises `ImportFailed` if a member would let clients write to these databases.
        wait_closed: waits until the proxies keep clients from writing to exactly these databases.
    """

    target: Target
    owner: Target
    secret: bytes
    reserved: Collection[str]
    check_closable: Callable[[Collection[str]], Awaitable[None]]
    wait_closed: Callable[[Collection[str]], Awaitable[None]]

    async def state(self) -> State | None:
        """Return the state of the import, or None if there is none."""
        return await on_leader(self.owner, read_state)

    async def followed(self) -> State:
        """Return the state of an import that follows its source.

        Raises:
            ImportFailed: there is no such import.
        """
        return following(await self.state())

    async def change(self, statements: Callable[[State | None], Sequence[str]]) -> None:
        """Lock the records, and change them in one transaction; a lost leader repeats the call."""

        async def work(session: Connection) -> None:
            await session.query("BEGIN")
            for statement in statements(state_of((await session.query(f"{SELECT_ALL} FOR UPDATE")).rows)):
                await session.query(statement)
            await session.query("COMMIT")

        await on_leader(self.target, work)

    async def prepare(self) -> None:
        """Create the table of records and the import's account, unless they exist."""
        native_hash = literal(password_hash(import_account(self.secret)))
        identified = f"IDENTIFIED VIA mysql_native_password USING {native_hash}"
        await define(
            self.owner,
            CREATE_TABLE,
            f"CREATE USER IF NOT EXISTS {_ACCOUNT} {identified}",
            f"ALTER USER {_ACCOUNT} {identified} PASSWORD EXPIRE NEVER",
            f"GRANT ALL PRIVILEGES ON *.* TO {_ACCOUNT} WITH GRANT OPTION",
        )

    async def drop_account(self) -> None:
        """Drop the import's account."""
        await define(self.owner, f"DROP USER IF EXISTS {_ACCOUNT}")


async def define(target: Target, *statements: str) -> None:
    """Run idempotent DDL on the leader."""

    async def work(session: Connection) -> None:
        async with target.definition(session):
            for statement in statements:
                await query_unchecked(session, statement)

    await on_leader(target, work)


def following(state: State | None) -> State:
    """Return the state of an import that follows its source.

    Raises:
        ImportFailed: the import is in another phase, or there is none.
    """
    if state is None or state.plan.phase is Phase.FINISHED:
        raise ImportFailed("no import is under way: begin one with `wolfscale import start`")
    if state.plan.phase is Phase.COPYING:
        raise ImportFailed(
            "the import has not copied its data yet: wait for `wolfscale import start`, or if that has "
            "failed, run `wolfscale import cancel` and start again"
        )
    if state.plan.phase is Phase.OPENING:
        raise ImportFailed("the import no longer follows its source: run `wolfscale import finish`")
    return state
