"""After a majority is lost for good, each survivor enters a new cluster by an order that it stores.

The running node only writes the order's file. It executes the order at its next start, before Raft runs, and
deletes the file last. Each step may be repeated, so the process may die at any point.
"""

from dataclasses import replace
from pathlib import Path

import msgspec

from wolfscale.common import logs
from wolfscale.host.durability import replace_file, sync_directory
from wolfscale.node.errors import IdentityError
from wolfscale.node.membership.identity import Identity, save_identity
from wolfscale.node.storage.handed_out import Batch
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.raft.codec import encode_membership
from wolfscale.raft.history import TAKEOVER_TOKEN
from wolfscale.raft.types import Entry, EntryKind, HardState, Index, Membership, NodeId, Term

log = logs.logger("wolfscale.node.takeover")

ORDER_FILE = "takeover.json"
TERM_GAP = 10_000
"""A takeover skips this many terms, so that the old cluster's GTIDs and binlog names are not used again."""


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """An order makes one survivor a member of the new cluster.

    Attributes:
        former: the survivor's id in the old cluster.
        id: its new id, which no old member knows.
        number: its member number, which stays.
        term: the term with which the new cluster begins.
        membership: the new cluster, for the one survivor whose log continues; None for the others.
    """

    former: NodeId
    id: NodeId
    number: int
    term: Term
    membership: Membership | None = None


def store_order(data_dir: Path, order: Order) -> None:
    """Write an order durably, for the node's next start."""
    replace_file(data_dir / ORDER_FILE, msgspec.json.encode(order) + b"\n", mode=0o644)


def execute_order(data_dir: Path, identity: Identity, storage: RaftStorage) -> Identity:
    """Execute the stored order if there is one, and return the node's identity; this blocks.

    Raises:
        IdentityError: the order's file is damaged.
        WalError, OSError: the disk failed; the next start tries again.
    """
    path = data_dir / ORDER_FILE
    try:
        order = msgspec.json.decode(path.read_bytes(), type=Order)
    except FileNotFoundError:
        return identity
    except msgspec.MsgspecError as error:
        raise IdentityError(path, "is damaged; delete it, and run `wolfscale take-over` again") from error
    has_log = bool(storage.last_index or storage.base.membership.members)
    if has_log and identity.id in {order.former, order.id}:
        identity = replace(
            identity, id=order.id, number=order.number, takeover_term=order.term, resigned=False
        )
        save_identity(data_dir, identity)
        _begin_term(storage, order)
        log.warning(
            "this node forms a new cluster with the other survivors, as `wolfscale take-over` requested",
            node=order.id,
            term=order.term,
        )
    path.unlink()
    sync_directory(data_dir)
    return identity


def _begin_term(storage: RaftStorage, order: Order) -> None:
    """Store the order's term and, with a membership, the entries that a leader of that term would append."""
    hard_state = HardState(term=order.term) if storage.hard_state.term < order.term else None
    entries: tuple[Entry, ...] = ()
    if order.membership is not None:
        first = storage.last_index + 1
        while storage.term(Index(first - 1)) == order.term:
            first -= 1  # an earlier attempt wrote this entry
        entries = (
            Entry(index=Index(first), term=order.term, kind=EntryKind.NOOP, data=TAKEOVER_TOKEN),
            Entry(
                index=Index(first + 1),
                term=order.term,
                kind=EntryKind.MEMBERSHIP,
                data=encode_membership(order.membership),
            ),
        )
    storage.handed_out(entries)
    storage.persist([Batch(hard_state=hard_state, entries=entries)])
