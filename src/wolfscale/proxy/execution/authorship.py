"""A session notes which digest wrote a heavy commit, so that a finding can name it (pure).

The log has neither accounts nor the statements of row events, so it cannot tell what makes a follower lag.
"""

from wolfscale.proxy.cluster.statement_totals import Entry
from wolfscale.proxy.rules.statement import Kind, Statement, Trait

HEAVY_ROWS = 1000
HEAVY_SECONDS = 0.5
"""A commit is heavy if it changes `HEAVY_ROWS` rows, or is one statement that takes this long."""
MAX_DIGESTS = 100
"""A transaction that writes with more digests than this has no author."""
_WRITE, _TRANSACTION, _OTHER = Kind.WRITE, Kind.TRANSACTION, Kind.OTHER


class Authorship:
    """The author of a commit is its only statement, or the digest that changed more than half of its rows.

    Attributes:
        is_open: whether the session's transaction may have written anything.
    """

    __slots__ = ("_is_known", "_rows", "is_open")

    def __init__(self) -> None:
        self.is_open = False
        self._is_known = True
        self._rows: dict[str, tuple[int, Entry]] = {}

    def forget(self) -> None:
        """Forget the transaction, which has ended."""
        self.is_open, self._is_known = False, True
        self._rows.clear()

    def note_statement(self, statement: Statement, entry: Entry, rows: int, *, is_logged: bool) -> None:
        """Note a statement in a transaction; `is_logged` is false if its rows may be of a temporary table."""
        kind = statement.kind
        if kind is _WRITE and statement.one_result and is_logged and len(self._rows) < MAX_DIGESTS:
            known = self._rows.get(entry.digest)
            self._rows[entry.digest] = rows + known[0] if known else rows, entry
            self.is_open = True
        elif kind is _WRITE or (kind is _OTHER and statement.may_write) or not statement.one_result:
            self.is_open, self._is_known = True, False
        elif kind is _TRANSACTION and self.is_open:
            # Any other such statement may undo rows.
            self._is_known &= Trait.SETS_SAVEPOINT in statement.traits or entry.text[:7].upper() == "RELEASE"

    def note_commit(
        self, statement: Statement, entry: Entry, rows: int, seconds: float, sequence: int
    ) -> None:
        """Note a statement whose response has reported a commit with this GTID sequence number."""
        if statement.kind is _TRANSACTION:
            total = sum([count for count, _ in self._rows.values()])
            if total >= HEAVY_ROWS and self._is_known and statement.one_result:
                for count, author in self._rows.values():
                    if 2 * count > total:
                        author.totals.note_heavy(sequence)
            self.forget()
        elif self.is_open and not statement.defines:
            self._is_known = False  # the commit may be the transaction's, or the statement's own
        elif rows >= HEAVY_ROWS or seconds >= HEAVY_SECONDS:
            entry.totals.note_heavy(sequence)
