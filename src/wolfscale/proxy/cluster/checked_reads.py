"""A standalone proxy has no lease, so the node that serves its read at `cluster` checks its own.

The proxy puts a *check* before the read: its mark, a length, and the read's `Needs`. The node takes it off,
and passes the read on when its MariaDB has all acknowledged changes of those tables. If that takes too long,
it responds as a read-only server would, and the session's task asks the leader what is committed.

The node parses no packets. It finds a check at the start of a TLS record, where each send begins. The mark is
random, so that no data of a client can pass for one.
"""

import secrets
from contextlib import suppress
from functools import lru_cache

import msgspec
import trio

from wolfscale.host.net.streams import RECORD_BYTES, NonblockingStream
from wolfscale.host.net.tls import TlsSocket
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import build_error
from wolfscale.proxy.cluster.confirmed_socket import confirmed
from wolfscale.proxy.cluster.fallback import wait_unless_leader_is_sooner
from wolfscale.proxy.cluster.read_lease import Confirmation, ReadLease
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.errors import ControlLost

MARK_BYTES = 16
MARK = secrets.token_bytes(MARK_BYTES)
"""This process begins its checks with these bytes, and names them when it opens a stream."""
_NEEDS_AT = MARK_BYTES + 2
_CACHED_CHECKS = 4096
_REFUSAL = packet(
    build_error(
        Errno.OPTION_PREVENTS_STATEMENT,
        "HY000",
        "This node is not known to have all acknowledged writes, so it has not run the read: try again",
    ),
    1,
)


class Needs(msgspec.Struct, frozen=True, kw_only=True):
    """A proxy tells the node this about a read. Releases exchange it, so new fields need defaults.

    Attributes:
        tables: the tables whose changes the read must see; None for all.
        schema: the session's default schema.
        seconds: the time for which the read may wait for a confirmation, and then for the replica.
    """

    tables: frozenset[TableName] | None
    schema: bytes
    seconds: float


def check_for(
    stream: trio.abc.Stream, size: int, tables: frozenset[TableName] | None, schema: bytes, seconds: float
) -> bytes | None:
    """Return the check for a command of `size` bytes, or None if the node would not find it.

    The two must fit into one record, and must not be inside a TLS session with MariaDB itself.
    """
    if not isinstance(stream, NonblockingStream) or isinstance(stream.socket, TlsSocket):
        return None
    needs = _encoded(tables, schema, seconds)
    return MARK + len(needs).to_bytes(2) + needs if _NEEDS_AT + len(needs) + size <= RECORD_BYTES else None


@lru_cache(maxsize=_CACHED_CHECKS)
def _encoded(tables: frozenset[TableName] | None, schema: bytes, seconds: float) -> bytes:
    return msgspec.msgpack.encode(Needs(tables=tables, schema=schema, seconds=seconds))


_decoded = lru_cache(maxsize=_CACHED_CHECKS)(msgspec.msgpack.Decoder(Needs).decode)


def _divided(data: bytes) -> tuple[Needs, bytes]:
    end = _NEEDS_AT + int.from_bytes(data[MARK_BYTES:_NEEDS_AT])
    return _decoded(data[_NEEDS_AT:end]), data[end:]


class ReadGate:
    """This gate (`backend.gates`) holds a checked read until the node's MariaDB has all that it must see.

    Args:
        views: the node's views. Only a worker's have a lease; any other process refuses each checked read.
        mark: the bytes with which a check begins on this stream.
    """

    __slots__ = ("_mark", "_views", "is_final")

    def __init__(self, views: Views, mark: bytes) -> None:
        self.is_final = False
        self._views, self._mark = views, mark

    def at_once(self, data: bytes) -> bytes | None:
        """Return a command that has no check, or a read without its check if it need not wait."""
        if not data.startswith(self._mark):
            return data
        (needs, read), views = _divided(data), self._views
        view, lease = views.current, views.lease
        if lease is None or not lease.holds(view.term) or not view.database_ready:
            return None
        is_applied = lease.tables.are_applied(needs.tables, needs.schema, views.progress.applied_sequence, 0)
        return read if is_applied else None

    async def later(self, data: bytes) -> bytes | None:
        """Return a read without its check once the server may run it, or None if that takes too long."""
        (needs, read), views = _divided(data), self._views
        lease = views.lease
        if lease is None or not await self._has_received_all(lease, needs):
            return None
        return read if await self._has_applied(lease, needs) and views.current.database_ready else None

    def refusal(self) -> bytes:
        """Return the error with which a refused read goes back to its proxy."""
        return confirmed(_REFUSAL, self._views.progress.rebound)

    async def _has_received_all(self, lease: ReadLease, needs: Needs) -> bool:
        term = self._views.current.term
        if lease.holds(term):
            return True
        # Even a request that is given up has the node ask for a lease.
        with trio.move_on_after(needs.seconds):
            return await lease.confirm(term) is Confirmation.RECEIVED
        return False

    async def _has_applied(self, lease: ReadLease, needs: Needs) -> bool:
        views, changes, tables = self._views, lease.tables, needs.tables
        progress, received = views.progress, changes.received
        is_known = tables is None or changes.knows_read(tables, needs.schema)
        if tables is not None and not is_known and changes.wholesale <= progress.applied_sequence:
            with suppress(ControlLost):
                await changes.learn_read(tables, needs.schema)
        required = min(received, changes.newest_change(tables, needs.schema))

        def has_applied() -> bool:
            return progress.applied_sequence >= required

        # After one read has waited in vain, none waits until the server has come that far.
        if not has_applied() and progress.applied_sequence >= views.missed_sequence:
            await wait_unless_leader_is_sooner(views, has_applied, needs.seconds)
            if not has_applied():
                views.missed_sequence = min(required, progress.committed_sequence)
        return has_applied()
