"""A leader replicates and commits entries, confirms reads, changes the membership and transfers leadership.

Inputs only record changes; `flush`, which runs for each Ready, builds the messages. Each follower therefore
gets a few full messages, however many proposals and responses arrived in between.
"""

from collections.abc import Iterator, Sequence

from wolfscale.raft.codec import encode_membership
from wolfscale.raft.errors import MembershipRefused, ProposalDropped, TransferRefused
from wolfscale.raft.lease import Lease
from wolfscale.raft.lease_grants import LeaseGrants
from wolfscale.raft.membership import check_single_step
from wolfscale.raft.messages import (
    Append,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    InstallBase,
    ReadRequest,
    ReadResponse,
    Receipt,
    TimeoutNow,
)
from wolfscale.raft.progress import Progress, Stream
from wolfscale.raft.quorum import majority, reached_by_majority
from wolfscale.raft.readindex import ReadQueue
from wolfscale.raft.ready import PeerStatus
from wolfscale.raft.state import State
from wolfscale.raft.types import Entry, EntryKind, Index, Membership, NodeId, Suffrage, data_bytes


class Leadership:
    """This class holds the state and logic that a member needs only while it leads one term."""

    __slots__ = (
        "_heartbeat_elapsed",
        "_is_witness",
        "_lease",
        "_progress",
        "_reads",
        "_shared",
        "_state",
        "_transfer_elapsed",
        "_voting",
        "announce_limit",
        "grants",
        "term_start",
        "transfer_to",
    )

    def __init__(self, state: State, token: bytes, lease: Lease, grants: LeaseGrants) -> None:
        self._state = state
        self._lease = lease
        self.grants = grants
        self._heartbeat_elapsed = 0
        self._transfer_elapsed = 0
        self._reads = ReadQueue()
        self._shared: dict[tuple[Index, Index], tuple[Append, int]] = {}
        self._progress: dict[NodeId, Progress] = {}
        self.transfer_to: NodeId | None = None
        self.announce_limit: Index | None = None
        self.term_start = Index(state.log.last_index + 1)
        self._follow_membership()
        self._append(EntryKind.NOOP, [token])

    # Requests from the owner

    @property
    def term_start_committed(self) -> bool:
        """Return whether an entry of this term, and so every earlier one, is committed (thesis 3.6.2)."""
        return self._state.commit_index >= self.term_start

    @property
    def announced_index(self) -> Index:
        """Return the commit index that the followers are told."""
        return self._state.commit_index if self.announce_limit is None else self.announce_limit

    def propose(self, datas: Sequence[bytes]) -> Index:
        """Append one `EVENTS` entry for each item, and return the last entry's index.

        Raises:
            ProposalDropped: leadership is being transferred.
        """
        self._refuse_while_transferring()
        return self._append(EntryKind.EVENTS, datas)

    def change_membership(self, membership: Membership) -> Index:
        """Append a membership that differs by one member at most, and return its entry's index.

        Raises:
            MembershipRefused: the change is not a single step, the previous change is not committed, or no
                entry of this term is committed (without that rule, the changes of two leaders could have
                disjoint majorities).
            ProposalDropped: leadership is being transferred.
        """
        state = self._state
        self._refuse_while_transferring()
        if not self.term_start_committed:
            raise MembershipRefused(
                "this leader has committed nothing of its term yet; try again in a moment"
            )
        if state.memberships.current_index > state.commit_index:
            raise MembershipRefused(
                f"the change at entry {state.memberships.current_index} is not committed yet; try again "
                "when it is"
            )
        check_single_step(state.membership, membership, state.id)
        index = self._append(EntryKind.MEMBERSHIP, [encode_membership(membership)])
        state.memberships.append(index, membership)
        self._follow_membership()
        return index

    def read(self, context: bytes) -> None:
        """Queue a read that must see all entries committed so far, by this leader or any other."""
        self._reads.add(context, self._state.commit_index if self.term_start_committed else None)

    def transfer(self, to: NodeId | None) -> None:
        """Transfer leadership to a voter once its log has caught up; None picks the most up-to-date.

        Raises:
            TransferRefused: there is no such voter.
        """
        state = self._state
        if to == state.id:
            return
        if to is None:
            to = self._most_caught_up_voter()
            if to is None:
                raise TransferRefused("no other voter is responding; start one or add one")
        member = state.membership.get(to)
        if member is None or member.suffrage is not Suffrage.VOTER:
            raise TransferRefused(f"{to} is not a voter")
        if not self._is_active(self._progress[to]):
            raise TransferRefused(f"{to} is not responding; name another voter")
        self.transfer_to = to
        self._transfer_elapsed = 0
        self._maybe_transfer(to)

    def _refuse_while_transferring(self) -> None:
        if self.transfer_to is not None:
            raise ProposalDropped(f"leadership is being transferred to {self.transfer_to}")
        if self._is_witness:
            raise ProposalDropped("this leader is a witness, which transfers its leadership to a voter")

    def _append(self, kind: EntryKind, datas: Sequence[bytes]) -> Index:
        state = self._state
        first, term = state.log.last_index + 1, state.term
        if datas:
            state.log.append(
                [
                    Entry(index=Index(index), term=term, kind=kind, data=data)
                    for index, data in enumerate(datas, first)
                ]
            )
        return state.log.last_index

    def _follow_membership(self) -> None:
        """Keep one `Progress` for each other member of the current membership, and drop the rest."""
        state = self._state
        others = {member.id for member in state.membership.members} - {state.id}
        for id in self._progress.keys() - others:
            del self._progress[id]
        for id in sorted(others - self._progress.keys()):
            self._progress[id] = Progress(
                state.config, next_index=Index(state.log.last_index + 1), now=state.now
            )
        if self.transfer_to is not None and self.transfer_to not in others:
            self.transfer_to = None
        # Only the acknowledgements of these followers count towards a majority.
        self._voting = [
            self._progress[voter.id] for voter in state.membership.voters() if voter.id in self._progress
        ]
        for progress in self._progress.values():
            progress.votes = any(progress is voting for voting in self._voting)
        self._is_witness = state.is_witness

    # Time

    @property
    def quiet_ticks(self) -> int:
        """Return the number of ticks before the next heartbeat, or 0 during a leadership transfer."""
        state = self._state
        if self.transfer_to is not None:
            return 0
        return state.config.heartbeat_ticks - self._heartbeat_elapsed - 1

    def tick(self) -> bool:
        """Advance the leader's timers; return False if no majority responded for an election timeout."""
        state = self._state
        if not self._hears_majority():
            return False
        self._heartbeat_elapsed += 1
        if self._heartbeat_elapsed >= state.config.heartbeat_ticks:
            self._heartbeat_elapsed = 0
            self._send_heartbeats()
            for peer in self._progress:
                self._maybe_transfer(peer)
        if self.transfer_to is not None:
            self._transfer_elapsed += 1
            if self._transfer_elapsed >= state.config.election_ticks:
                self.transfer_to = None
        return True

    def _is_active(self, progress: Progress) -> bool:
        return self._state.now - progress.last_heard < self._state.config.election_ticks

    def _hears_majority(self) -> bool:
        voters = self._state.membership.voters()
        heard = 0
        for voter in voters:
            progress = self._progress.get(voter.id)
            heard += progress is None or self._is_active(progress)
        return heard >= majority(len(voters))

    def _send_heartbeats(self) -> None:
        state = self._state
        for id, progress in self._progress.items():
            commit = Index(min(progress.match_index, self.announced_index))
            state.send(id, Heartbeat(term=state.term, commit_index=commit, round=self._reads.round))

    # Responses from the followers

    def on_append_response(self, sender: NodeId, response: AppendResponse) -> None:
        """Update a follower's progress from its AppendResponse, and advance the commit index."""
        state = self._state
        progress = self._progress.get(sender)
        if progress is None:
            return
        if response.index > state.log.last_index:
            state.ignored_messages += 1
            return
        progress.last_heard = state.now
        if not response.accepted:
            agreement, _ = state.log.find_agreement(response.hint_index, response.hint_term)
            progress.rejected(response.index, agreement)
            return
        self.grants.on_received(sender, response.index)
        if progress.accepted(response.index) and response.index > state.commit_index:
            self.maybe_commit()
        self._maybe_transfer(sender)

    def on_heartbeat_response(self, sender: NodeId, response: HeartbeatResponse) -> None:
        """Record that a follower is alive, and check whether its unacknowledged entries were lost."""
        state = self._state
        progress = self._progress.get(sender)
        if progress is None:
            return
        if response.round > self._reads.round:
            state.ignored_messages += 1
            return
        progress.last_heard = state.now
        progress.paused = False
        progress.nudged = progress.match_index < state.log.last_index
        if response.round > progress.acked_round:
            progress.acked_round = response.round
            self.grants.on_round(sender, response.round, self._release_reads())

    def on_receipt(self, sender: NodeId, receipt: Receipt) -> None:
        """Commit the entries that have waited only for this holder of a lease."""
        if receipt.index > self._state.log.last_index:
            self._state.ignored_messages += 1
            return
        if (progress := self._progress.get(sender)) is not None:
            progress.received(receipt.index)
        self.grants.on_received(sender, receipt.index)
        self.maybe_commit()

    def on_read_request(self, sender: NodeId, request: ReadRequest) -> None:
        """Respond to a member, or to this leader itself, once a majority has confirmed the term."""
        state, progress = self._state, self._progress.get(sender)
        if not self.term_start_committed or (progress is None and sender != state.id):
            return
        is_granted = request.wants_lease and self.grants.grant(sender)
        response = ReadResponse(
            term=state.term,
            number=request.number,
            index=state.commit_index,
            # The commit index would not do: a member that restarts loses entries whose receipts count here.
            lease_index=state.log.last_index if is_granted else Index(0),
        )
        # The request confirms the term for its sender. A lease needs the round, which shows who is prompt.
        if progress in self._voting and majority(1 + len(self._voting)) <= 2 and not request.wants_lease:
            state.send(sender, response)
        else:
            self._reads.add((sender, response), response.index)

    def link_up(self, peer: NodeId) -> None:
        """Probe a follower after a new link, since messages in flight on the old link are lost."""
        progress = self._progress.get(peer)
        if progress is not None:
            progress.probe()

    def maybe_commit(self) -> None:
        """Commit up to the last entry that a majority has on disk and all holders of leases have received.

        That entry must be of this term (thesis 3.6.2).
        """
        state, index = self._state, self.grants.limit(self._majority_index())
        if index > state.commit_index and index >= self.term_start:
            had_term_start = self.term_start_committed
            state.commit(index)
            if not had_term_start:
                self._reads.term_committed(index)

    @property
    def awaits_disk(self) -> bool:
        """Return whether the next commit may be waiting for the leader's own disk."""
        persisted = self._state.log.persisted_index
        for progress in self._voting:
            if progress.match_index > persisted:
                return True
        return not self._voting

    def _majority_index(self) -> Index:
        durable = [progress.match_index for progress in self._voting]
        return Index(reached_by_majority([self._state.log.persisted_index, *durable]))

    def _release_reads(self) -> int:
        """Release the reads of the newest round that a majority has confirmed, and return that round."""
        acked = [progress.acked_round for progress in self._voting]
        round = reached_by_majority([self._reads.round, *acked])
        for context, index in self._reads.confirmed(round):
            if isinstance(context, bytes):
                self._state.reads.append((context, index))
            elif context[0] == self._state.id:
                self._lease.on_response(context[1])
            else:
                self._state.send(*context)
        return round

    # Leadership transfer

    def _most_caught_up_voter(self) -> NodeId | None:
        candidates = [
            (self._progress[member.id].match_index, member.id)
            for member in self._state.membership.members
            if member.suffrage is Suffrage.VOTER
            and member.id in self._progress
            and self._is_active(self._progress[member.id])
        ]
        return max(candidates)[1] if candidates else None

    def _maybe_transfer(self, peer: NodeId) -> None:
        """Send TimeoutNow to a peer if it is the transfer's target and has the whole log.

        A witness that leads picks the first voter to catch up, which is the most up-to-date voter.
        """
        state = self._state
        if self.transfer_to is None and self._is_witness:
            member = state.membership.get(peer)
            if member is None or member.suffrage is not Suffrage.VOTER:
                return
        elif self.transfer_to != peer:
            return
        if self._progress[peer].match_index == state.log.last_index:
            if self.transfer_to is None:
                self.transfer_to = peer
                self._transfer_elapsed = 0
            state.send(peer, TimeoutNow(term=state.term))

    # Sending

    def flush(self) -> None:
        """Send each member the entries that it lacks, as far as its window allows.

        The commit index travels with the next Append. It gets a message of its own only when the whole log is
        committed, since no further commit will bring it then, or when the owner has raised its limit.
        """
        state, log = self._state, self._state.log
        if self.grants.has_expired:
            self.maybe_commit()
        if self._reads.begin_round():
            self._send_heartbeats()
            self._release_reads()
        base_index, commit_index = log.base.index, state.commit_index
        owed_index = self.announce_limit or (commit_index if commit_index == log.last_index else 0)
        for id, progress in self._progress.items():
            last_index = log.last_index if progress.votes else commit_index
            if progress.next_index <= base_index and progress.stream is not Stream.INSTALL:
                progress.need_base()
            if progress.stream is Stream.REPLICATE:
                is_owed = progress.nudged or progress.sent_commit < owed_index
                if is_owed or progress.next_index <= last_index:
                    self._stream_to(id, progress, last_index, is_owed=is_owed)
            elif progress.paused:
                continue
            elif progress.stream is Stream.INSTALL:
                self._send_base(id, progress)
            else:
                self._send_append(id, progress, last_index)
        self._shared.clear()

    def _stream_to(self, id: NodeId, progress: Progress, last_index: Index, *, is_owed: bool) -> None:
        """Send a follower all entries that its window allows; if none, an empty Append when `is_owed`."""
        while progress.next_index <= last_index and not progress.full:
            self._send_append(id, progress, last_index)
            is_owed = False
        if is_owed:
            self._send_append(id, progress, Index(0))
        progress.nudged = False

    def _send_base(self, id: NodeId, progress: Progress) -> None:
        base = self._state.log.base
        self._state.send(id, InstallBase(term=self._state.term, base=base))
        progress.sent_base(base.index)

    def _send_append(self, id: NodeId, progress: Progress, last_index: Index) -> None:
        """Send a follower one Append with entries up to `last_index` at most; it may be empty.

        Followers at the same index get the same message object, so that the owner encodes it once.
        """
        state, log = self._state, self._state.log
        prev_index = Index(progress.next_index - 1)
        key = prev_index, max(prev_index, last_index)
        if key not in self._shared:
            entries = (
                log.entries(progress.next_index, last_index, state.config.max_append_bytes)
                if last_index > prev_index
                else ()
            )
            append = Append(
                term=state.term,
                prev_index=prev_index,
                prev_term=log.term(prev_index),
                commit_index=self.announced_index,
                entries=entries,
            )
            self._shared[key] = append, data_bytes(entries)
        append, size = self._shared[key]
        state.send(id, append)
        progress.sent_commit = append.commit_index
        if append.entries or progress.stream is not Stream.REPLICATE:
            progress.sent(Index(append.prev_index + len(append.entries)), size)

    def peers(self) -> Iterator[PeerStatus]:
        """Yield the replication status of every other member."""
        for id, progress in self._progress.items():
            yield PeerStatus(
                id=id,
                match_index=progress.match_index,
                next_index=progress.next_index,
                state=progress.stream.value,
                active=self._is_active(progress),
                inflight_bytes=progress.inflight_bytes,
            )
