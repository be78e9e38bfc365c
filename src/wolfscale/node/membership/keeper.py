"""This module bootstraps or joins a cluster, keeps the node's address current and detects its removal."""

from collections.abc import Callable
from dataclasses import replace

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import WolfScaleError
from wolfscale.node.driver import Driver
from wolfscale.node.errors import JoinRefused, RpcError
from wolfscale.node.membership.admission import Admission, JoinRequest, JoinResponse, Standing
from wolfscale.node.membership.identity import Identity, save_identity
from wolfscale.node.membership.join import Joiner, check_bootstrap, check_no_rival, query_all
from wolfscale.node.options import NodeOptions
from wolfscale.node.peers.rpc import RpcClient
from wolfscale.raft.errors import RaftError
from wolfscale.raft.types import LogBase, Member, Membership, NodeId, Suffrage

log = logs.logger("wolfscale.node.residence")

GUARD_SECONDS = 2.0
"""A newly bootstrapped node checks this often whether its peers belong to another cluster."""
IDENTITY_ATTEMPTS = 10
"""While some peers do not respond, a node checks at most this many times for a duplicate of its identity."""
AWAITS_TAKEOVER = "waiting for the other survivors; if this lasts, run `wolfscale take-over` again"


class MembershipKeeper:
    """The keeper makes this node a member of its cluster and maintains that membership.

    Args:
        options: the node's options.
        identity: the node's identity.
        driver: the node's Raft driver.
        admission: the handler of other nodes' join requests, which must know when this node bootstraps.
        rpc: the client for RPCs to other nodes.
        changes: the notifier for changes of the role, term, leader, membership or the keeper's state.
        learn_address: a callback for a member that is found at another address.
    """

    def __init__(
        self,
        *,
        options: NodeOptions,
        identity: Identity,
        driver: Driver,
        admission: Admission,
        rpc: RpcClient,
        changes: Changes,
        learn_address: Callable[[NodeId, str], None],
    ) -> None:
        self._options = options
        self.identity = identity
        """The node's identity includes the member number once the cluster has assigned one."""
        self._driver = driver
        self._admission = admission
        self._rpc = rpc
        self._changes = changes
        self._learn_address = learn_address
        self.joining: str | None = None
        """This line says what the node's join is waiting for; it is None once the node is a member."""
        self._logged: set[str] = set()
        """Each progress line is logged only once, since a node repeats its request while it gets the log."""
        self.removed = False
        """This flag is set once the cluster has permanently removed this identity."""
        self.address = options.advertise_address or ""
        """Peers reach this node at this address, which is set before `run`."""

    @property
    def member(self) -> Member | None:
        """Return this node's record in the current membership, or None if it is not a member."""
        return self._driver.raft.membership.get(self.identity.id)

    async def maybe_bootstrap(self) -> bool:
        """Bootstrap a single-node cluster if requested and there is no state yet; return whether it did.

        Raises:
            BootstrapRefused: a peer belongs to a cluster, or is being bootstrapped too.
        """
        if self._driver.raft.membership.members or not self._options.bootstrap:
            return False
        self._admission.bootstrapping = True
        try:
            await check_bootstrap(self._rpc, self._options.peers, self._request())
            await self._save_number(1)
            member = Member(
                id=self.identity.id,
                name=self.identity.name,
                address=self.address,
                number=1,
                suffrage=Suffrage.VOTER,
            )
            await self._driver.install(LogBase(membership=Membership().with_member(member)))
        except WolfScaleError:
            secret = self._options.secret
            if secret.created and secret.path is not None:
                # The new secret would keep this node out of the cluster that it must join instead.
                with trio.CancelScope(shield=True):
                    await trio.Path(secret.path).unlink(missing_ok=True)
            raise
        finally:
            self._admission.bootstrapping = False
        log.info("made a new cluster", node=self.identity.id)
        return True

    async def run(self) -> None:
        """Join the cluster if necessary, and maintain the membership until this identity is removed.

        Raises:
            JoinRefused: the cluster refuses this node, or the node runs twice; the message says why.
            BootstrapRefused: this node has bootstrapped a second cluster beside a running one.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._guard_bootstrap)
            nursery.start_soon(self._guard_identity)
            await self._be_member()
            nursery.cancel_scope.cancel()

    async def _guard_bootstrap(self) -> None:
        """While only this node has its cluster's data, check that no peer belongs to another cluster.

        If `--bootstrap` is left in a unit file, a node with a new disk bootstraps a cluster while its peers
        are down. This check stops the node as soon as the first peer returns.
        """
        raft = self._driver.raft
        while self._is_alone_since_bootstrap():
            await check_no_rival(
                self._rpc,
                self._options.peers,
                self._request(),
                is_member=lambda id: raft.membership.get(id) is not None,
            )
            with trio.move_on_after(GUARD_SECONDS):
                await self._changes.wait_until(lambda: not self._is_alone_since_bootstrap())

    async def check_move(self) -> None:
        """If this node's address has changed, check for a duplicate identity before opening any link.

        Peers use the address that a node states, so they would send a copy the original node's messages.

        Raises:
            JoinRefused: another process has this identity.
        """
        if self.member is not None and not self._is_known():
            await self._check_identity()

    async def _guard_identity(self) -> None:
        """Check that no other process, as on a copied machine, has this identity and could vote twice."""
        for _ in range(IDENTITY_ATTEMPTS):
            if await self._check_identity():
                return
            await trio.sleep(GUARD_SECONDS)

    async def _check_identity(self) -> bool:
        """Query all known addresses of this node for a duplicate; return whether every query succeeded.

        Raises:
            JoinRefused: another process has this identity.
        """
        responses = await query_all(self._rpc, {self.address, *self._options.peers}, self._request())
        known_at = {
            response.known_at for response in responses.values() if isinstance(response, JoinResponse)
        }
        responses |= await query_all(self._rpc, known_at - {"", *responses}, self._request())
        for address, response in responses.items():
            if (
                isinstance(response, JoinResponse)
                and response.id == self.identity.id
                and response.process != self._admission.process
            ):
                raise JoinRefused(
                    f"{self.identity.name} is already running at {address}, so this data directory or that "
                    "one is a copy: empty the copy, and give its node another id"
                )
        return not any(isinstance(response, RpcError) for response in responses.values())

    def _is_alone_since_bootstrap(self) -> bool:
        """Return whether no other node has ever had this cluster's data, according to the membership.

        Learners are still receiving the data. A missing number means that a member has left: this node is
        then the remainder of a cluster, and the former member may still be running.
        """
        membership = self._driver.raft.membership
        return (
            bool(self._options.peers)
            and [member.id for member in membership.voters()] == [self.identity.id]
            and membership.next_number == len(membership.members) + 1
        )

    async def _be_member(self) -> None:
        joiner = Joiner(
            rpc=self._rpc,
            peers=self._options.peers,
            name_taken_timeout=self._options.join_patience,
            on_progress=self._set_joining,
            # If all members have moved, no leader exists to distribute their new addresses.
            on_response=self._learn_from,
        )
        while not self.removed:
            member = self.member
            if self._is_known():
                self._set_joining(None)
                if self.identity.number:
                    await self._watch_leader()
                else:
                    await self._driver.changes.wait_until(
                        lambda: self._is_committed() or not self._is_known()
                    )
                    if member is not None and self._is_committed():
                        await self._save_number(member.number)
            elif member is None and self._awaits_takeover():
                self._set_joining(AWAITS_TAKEOVER)
                await self._driver.changes.wait()
            elif member is None and self.identity.number and not self._is_committed():
                await self._driver.changes.wait()  # an uncommitted removal may still be truncated
            else:
                await self._join(joiner)

    def _request(self) -> JoinRequest:
        identity, member = self.identity, self.member
        # A member may have stopped before saving its number; another cluster must still not admit it.
        number = identity.number or (member.number if member is not None else 0)
        return JoinRequest(
            id=identity.id,
            name=identity.name,
            address=self.address,
            number=number,
            takeover_term=self._driver.guard.history.takeover_term,
        )

    def _awaits_takeover(self) -> bool:
        """Return whether a takeover gave this node its id, and the log lacks the new cluster's entries."""
        term = self.identity.takeover_term
        return term > 0 and self._driver.guard.history.last_term <= term

    def _is_known(self) -> bool:
        member = self.member
        return member is not None and member.address == self.address

    def _is_committed(self) -> bool:
        return self._driver.raft.membership_index <= self._driver.commit_index

    async def _save_number(self, number: int) -> None:
        await self.save(replace(self.identity, number=number))

    async def save(self, identity: Identity) -> None:
        """Replace the node's identity, on disk first."""
        await trio.to_thread.run_sync(save_identity, self._options.data_dir, identity)
        self.identity = identity
        self._changes.notify()

    async def _join(self, joiner: Joiner) -> None:
        self._set_joining("asking the cluster's nodes")
        response: JoinResponse | None = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._cancel_as_leader, nursery.cancel_scope)
            others = [member.address for member in self._driver.raft.membership.members]
            response = await joiner.join(
                self._request(), (other for other in others if other != self.address)
            )
            nursery.cancel_scope.cancel()
        if response is None:
            try:
                await self._admission.admit(self._request())
            except (RaftError, JoinRefused) as error:
                self._set_joining(str(error))
            return
        if response.standing is Standing.REMOVED:
            self._set_removed(response.reason)
            return
        self._set_joining("admitted; waiting for the log")
        with trio.move_on_after(2 * self._options.election_timeout):
            await self._changes.wait_until(self._is_known)

    async def _cancel_as_leader(self, scope: trio.CancelScope) -> None:
        """Cancel the join once this node leads, since peers would redirect it to its own old address."""
        await self._changes.wait_until(lambda: self.member is not None and self._driver.raft.is_leader)
        scope.cancel()

    async def _watch_leader(self) -> None:
        """Wait until the leader is lost, and query the peers if none appears for three election timeouts."""
        raft = self._driver.raft
        await self._changes.wait_until(lambda: raft.leader is None or not self._is_known())
        with trio.move_on_after(3 * self._options.election_timeout):
            await self._changes.wait_until(lambda: raft.leader is not None or not self._is_known())
            return
        await self.ask_around()

    async def ask_around(self) -> None:
        """Query the peers to learn their addresses, and whether this node is still a member."""
        raft = self._driver.raft
        addresses = {member.address for member in raft.membership.members} | set(self._options.peers)
        responses = await query_all(self._rpc, addresses - {self.address}, self._request())
        leaders = {
            response.leader_address
            for response in responses.values()
            if isinstance(response, JoinResponse) and response.leader_address is not None
        }
        responses |= await query_all(self._rpc, leaders - responses.keys() - {self.address}, self._request())
        for address, response in responses.items():
            if not isinstance(response, JoinResponse):
                continue
            if response.standing is Standing.REMOVED:
                self._set_removed(response.reason)
            elif response.standing is Standing.ALIVE and response.reason:
                log.warning("a peer belongs to another cluster", reason=response.reason)
            self._learn_from(address, response)

    def _learn_from(self, address: str, response: JoinResponse) -> None:
        known = self._driver.raft.membership.get(NodeId(response.id))
        if known is not None and known.address != address:
            self._learn_address(known.id, address)

    def _set_removed(self, reason: str) -> None:
        self.removed = True
        self.joining = None
        log.error(
            "this node is no longer a member: to let it join as a new one, empty its data directory",
            reason=reason,
        )
        self._changes.notify()

    def _set_joining(self, line: str | None) -> None:
        if line != self.joining:
            if line is None:
                self._logged.clear()
            elif line not in self._logged:
                log.info("joining the cluster", progress=line)
                self._logged.add(line)
            self.joining = line
            self._changes.notify()
