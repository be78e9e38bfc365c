"""Commands and imports reach the leader's MariaDB as a standalone proxy does, by the cluster's secret.

Their accounts have all privileges, so read_only does not stop them. Each session therefore belongs to one
term, and a switchover ends it. A session of the node's own account is ended only while it holds the DDL
marker, so it must write nothing without one.
"""

from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress

import trio

from wolfscale.cluster.client.target import SESSION
from wolfscale.cluster.links.followed_cluster import FollowedCluster
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.mariadb_versions import IS_WRITABLE
from wolfscale.mysql.prepared_client import BULK_CAPABILITIES
from wolfscale.mysql.proxy_protocol import build_local
from wolfscale.node.peers.dialer import Dialer
from wolfscale.replication.mariadb.server.process import Account

CALL_SECONDS = 10.0

_SESSION = (
    f"{SESSION}, max_statement_time=0, idle_transaction_timeout=0, idle_readonly_transaction_timeout=0, "
    "idle_write_transaction_timeout=0, sql_safe_updates=0, completion_type=NO_CHAIN, unique_checks=1"
)


class NoLeader(WolfScaleError):
    """No node responds, or no node accepts writes."""


class LeaderSessions:
    """This object opens sessions on the leader's MariaDB, and closes them when their term has ended.

    Attributes:
        cluster: the cluster, while it is watched.
    """

    def __init__(self, cluster: FollowedCluster) -> None:
        self.cluster = cluster
        self._terms: dict[Connection, int] = {}

    async def end_stale_sessions(self) -> None:
        """Close the sessions of earlier terms, whose leader may never respond, until cancelled."""
        views = self.cluster.views
        while True:
            with views.while_term_lasts():
                for connection, term in list(self._terms.items()):
                    if term < views.current.term:
                        await connection.aclose_forcefully()
                await trio.sleep_forever()

    async def connect(self, account: Account, wait_seconds: float) -> Connection:
        """Wait for a leader that takes writes, and open a session there.

        Raises:
            NoLeader: none has appeared in time.
            ConnectionLost: the leader has just changed.
            ServerError: the leader's MariaDB refused the login.
        """
        cluster = self.cluster
        address = await leader_address(cluster, wait_seconds)
        term = cluster.views.current.term
        for closed in [each for each in self._terms if each.closed]:
            del self._terms[closed]

        async def log_in(account: Account) -> Connection:
            with as_lost():
                stream = await cluster.dialer.open_stream(address, "session", build_local())
            return await Connection.connect(
                user=account.user, password=account.password, stream=stream, capabilities=BULK_CAPABILITIES
            )

        with cluster.views.while_term_lasts(), trio.move_on_after(CALL_SECONDS):
            connection = await account.log_in(log_in)
            try:
                await connection.query(_SESSION)
                # A switchover ends only those sessions that it finds after it has turned read_only on.
                if await connection.value(f"SELECT @@server_id = {term} AND {IS_WRITABLE}") == "1":
                    self._terms[connection] = term
                    return connection
            finally:
                if connection not in self._terms:
                    await connection.aclose_forcefully()
        raise ConnectionLost("the leader has just changed")

    @asynccontextmanager
    async def marked(
        self,
        connection: Connection,
        tables: Collection[TableName] | None = None,
        *,
        refusals: tuple[type[Exception], ...] = (),
    ) -> AsyncIterator[None]:
        """Hold the leader's DDL marker for statements that may change these tables, or any if None.

        After an error of the server, or one of `refusals`, no statement is taken to be running.

        Raises:
            ConnectionLost: the session's leader takes no more writes.
        """
        session = {"connection_id": connection.connection_id, "term": self._terms.get(connection, -1)}
        with as_lost():
            named = None if tables is None else list(tables)
            await self.cluster.control.set_mark(tables=named, is_program=False, **session)
        finished = False
        try:
            yield
            finished = True
        except Exception as error:
            finished = isinstance(error, (ServerError, *refusals))
            raise
        finally:
            # If this call fails, the leader sees by itself when the session has ended.
            deadline = trio.current_time() + CALL_SECONDS
            with trio.CancelScope(shield=True, deadline=deadline), suppress(WolfScaleError):
                await self.cluster.control.clear_mark(finished=finished, **session)


@asynccontextmanager
async def open_leader_sessions(dialer: Dialer, addresses: Sequence[str]) -> AsyncIterator[LeaderSessions]:
    """Follow the cluster that has nodes at these peer addresses, and yield the way to its leader."""
    sessions = LeaderSessions(FollowedCluster(dialer, addresses, quiet=True))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(sessions.cluster.watch)
        nursery.start_soon(sessions.end_stale_sessions)
        yield sessions
        nursery.cancel_scope.cancel()


async def leader_address(cluster: FollowedCluster, seconds: float) -> str:
    """Wait for a leader that accepts writes, and return its peer address.

    Raises:
        NoLeader: none has appeared in time.
    """
    with trio.move_on_after(seconds):
        while True:
            view = cluster.views.current
            if view.writable and not view.replaying and view.leader_address is not None:
                return view.leader_address
            await cluster.views.changes.wait()
    raise NoLeader(
        f"no node has accepted writes for {seconds:.0f} s: check that this node and a majority of the "
        "voters are running"
    )


@contextmanager
def as_lost() -> Iterator[None]:
    """Raise `ConnectionLost` in place of any failure to reach the leader's node."""
    try:
        yield
    except (WolfScaleError, OSError) as error:
        raise ConnectionLost(f"the leader cannot be reached: {error}") from error
