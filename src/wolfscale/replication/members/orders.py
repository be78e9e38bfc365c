"""The leader's notice carries the orders that the proxies of all nodes obey."""

import msgspec

from wolfscale.common.orders.locked_slots import LockedSlots
from wolfscale.common.orders.throttled_sessions import ThrottledSessions


class Orders(msgspec.Struct, frozen=True, kw_only=True):
    """These fields of a notice decide whether and how clients may use its member as the leader.

    Attributes:
        writable: whether the server is the primary of `term` and accepts writes.
        term: the term to which `writable` refers.
        replaying: whether the barrier of `term` is closed, so that only replays may write or lock rows.
        ending: whether the primary is about to stop accepting writes as planned, so that no transaction
            should begin on it.
        pacing: the sessions that the primary makes wait for the followers.
        holds_alters: whether the primary prepares a switchover, for which it may interrupt ALTER statements.
        closed: the databases that an import closes to clients' writes; valid only if `writable`.
        locked_until: the GTID sequence that a replica must have applied to show no half-done work of
            `LOCK TABLES ... WRITE` in `term`; beyond any while such a lock is held.
        locked_slots: the tables that this work may change; None without such work.
        is_full: whether the member's machine has no room for further reads.
        hardening: the server's security variables that are in effect; None when unknown.
    """

    writable: bool = False
    term: int = 0
    replaying: bool = False
    ending: bool = False
    pacing: ThrottledSessions = ThrottledSessions()
    holds_alters: bool = False
    closed: tuple[str, ...] = ()
    locked_until: int = 0
    locked_slots: LockedSlots | None = None
    is_full: bool = False
    hardening: dict[str, str] | None = None


_decoder = msgspec.msgpack.Decoder(Orders)


def decode_orders(data: bytes) -> Orders:
    """Decode only the orders of a notice; if they cannot be read, the member counts as not writable."""
    try:
        return _decoder.decode(data)
    except msgspec.MsgspecError:
        return Orders()
