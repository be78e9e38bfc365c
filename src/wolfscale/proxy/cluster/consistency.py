"""Consistency levels decide what a local read must see: by default, every acknowledged write."""

from enum import StrEnum

from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.view import Views


class Level(StrEnum):
    """A consistency level says which writes a read must see."""

    CLUSTER = "cluster"
    """A read sees all writes that any proxy has acknowledged, or fails if no leader confirms that."""
    NODE = "node"
    """A read sees all writes that the same proxy has acknowledged, and all that its session has seen."""
    SESSION = "session"
    """A read sees its session's own writes, and all that the session has seen."""
    EVENTUAL = "eventual"
    """A read sees whatever the local server has applied."""
    STRONG = "strong"
    """A read sees everything that was committed when it began, as confirmed by a majority."""
    LEADER = "leader"
    """Every read runs on the leader's server."""


_CLUSTER, _NODE = Level.CLUSTER, Level.NODE
ALLOW_OLD_ROWS = frozenset({Level.NODE, Level.SESSION, Level.EVENTUAL})
"""At these levels a read needs no leader."""


def sequence_of(gtid: str) -> int:
    """Return the sequence number of a GTID such as "0-7-42", or 0 if the string is not a GTID."""
    _, _, last = gtid.rpartition("-")
    return int(last) if last.isdecimal() else 0


class SessionConsistency:
    """This object tracks the GTID position that the local server must reach before a session reads there.

    Attributes:
        required: the newest GTID sequence that this session has written or seen.
        written: the GTID sequences of the session's last commits, by which flow control names it. It has
            several, since a job may note its progress before the proxy hears of its large commit.
        leader_was_read: a statement on the leader may have shown commits newer than `required`, whose numbers
            are unknown. The next local read asks the leader for its position first.
        has_unconfirmed_login: an administrator has logged in by accounts that no leader has confirmed.
        level: the session's consistency level.
        hint: the current statement's own level; None if it has none.
        sync_wait: the session's `wsrep_sync_wait` covers reads.
        may_fall_back: a read that no replica can run now goes to the leader; otherwise it waits.
    """

    __slots__ = (
        "_acknowledged",
        "_default",
        "_is_chosen",
        "_views",
        "has_unconfirmed_login",
        "hint",
        "leader_was_read",
        "level",
        "may_fall_back",
        "required",
        "sync_wait",
        "written",
    )

    def __init__(
        self,
        default: Level | None = None,
        acknowledged: Acknowledged | None = None,
        views: Views | None = None,
    ) -> None:
        """Begin to track a new session.

        Args:
            default: the session's level until it chooses another; None is `cluster`.
            acknowledged: the proxy's acknowledged writes; None if this is its only session.
            views: the views that say what the local server has shown before.
        """
        self._acknowledged = acknowledged or Acknowledged()
        self.required = 0
        self.written = (0, 0, 0)
        self.leader_was_read = False
        self._default = self.level = default or _CLUSTER
        self._is_chosen = self.has_unconfirmed_login = False
        self.may_fall_back = True
        self._views = views
        self.hint: Level | None = None
        self.sync_wait = False

    @property
    def now(self) -> Level:
        """Return the consistency level of the current statement."""
        if self.sync_wait and self.level is not Level.LEADER:
            return self.hint or Level.STRONG
        return self.hint or self.level

    def choose(self, level: Level | None) -> None:
        """Set the session's consistency level; None restores the default."""
        self.level, self._is_chosen = level or self._default, level is not None

    def set_default(self, level: Level | None) -> None:
        """Change the default level, which a level that the session has chosen overrides."""
        self._default = level or _CLUSTER
        if not self._is_chosen:
            self.level = self._default

    @property
    def bound(self) -> int:
        """Return the GTID sequence that the local MariaDB must have applied for a read without the leader."""
        shown = self._views.current.shown_before if self._views else 0
        return max(self.required, shown, self._acknowledged.newest() if self.now in (_NODE, _CLUSTER) else 0)

    def on_written(self, sequence: int) -> None:
        """Record the GTID sequence of the session's own write, which is about to be acknowledged.

        Everything that the session saw before comes earlier in the log.
        """
        self._acknowledged.note(sequence)
        self.written = (sequence, self.written[0], self.written[1])
        if sequence > self.required:
            self.required = sequence
        self.leader_was_read = False

    def on_leader_read(self, committed_sequence: int) -> None:
        """Record that a statement on the leader ended without a GTID of its own.

        Args:
            committed_sequence: the commit position that came with the response, or else this node's. A
                follower learns of commits later, and perhaps not before it loses the leader.
        """
        if committed_sequence > self.required:
            self.required = committed_sequence
        self.leader_was_read = True

    def on_never_applied(self, committed_sequence: int) -> None:
        """Stop requiring acknowledged writes that a read has waited for in vain and that are not in the log.

        That lets `node` serve old rows without a leader. No read at `cluster` relies on these positions.

        Args:
            committed_sequence: the commit position that this node knows. Later writes are given up, since no
                leader can supply them or the cluster was bootstrapped anew.
        """
        self._acknowledged.lower(committed_sequence)

    def on_position(self, sequence: int) -> None:
        """Require the leader's position, or the best known position if the leader cannot be asked."""
        self.required = max(self.required, sequence)
        self.leader_was_read = False
