"""Calls to the leader, whoever it is by then."""

import enum

import trio

from wolfscale.changes import Changes
from wolfscale.node.driver import Driver
from wolfscale.node.errors import RpcFailed, RpcUnavailable, RpcUncertain
from wolfscale.node.peers.rpc import RpcClient, RpcServer
from wolfscale.raft.errors import NotLeader
from wolfscale.raft.types import Index

RETRY = 0.05
"""Seconds before whoever is the leader by then is tried, when the last one turned out not to lead."""
READ_INDEX = "node.read_index"


class AtTermEnd(enum.Enum):
    """What becomes of a call that the leader has not answered when its term ends."""

    FAIL = enum.auto()
    """The call fails, and may have run."""
    REPEAT = enum.auto()
    """The next leader is called, also after a lost connection: the call changes nothing."""
    WAIT = enum.auto()
    """The call goes on: it may itself end the term, or be completed in the next one."""


class LeaderCalls:
    """Finds the leader and calls it; tries again only what certainly has not run, or may run twice.

    Args:
        driver: knows the leader.
        server: runs the call here when this node leads.
        client: calls another node.
        role_changes: notified when another leader is known.
    """

    def __init__(
        self, *, driver: Driver, server: RpcServer, client: RpcClient, role_changes: Changes
    ) -> None:
        self._driver = driver
        self._server = server
        self._client = client
        self._role_changes = role_changes

    async def call(self, name: str, payload: bytes, *, timeout: float, at_term_end: AtTermEnd) -> bytes:
        """Call the leader; see `Node.call`."""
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
                    f"{name}: not done after {timeout:g} s; whether that call was executed is unknown"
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
                return True  # if the same leader is heard again, the call takes a connection that works
            return at_term_end is not AtTermEnd.WAIT and self._driver.raft.term != term

        with self._role_changes.move_on_when(is_over):
            if self._driver.raft.is_leader:
                with trio.fail_after(timeout):
                    return await self._server.run_here(name, payload)
            return await self._client.call(address, name, payload, timeout=timeout)
        raise RpcUncertain(
            f"{name}: the leader ({address}) was lost before it answered; whether that call was executed "
            "is unknown"
        )

    def _leader_address(self) -> str | None:
        raft = self._driver.raft
        leader = raft.membership.get(raft.leader) if raft.leader is not None else None
        return leader.address if leader is not None else None


class ReadIndex:
    """Asks the leader, one question at a time, for an index that covers everything acknowledged so far.

    A read may only use an answer to a question that was put after the read had arrived.
    """

    def __init__(self, leader_calls: LeaderCalls) -> None:
        self._leader_calls = leader_calls
        self._turn = trio.Lock()
        self._next = _Question()

    async def get(self, *, timeout: float) -> Index:
        """See `Node.read_index`. A checkpoint; whoever is cancelled disturbs nobody else."""
        deadline = trio.current_time() + timeout
        question = self._next
        try:
            with trio.fail_at(deadline):
                async with self._turn:
                    if question.answer is None:
                        if question is self._next:
                            self._next = _Question()
                        remaining = deadline - trio.current_time()
                        answer = await self._leader_calls.call(
                            READ_INDEX, b"", timeout=remaining, at_term_end=AtTermEnd.REPEAT
                        )
                        question.answer = Index(int.from_bytes(answer, "big"))
                    return question.answer
        except trio.TooSlowError:
            raise RpcUnavailable(f"no leader confirmed a read within {timeout:g} s") from None


class _Question:
    __slots__ = ("answer",)

    def __init__(self) -> None:
        self.answer: Index | None = None
