"""This module sends RPCs to the current leader, and batches requests for a read index."""

import enum

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.node.driver import Driver
from wolfscale.node.errors import RpcFailed, RpcUnavailable, RpcUncertain
from wolfscale.node.peers.rpc import RpcClient, RpcServer
from wolfscale.raft.errors import NotLeader
from wolfscale.raft.types import Index

RETRY = 0.05
"""After a failed attempt, an RPC to the leader is retried within this many seconds."""
READ_INDEX = "node.read_index"


class AtTermEnd(enum.Enum):
    """The caller chooses one of these policies for an RPC that is pending when the leader's term ends."""

    FAIL = enum.auto()
    """The RPC fails, although it may have been executed."""
    REPEAT = enum.auto()
    """The RPC changes nothing, so it is repeated on the next leader, and also after a lost connection."""
    WAIT = enum.auto()
    """The RPC keeps waiting, since it may itself end the term or complete in the next term."""


class LeaderCalls:
    """This client sends RPCs to the leader, and retries only those not executed or safe to repeat.

    Args:
        driver: the Raft driver, which knows the leader.
        server: the local RPC server, which executes the RPC when this node leads.
        client: the client for RPCs to other nodes.
        role_changes: the notifier that fires when the leader changes.
    """

    def __init__(
        self, *, driver: Driver, server: RpcServer, client: RpcClient, role_changes: Changes
    ) -> None:
        self._driver = driver
        self._server = server
        self._client = client
        self._role_changes = role_changes

    async def call(self, name: str, payload: bytes, *, timeout: float, at_term_end: AtTermEnd) -> bytes:
        """Send an RPC to the leader and return its response; see `Node.call`."""
        deadline = trio.current_time() + timeout
        reason = "no leader is known"
        while True:
            with trio.move_on_at(deadline):
                await self._role_changes.wait_until(
                    lambda: self._leader_address() is not None or not self._driver.running
                )
            self._driver.check_running()
            address, remaining = self._leader_address(), deadline - trio.current_time()
            if address is None or remaining <= 0:
                raise RpcUnavailable(f"{name}: {reason} (waited {timeout:g} s)")
            try:
                return await self._call_once(address, name, payload, remaining, at_term_end)
            except trio.TooSlowError:
                raise RpcUncertain(
                    f"{name}: the call has not finished after {timeout:g} s; whether that call was executed "
                    "is unknown"
                ) from None
            except RpcFailed as error:
                if error.kind != NotLeader.__name__:
                    raise
                reason = str(error)
            except RpcUnavailable as error:
                reason = str(error)
            except RpcUncertain as error:
                if at_term_end is not AtTermEnd.REPEAT:
                    raise
                reason = str(error)
            with trio.move_on_after(RETRY):
                await self._role_changes.wait()

    async def _call_once(
        self, address: str, name: str, payload: bytes, timeout: float, at_term_end: AtTermEnd
    ) -> bytes:
        term = self._driver.raft.term

        def is_over() -> bool:
            if at_term_end is AtTermEnd.REPEAT and self._leader_address() != address:
                return True  # if the same leader returns, the retry uses a working connection
            return at_term_end is not AtTermEnd.WAIT and self._driver.raft.term != term

        with self._role_changes.move_on_when(is_over):
            if self._driver.raft.is_leader:
                with trio.fail_after(timeout):
                    return await self._server.run_here(name, payload)
            return await self._client.call(address, name, payload, timeout=timeout)
        raise RpcUncertain(
            f"{name}: the leader ({address}) was lost before it responded; whether that call was executed "
            "is unknown"
        )

    def _leader_address(self) -> str | None:
        raft = self._driver.raft
        leader = raft.membership.get(raft.leader) if raft.leader is not None else None
        return leader.address if leader is not None else None


class ReadIndex:
    """This class gets read indexes from the leader, with one RPC at a time that waiting reads share.

    A read index covers all commits acknowledged so far. A read may therefore use only the response to an RPC
    that was sent after the read arrived.
    """

    def __init__(self, leader_calls: LeaderCalls) -> None:
        self._leader_calls = leader_calls
        self._lock = trio.Lock()
        self._next = _Query()

    async def get(self, *, timeout: float) -> Index:
        """Return a read index as in `Node.read_index`; cancelling one caller affects no other caller."""
        deadline = trio.current_time() + timeout
        query = self._next
        try:
            with trio.fail_at(deadline):
                async with self._lock:
                    if query.response is None:
                        if query is self._next:
                            self._next = _Query()
                        remaining = deadline - trio.current_time()
                        response = await self._leader_calls.call(
                            READ_INDEX, b"", timeout=remaining, at_term_end=AtTermEnd.REPEAT
                        )
                        query.response = Index(int.from_bytes(response, "big"))
                    return query.response
        except trio.TooSlowError:
            raise RpcUnavailable(f"no leader confirmed a read within {timeout:g} s") from None


class _Query:
    __slots__ = ("response",)

    def __init__(self) -> None:
        self.response: Index | None = None
