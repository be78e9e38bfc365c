"""A node observes the changes of leader, stores its records of them, and exchanges them with its peers.

The records are not in the log, so they cost a commit nothing. Only `wolfscale history` depends on them.
"""

import contextlib
import time
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.host.durability import replace_file
from wolfscale.node.driver import Driver
from wolfscale.node.errors import NodeError
from wolfscale.node.leader_records import Ending, Kind, LeaderChange, LeaderRecord, leader_changes, merge
from wolfscale.node.peers.rpc import RpcClient
from wolfscale.raft.types import LeaderLoss, NodeId, Suffrage

log = logs.logger("wolfscale.node.history")

FILE_NAME: Final = "leaders.json"
EXCHANGE: Final = "node.leaders"
"""This RPC sends a member's records, and returns those of the called member."""
EXCHANGE_SECONDS: Final = 2.0

_RECORDS: Final = msgspec.json.Decoder(tuple[LeaderRecord, ...])


class LeaderHistory:
    """The leader history keeps a node's records of the newest leaders.

    Args:
        driver: the driver of the node's Raft core.
        rpc: the client that calls the peers.
        connected: returns whether a Raft stream to or from a peer is open.
        data_dir: the directory of the records' file.
    """

    def __init__(
        self, *, driver: Driver, rpc: RpcClient, connected: Callable[[NodeId], bool], data_dir: Path
    ) -> None:
        self._driver = driver
        self._rpc = rpc
        self._connected = connected
        self._path = data_dir / FILE_NAME
        self._records: tuple[LeaderRecord, ...] = ()
        self._seen_term = self._led_term = 0
        self._restart: Ending | None = None
        self._has_observed = False
        self._changed = trio.Event()

    def load(self) -> None:
        """Read the stored records before Raft runs; this blocks."""
        raft = self._driver.raft
        try:
            if not raft.membership.members:
                self._path.unlink()  # a node without a log may join another cluster, which has other terms
                return
            self._records = merge(_RECORDS.decode(self._path.read_bytes()))
        except FileNotFoundError:
            return
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            log.warning("the history of leaders cannot be read", path=self._path, reason=str(error))
        own = raft.membership.get(raft.id)
        if own is not None and any((one.term, one.leader) == (raft.term, own.name) for one in self._records):
            self._restart = Ending(term=raft.term, kind=Kind.RESTART)

    def observe(self) -> None:
        """Record what a change of the Raft core's role, term, leader or membership shows."""
        raft = self._driver.raft
        if (ending := self._own_ending()) is not None:
            led = [record for record in self._records if record.term == ending.term]
            self._note(msgspec.structs.replace(record, ending=ending) for record in led)
            self._led_term = 0
        # A new member hears its leader before its log names that leader.
        leader = raft.membership.get(raft.leader) if raft.leader is not None else None
        if leader is None or raft.term == self._seen_term:
            return
        self._seen_term, self._led_term = raft.term, raft.term if raft.is_leader else 0
        after = self._restart
        if (loss := raft.leader_loss) is not None:
            after = Ending(term=loss[0], kind=Kind(loss[1].value))
        record = LeaderRecord(
            term=raft.term,
            leader=leader.name,
            time=time.time(),
            is_exact=raft.is_leader,
            # A member without a part in the election may have lost a leader that the others still had.
            after=after if raft.vote == leader.id else None,
        )
        self._note([record])

    def _own_ending(self) -> Ending | None:
        """Return why this node has stopped leading, or None if it has not or does not know."""
        raft, term = self._driver.raft, self._led_term
        if not term or (raft.is_leader and raft.term == term):
            return None
        if raft.term == term:
            return Ending(term=term, kind=Kind.NO_MAJORITY)
        # Only the successor's request for votes shows that a requested transfer has ended the term.
        if raft.leader_loss != (term, LeaderLoss.TRANSFER):
            return None
        own = raft.membership.get(raft.id)
        is_witness = own is not None and own.suffrage is Suffrage.WITNESS
        reason = "it is a witness" if is_witness else self._driver.transfer_reason
        return Ending(term=term, kind=Kind.TRANSFER, reason=reason)

    def _note(self, records: Iterable[LeaderRecord]) -> None:
        self._add(records)
        self._has_observed = True
        self._changed.set()

    def _add(self, records: Iterable[LeaderRecord]) -> None:
        merged = merge((*self._records, *records))
        if merged != self._records:
            self._records = merged
            self._changed.set()

    async def run(self) -> None:
        """Store the records when they change, and share this node's own observations, until cancelled."""
        while True:
            await self._changed.wait()
            self._changed = trio.Event()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._store)
                if self._has_observed:
                    self._has_observed = False
                    nursery.start_soon(self._exchange)

    async def _store(self) -> None:
        write = partial(replace_file, self._path, msgspec.json.encode(self._records) + b"\n", mode=0o644)
        try:
            await trio.to_thread.run_sync(write)
        except OSError as error:
            log.warning("the history of leaders cannot be written", path=self._path, reason=str(error))

    async def _exchange(self) -> None:
        async def call(address: str) -> None:
            payload = msgspec.json.encode(self._records)
            with contextlib.suppress(NodeError):  # the peer is down
                self._receive(await self._rpc.call(address, EXCHANGE, payload, timeout=EXCHANGE_SECONDS))

        raft, conflicts = self._driver.raft, self._driver.guard.conflicts
        async with trio.open_nursery() as nursery:
            for member in raft.membership.members:
                if member.id != raft.id and self._connected(member.id) and member.id not in conflicts:
                    nursery.start_soon(call, member.address)

    def _receive(self, payload: bytes) -> None:
        try:
            self._add(_RECORDS.decode(payload))
        except (ValueError, msgspec.MsgspecError) as error:
            raise NodeError(f"a peer's history of leaders is malformed: {error}") from error

    async def on_exchange(self, payload: bytes) -> bytes:
        """Merge a peer's records with this node's, and return the result.

        Raises:
            NodeError: the peer's records are malformed.
        """
        self._receive(payload)
        return msgspec.json.encode(self._records)

    async def changes(self) -> list[LeaderChange]:
        """Return the changes of leader that this node and the peers that respond know, oldest first."""
        await self._exchange()
        return list(leader_changes(self._records, self._driver.guard.history))
