"""A follower handles its leader's Append, Heartbeat and InstallBase messages here."""

from wolfscale.errors import InvariantError
from wolfscale.raft.codec import decode_membership
from wolfscale.raft.errors import BadMessage
from wolfscale.raft.messages import Append, AppendResponse, Heartbeat, HeartbeatResponse, InstallBase
from wolfscale.raft.state import State
from wolfscale.raft.types import Entry, EntryKind, Index, Membership, NodeId, Term

_MEMBERSHIP = EntryKind.MEMBERSHIP


class Following:
    """This class implements the follower's side of log replication."""

    __slots__ = ("_last_ack", "_repeated", "_state")

    def __init__(self, state: State) -> None:
        self._state = state
        self._last_ack: tuple[NodeId, AppendResponse] | None = None
        """The follower remembers its last successful AppendResponse and the leader that it went to."""
        self._repeated = False
        """This flag is set when a duplicate of the last AppendResponse is deferred to the next tick."""

    @property
    def owes_response(self) -> bool:
        """Return whether the next tick has a deferred AppendResponse to send."""
        return self._repeated

    def tick(self) -> None:
        """Send the deferred AppendResponse, if there is one and its term is still current."""
        if self._repeated:
            self._repeated = False
            if self._last_ack is not None and self._last_ack[1].term == self._state.term:
                self._state.send_after_persist(*self._last_ack)

    def link_up(self) -> None:
        """Forget the last AppendResponse, since it may have been lost with the old link."""
        self._last_ack = None

    def on_append(self, leader: NodeId, append: Append) -> None:
        """Append the leader's entries if the log matches at the preceding index (thesis 3.5)."""
        state, log = self._state, self._state.log
        memberships = _memberships(append)
        if memberships is None:
            state.ignored_messages += 1
            return
        prev_index, prev_term, entries = append.prev_index, append.prev_term, append.entries
        end = Index(prev_index + len(entries))
        if prev_index < state.commit_index:
            if end < state.commit_index:
                self._accept(leader, state.commit_index)
                return
            # Committed entries already match the leader's, so only later entries need checking.
            known = state.commit_index - prev_index
            prev_index, prev_term, entries = state.commit_index, entries[known - 1].term, entries[known:]
        if prev_index > log.last_index or log.term(prev_index) != prev_term:
            if prev_index <= state.commit_index:
                raise InvariantError(
                    f"{leader}, leader of term {append.term}, has another entry {prev_index} than the "
                    f"committed one of {state.id}"
                )
            self._refuse(leader, prev_index, prev_term)
            return
        new_entries = self._news(entries)
        if new_entries:
            if new_entries[0].index <= log.last_index:
                state.memberships.truncate(new_entries[0].index)
            log.append(new_entries)
            for index, membership in memberships:
                if index >= new_entries[0].index:
                    state.memberships.append(index, membership)
        state.commit(Index(min(append.commit_index, end)))
        self._accept(leader, end)

    def _news(self, entries: tuple[Entry, ...]) -> tuple[Entry, ...]:
        """Return the entries from the first one that the log does not already hold.

        Matching entries are left alone, because a delayed Append must not truncate entries that a later
        Append delivered (thesis 3.5).
        """
        log = self._state.log
        for position, entry in enumerate(entries):
            if entry.index > log.last_index or log.term(entry.index) != entry.term:
                return entries[position:]
        return ()

    def on_heartbeat(self, leader: NodeId, heartbeat: Heartbeat) -> None:
        """Adopt the commit index of the leader's heartbeat, and respond to the heartbeat.

        Raises:
            InvariantError: the log has lost entries that this member acknowledged to the leader in this term.
        """
        state = self._state
        if heartbeat.commit_index > state.log.last_index:
            # The leader may have committed on that acknowledgement; this member's vote could lose the
            # entries.
            raise InvariantError(
                f"{state.id} had acknowledged {heartbeat.commit_index} to its leader {leader}, "
                f"and the log ends at {state.log.last_index}: "
                "the disk has lost what it had confirmed, or an old copy was put back. "
                "Check the disk, then delete the directory wal in this node's data directory "
                "and start it again: it joins as a new member and copies the data"
            )
        state.commit(heartbeat.commit_index)
        state.send(leader, HeartbeatResponse(term=state.term, round=heartbeat.round))

    def on_install_base(self, leader: NodeId, install: InstallBase) -> None:
        """Replace the log with the leader's base, unless the log already contains the base's entry."""
        state, log, base = self._state, self._state.log, install.base
        if base.term > install.term:
            state.ignored_messages += 1
            return
        if base.index <= state.commit_index:
            self._accept(leader, state.commit_index)
            return
        if base.index <= log.last_index and log.term(base.index) == base.term:
            state.commit(base.index)
        else:
            log.install(base)
            state.memberships.install(base)
            state.commit(base.index)
        self._accept(leader, base.index)

    def _accept(self, leader: NodeId, index: Index) -> None:
        """Acknowledge that the log matches the leader's up to `index`.

        An Append that brings only a commit index would get the same response as the previous Append. That
        response may have been lost, so the duplicate is sent with the next tick, unless a newer response
        replaces it.
        """
        self._state.matched = max(self._state.matched, index)
        response = AppendResponse(
            term=self._state.term, accepted=True, index=index, hint_index=Index(0), hint_term=Term(0)
        )
        ack = leader, response
        self._repeated = ack == self._last_ack
        if not self._repeated:
            self._last_ack = ack
            self._state.send_after_persist(*ack)

    def _refuse(self, leader: NodeId, prev_index: Index, prev_term: Term) -> None:
        hint_index, hint_term = self._state.log.find_agreement(prev_index, prev_term)
        self._state.send(
            leader,
            AppendResponse(
                term=self._state.term,
                accepted=False,
                index=prev_index,
                hint_index=hint_index,
                hint_term=hint_term,
            ),
        )


def _memberships(append: Append) -> list[tuple[Index, Membership]] | None:
    """Return the memberships in an Append, or None if no correct leader could have sent its entries."""
    index, term = append.prev_index, append.prev_term
    found = []
    for entry in append.entries:
        if entry.index != index + 1 or not term <= entry.term <= append.term:
            return None
        index, term = entry.index, entry.term
        if entry.kind is _MEMBERSHIP:
            try:
                found.append((index, decode_membership(entry.data)))
            except BadMessage:
                return None
    return found
