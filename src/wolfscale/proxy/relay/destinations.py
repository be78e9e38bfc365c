"""Where a session's statements go, as far as that holds for more than one of them."""

from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.digest import Digests
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.sql.lexer import LexerMode
from wolfscale.proxy.state.routing import Snapshot, Target, route

A_PLAIN_READ = Statement(kind=Kind.READ, reason="")
NO_TEXTS = Digests(LexerMode())


class Destinations:
    """One session's, as `look` has found them.

    Attributes:
        texts: those whose statement is known; `NO_TEXTS` where each has to be looked at.
        preparable: the same of texts to be prepared.
        reader: the connection for reads; None: each is the session's task's.
        writer: the leader's connection; None: likewise.
        leader_reads: the leader answers reads too.
        follows: a read must have seen what the node's sessions were told.
        found_rows_kept: the proxy has the value of FOUND_ROWS(), so a statement that sets it is the task's.
    """

    __slots__ = (
        "_classifier",
        "_digests",
        "_mode",
        "_runner",
        "follows",
        "found_rows_kept",
        "leader_reads",
        "preparable",
        "reader",
        "texts",
        "writer",
    )

    def __init__(self, runner: Runner, classifier: Classifier) -> None:
        self._runner = runner
        self._classifier = classifier
        self._mode = runner.settings.mode
        self._digests = self.texts = classifier.digests(self._mode)
        self.preparable = classifier.digests(self._mode, prepared=True)
        self.reader: BackendConnection | None = None
        self.writer: BackendConnection | None = None
        self.leader_reads = False
        self.follows = False
        self.found_rows_kept = False

    def look(self, views: Views) -> None:
        """Find them; to be done again when the view, or something of the session, has changed."""
        view, runner = views.current, self._runner
        settings, facts, consistency = runner.settings, runner.facts, runner.consistency
        if settings.mode is not self._mode:
            self._mode = settings.mode
            self._digests = self._classifier.digests(settings.mode)
            self.preparable = self._classifier.digests(settings.mode, prepared=True)
        # Nothing is known of texts in a character set that needs care.
        self.texts = NO_TEXTS if settings.character_set else self._digests
        connections, known = runner.connections, runner.journal.last_number
        reader, writer = connections.reader, connections.writer
        self.reader = self.writer = None
        settled = facts.local_transaction and facts.snapshot is not Snapshot.EACH_READ
        self.follows = consistency.level is Level.NODE and not settled
        self.found_rows_kept = runner.user_variable_reads.is_active
        if self.found_rows_kept and not runner.user_variable_reads.keeps_only_found_rows:
            # The task has to look at each text until FOUND_ROWS() and the warnings are another statement's.
            self.leader_reads = False
            return
        if (
            reader is not None
            and reader.is_passable(known)
            and view.database_ready
            and not (view.crowded and runner.connections.credentials.reopens)
            and consistency.allows(views.progress.applied_sequence)
        ):
            self.reader = reader
        if (
            writer is not None
            and writer.is_passable(known)
            and writer.term == view.term
            and writer.variables.get(b"completion_type") != b"RELEASE"
            and ((view.writable and not view.ending) or facts.is_pinned_by_transaction)
        ):
            self.writer = writer
        if facts.local_transaction:
            # Its snapshot is what it must see, once it has one, and all else is the task's.
            if facts.snapshot is Snapshot.TAKEN:
                self.reader = reader if reader is not None and reader.is_passable(known) else None
            elif settled:
                self.reader = None
            self.writer = None
            self.leader_reads = consistency.level is Level.LEADER
            return
        leads = view.is_leader and view.writable
        if consistency.level is Level.STRONG and not facts.in_transaction:
            # Without a reader every read is the task's, which has a majority confirm it first.
            self.reader = None
            self.leader_reads = False
            return
        leads = leads or consistency.level is Level.LEADER
        self.leader_reads = leads or route(A_PLAIN_READ, facts).target is not Target.LOCAL
