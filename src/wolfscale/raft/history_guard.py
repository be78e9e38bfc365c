"""The history guard keeps the messages of a peer with another history away from a Raft member."""

from msgspec.structs import replace

from wolfscale.raft.core import Raft
from wolfscale.raft.errors import HistoriesDiffer
from wolfscale.raft.history import MAX_TERMS, History, TermStart, find_conflict, read_history, starts_before
from wolfscale.raft.log import LogReader
from wolfscale.raft.messages import Append, Heartbeat, InstallBase, Message
from wolfscale.raft.ready import Ready
from wolfscale.raft.types import Index, NodeId, Term, data_bytes


class HistoryGuard:
    """The guard tracks a member's history, and compares its peers' histories and messages with it.

    Args:
        raft: the member.
        log: the member's log.
        stored: the history that the owner stored last; an empty one if there is none.

    Attributes:
        conflicts: for each peer with another history, what shows the difference.
        has_news: True if the peers need `history` before any further message; the owner resets the flag.
    """

    def __init__(self, raft: Raft, log: LogReader, stored: History) -> None:
        self.conflicts: dict[NodeId, str] = {}
        self.has_news = False
        self._raft = raft
        self._log = log
        self._peers: dict[NodeId, History] = {}
        history = read_history(log, stored, raft.term)
        self._terms = History(starts=history.starts)
        self._commit_index, self._commit_term = history.commit_index, history.commit_term

    @property
    def history(self) -> History:
        """Return the member's current history."""
        return replace(self._terms, commit_index=self._commit_index, commit_term=self._commit_term)

    def handed_out(self, ready: Ready) -> None:
        """Record the base and the entries of a Ready."""
        if ready.base is not None:
            sound = [history for peer, history in self._peers.items() if peer not in self.conflicts]
            self._set_starts(starts_before(ready.base, sound))
        entries = ready.entries
        if entries and not entries[0].term == entries[-1].term == self._terms.last_term:
            starts = list(self._terms.starts_until(entries[0].index - 1))
            term = self._log.term(Index(entries[0].index - 1))
            for entry in entries:
                if entry.term != term:
                    starts.append(TermStart.of(entry))
                    term = entry.term
            self._set_starts(tuple(starts))

    def _set_starts(self, starts: tuple[TermStart, ...]) -> None:
        self._terms = History(starts=starts[-MAX_TERMS:])
        self.has_news = True

    def committed(self, index: Index) -> None:
        """Record that the entries up to `index` are committed, and durable on this member."""
        if index > self._commit_index:
            starts = self._terms.starts
            if starts and self._commit_index < starts[-1].index <= index:
                self.has_news = True
            self._commit_index, self._commit_term = index, self._raft.term

    def compare(self, peer: NodeId, history: History) -> None:
        """Compare a peer's history, which precedes the messages that the peer has sent since."""
        self._peers[peer] = history
        if peer not in self.conflicts:
            self._note(peer, find_conflict(self.history, history))

    def forget(self, peer: NodeId) -> None:
        """Forget a peer whose process is gone, since it may return with another disk."""
        self._peers.pop(peer, None)
        self.conflicts.pop(peer, None)

    def step(self, sender: NodeId, message: Message) -> None:
        """Pass a message to the member, unless its sender has another history.

        Raises:
            HistoriesDiffer: the sender has another history and leads, and the member has no other leader.
            InvariantError: see `Raft.step`.
        """
        if sender not in self.conflicts:
            if isinstance(message, Append):
                self._note(sender, self._conflict_of_append(message))
            elif isinstance(message, InstallBase) and message.term >= self._commit_term:
                self._note(sender, self._conflict_at(message.base.index, message.base.term))
        if sender not in self.conflicts:
            self._raft.step(sender, message)
        elif isinstance(message, Append | Heartbeat | InstallBase) and self._raft.leader in {None, sender}:
            raise HistoriesDiffer(sender, self.conflicts[sender])

    def _note(self, peer: NodeId, conflict: str | None) -> None:
        if conflict is not None:
            self.conflicts[peer] = conflict
            self.has_news = True  # the peer may need the current commit index to see the conflict too

    def _conflict_of_append(self, append: Append) -> str | None:
        """Compare the entries of an Append with those that the log already holds.

        Histories do not suffice: a leader that was put back with its memory continues its term.
        """
        log = self._log
        if append.prev_term == self._terms.last_term and append.prev_index >= log.last_index:
            return None
        if append.term >= self._commit_term:
            places = [(entry.index, entry.term) for entry in append.entries]
            for index, term in [(append.prev_index, append.prev_term), *places]:
                if conflict := self._conflict_at(index, term):
                    return conflict
        again = [entry for entry in append.entries if log.base.index < entry.index <= log.last_index]
        while again:
            held = log.entries(again[0].index, again[-1].index, data_bytes(again))
            for ours, theirs in zip(held, again, strict=False):
                if ours.term == theirs.term and ours != theirs:
                    return f"entry {ours.index} of term {ours.term} was written twice"
            del again[: len(held)]
        return None

    def _conflict_at(self, index: Index, term: Term) -> str | None:
        """Return why a log with this entry cannot hold all committed entries, or None if it can."""
        committed = min(index, self._commit_index)
        here = self._terms.term_at(committed)
        if here is None or term == here or (index > committed and term > here):
            return None
        return f"the committed entry {committed} of term {here} is missing there"
