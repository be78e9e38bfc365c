"""The questions that the proxy asks a node.

A new one is a method here and in `control_stream.ControlClient`, and a case where the node answers
(`app.proxies.workers`).
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.proxy.cluster.accounts import Account
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.processes import Processes


class NodeLink(Protocol):
    """A node that answers the proxy."""

    async def accounts(self, user: str) -> Sequence[Account]:
        """All accounts that a client of this name may be logged in to: those of the name, and anonymous ones.

        Raises:
            ControlLost: they cannot be read now.
        """
        ...

    async def intent_begin(self, connection_id: int, *, term: int) -> None:
        """Make the mark of this term's leader durable before a statement that is no plain DML."""
        ...

    async def intent_end(self, connection_id: int, *, term: int, finished: bool) -> None:
        """That statement has ended; `finished` is false when nobody saw its end."""
        ...

    async def members(self) -> Sequence[Mapping[str, str]]:
        """The cluster's members, one row each: column names to text.

        Raises:
            ControlLost: the node is gone.
        """
        ...

    async def read_position(self) -> int:
        """The GTID sequence up to which everything was committed when a majority confirmed the leader.

        Raises:
            ControlLost: nobody confirmed it.
        """
        ...

    async def spread_settings(
        self, *, term: int, names: Sequence[str], defaults: Sequence[str], user: str
    ) -> None:
        """Give the leader's values of global variables to every node, now and at each later start.

        Args:
            term: in which the leader's MariaDB has taken them.
            names: variables that have got a value.
            defaults: variables that shall be as each server's own configuration says again.
            user: who has set them.

        Raises:
            ControlLost: it is not known that the cluster keeps them.
        """
        ...

    async def settings(self) -> Sequence[Mapping[str, str]]:
        """The global variables that clients have set for the cluster, one row each: column names to text.

        Raises:
            ControlLost: the node cannot tell.
        """
        ...

    async def kill(self, call: KillCall) -> Killed:
        """Kill sessions of the whole cluster.

        Raises:
            ControlLost: it was perhaps not done.
        """
        ...

    async def interrupt(self, connection_id: int, *, leader: bool, term: int, connection: bool) -> bool:
        """Have a MariaDB interrupt what one of this proxy's connections runs; false: it commits, and was not.

        Args:
            connection_id: MariaDB's own.
            leader: it is the leader's MariaDB, not the one beside the node.
            term: in which the connection was opened.
            connection: whether MariaDB ends the connection too.

        Raises:
            ControlLost: it was perhaps not done.
        """
        ...

    async def is_applying_blocked(self) -> bool:
        """Whether the local MariaDB cannot apply the log because a session holds a lock.

        Raises:
            ControlLost: the node cannot tell.
        """
        ...

    async def sessions(self) -> Sequence[Mapping[str, str]]:
        """The sessions of this node's proxies, one row each: column names to text.

        Raises:
            ControlLost: the node cannot tell.
        """
        ...

    async def processes(self) -> Processes:
        """The sessions of the whole cluster, as information_schema.PROCESSLIST shows them.

        Raises:
            ControlLost: the node cannot tell.
        """
        ...

    async def is_written(self, *, term: int, sequence: int) -> bool:
        """Whether the group of this GTID sequence that a former leader wrote is committed.

        Raises:
            ControlLost: the node cannot tell (yet).
        """
        ...

    async def groups_written(
        self, *, term: int, thread_id: int, after: int, definition: bool
    ) -> Sequence[WrittenGroup] | None:
        """What one connection to a former leader's MariaDB has committed.

        Args:
            term: that leader's.
            thread_id: MariaDB's id of the connection; 0: it is not known, so any group may be its own.
            after: a committed GTID sequence; only what follows it counts.
            definition: it can only have written a definition (DDL).

        Returns:
            The groups in order; None: nobody can tell.

        Raises:
            ControlLost: the node cannot tell (yet).
        """
        ...

    async def take_ids(self, count: int) -> list[int]:
        """This many new snowflake ids, 1 to `id_requests.MAX_IDS`, ascending.

        Raises:
            ControlLost: there are none now; says why.
        """
        ...
