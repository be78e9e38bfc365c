"""An import's sessions reach the leader's MariaDB as a standalone proxy's do, by the cluster's secret."""

import copy
from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress

import trio

from wolfscale.api.problems import Problem
from wolfscale.app.commands.as_owner import WAIT_SECONDS, leader_address
from wolfscale.app.http.ddl_checks import checked_ddl
from wolfscale.app.standalone_proxy.followed_cluster import FollowedCluster
from wolfscale.errors import WolfScaleError
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.source import SESSION
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.proxy_protocol import build_local
from wolfscale.node.peers.dialer import Dialer
from wolfscale.replication.mariadb.process import Account

CALL_SECONDS = 10.0
OUTAGE_SECONDS = 1800.0
"""Work that has begun waits this long for a leader, since a copy that gives up must start from nothing."""
POLL_SECONDS = 0.02
MAX_NAME_BYTES = 16 << 10
"""The names of the closed databases travel in the leader's notice, whose length is limited."""

_WITHOUT_IMPORTS = ("0.0.", "0.1.", "0.2.", "0.3.")

_SESSION = (
    f"{SESSION}, max_statement_time=0, idle_transaction_timeout=0, idle_readonly_transaction_timeout=0, "
    "idle_write_transaction_timeout=0, sql_safe_updates=0, completion_type=NO_CHAIN, unique_checks=1"
)


class ClusterTarget:
    """This is the `Target` of a real import.

    Args:
        cluster: the cluster, while it is watched.
        account: the account of the sessions. A switchover does not end those of the node's own account.
    """

    def __init__(self, cluster: FollowedCluster, account: Account) -> None:
        self._cluster = cluster
        self._account = account
        self._has_connected = False
        self._terms: dict[Connection, int] = {}

    def with_account(self, account: Account) -> "ClusterTarget":
        """Return a target for the same cluster whose sessions have another account."""
        other = copy.copy(self)
        other._account = account
        return other

    async def end_stale_sessions(self) -> None:
        """Close the sessions of earlier terms, whose leader may never respond, until cancelled."""
        views = self._cluster.views
        while True:
            with views.while_term_lasts():
                for connection, term in list(self._terms.items()):
                    if term < views.current.term:
                        await connection.aclose_forcefully()
                await trio.sleep_forever()

    async def connect(self) -> Connection:
        """Open a session on the leader; see `Target.connect`."""
        cluster, account = self._cluster, self._account
        address = await leader_address(cluster, OUTAGE_SECONDS if self._has_connected else WAIT_SECONDS)
        self._has_connected = True
        term = cluster.views.current.term
        for closed in [each for each in self._terms if each.closed]:
            del self._terms[closed]
        with cluster.views.while_term_lasts(), trio.move_on_after(CALL_SECONDS):
            with _as_lost():
                stream = await cluster.dialer.open_stream(address, "session", build_local())
            connection = await Connection.connect(user=account.user, password=account.password, stream=stream)
            try:
                await connection.query(_SESSION)
                # A switchover ends only those sessions that it finds after it has turned read_only on.
                if await connection.value(f"SELECT @@server_id = {term} AND NOT @@read_only") == "1":
                    self._terms[connection] = term
                    return connection
            finally:
                if connection not in self._terms:
                    await connection.aclose_forcefully()
        raise ConnectionLost("the leader has just changed")

    @asynccontextmanager
    async def definition(
        self, connection: Connection, tables: Collection[TableName] | None = None
    ) -> AsyncIterator[None]:
        """Hold the leader's intent mark; see `Target.definition`."""
        session = {"connection_id": connection.connection_id, "term": self._terms.get(connection, -1)}
        with _as_lost():
            named = None if tables is None else list(tables)
            await self._cluster.control.set_mark(tables=named, **session)
        finished = False
        try:
            yield
            finished = True
        except (ServerError, ImportFailed):
            finished = True
            raise
        finally:
            # If this call fails, the leader sees by itself when the session has ended.
            deadline = trio.current_time() + CALL_SECONDS
            with trio.CancelScope(shield=True, deadline=deadline), suppress(WolfScaleError):
                await self._cluster.control.clear_mark(finished=finished, **session)

    async def checked(self, connection: Connection, ddl: str) -> str:
        """Apply the proxy's refusals and rewrites; see `Target.checked`."""
        return await checked_for_import(connection, ddl, self._cluster.views.current.node_account)

    async def has_defined(self, *, term: int, connection_id: int, after: int) -> bool | None:
        """Ask the log about a session's DDL; see `Target.has_defined`."""
        with _as_lost():
            groups = await self._cluster.control.groups_written(
                term=term, thread_id=connection_id, after=after, definition=True, marked=False
            )
        return None if groups is None else any(not group.plain for group in groups)

    async def check_closable(self, databases: Collection[str]) -> None:
        """Check that every member would keep its clients from writing to these databases.

        Raises:
            ImportFailed: a member runs an older release, or the databases are too many.
            WolfScaleError: no leader has appeared in time.
        """
        if sum(len(name.encode()) + 2 for name in databases) > MAX_NAME_BYTES:
            raise ImportFailed(
                f"{len(databases)} databases are too many for one import; import them in turns"
            )
        await leader_address(self._cluster)
        advice = "upgrade all members and standalone proxies first"
        try:
            releases = await self._cluster.control.releases()
        except WolfScaleError as error:
            raise ImportFailed(f"the members' releases are not known ({error}); {advice}") from error
        if older := sorted(
            name for name, release in releases.items() if release.startswith(_WITHOUT_IMPORTS)
        ):
            raise ImportFailed(
                f"the older release on {', '.join(older)} would let clients write during an import; {advice}"
            )

    async def wait_closed(self, databases: Collection[str]) -> None:
        """Wait until exactly these databases are closed on each node that has a writable leader.

        Any other node takes no writes, and gets the list with the news of its next leader.

        Raises:
            WolfScaleError: no leader has appeared in time.
        """
        while True:
            await leader_address(self._cluster)
            shown = {frozenset(view.closed) for view in self._cluster.node_views if view.writable}
            if shown == {frozenset(databases)}:
                return
            await trio.sleep(POLL_SECONDS)


@asynccontextmanager
async def open_target(
    dialer: Dialer, addresses: Sequence[str], account: Account
) -> AsyncIterator[ClusterTarget]:
    """Yield the target for the cluster that has nodes at these peer addresses."""
    cluster = FollowedCluster(dialer, addresses, quiet=True)
    target = ClusterTarget(cluster, account)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.watch)
        nursery.start_soon(target.end_stale_sessions)
        yield target
        nursery.cancel_scope.cancel()


async def checked_for_import(connection: Connection, ddl: str, node_account: str) -> str:
    """Check DDL as if it came over HTTP, and return the SQL to send.

    Raises:
        ImportFailed: the cluster refuses the statement.
    """
    try:
        return await checked_ddl(connection, ddl, node_account)
    except Problem as problem:
        raise ImportFailed(problem.body.message) from problem


@contextmanager
def _as_lost() -> Iterator[None]:
    try:
        yield
    except (WolfScaleError, OSError) as error:
        raise ConnectionLost(f"the leader cannot be reached: {error}") from error
