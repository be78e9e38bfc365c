"""The uploader notes here how the backups that operators ask for have ended."""

from collections.abc import Iterable, Sequence

from wolfscale.backup.restore import may_differ
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.names import Manifest
from wolfscale.backup.store.suspects import of_data
from wolfscale.backup.uploader.orders import Wish
from wolfscale.replication.members.backups import BackupOutcome


class Wishes:
    """This object has the wishes of the newest orders.

    Attributes:
        outcomes: how some of them have ended, by id; the node then drops them from its orders.
    """

    def __init__(self, wishes: Sequence[Wish]) -> None:
        self.outcomes: dict[str, BackupOutcome] = {}
        self._wishes = wishes

    @property
    def waiting(self) -> list[Wish]:
        """Return the wishes that have no outcome yet."""
        return [each for each in self._wishes if each.id not in self.outcomes]

    def update(self, wishes: Sequence[Wish]) -> None:
        """Take the wishes of new orders."""
        self._wishes = wishes
        self.outcomes = {each.id: self.outcomes[each.id] for each in wishes if each.id in self.outcomes}

    def grant(self, catalog: Catalog, backup: Manifest) -> None:
        """End the wishes that a new backup meets, even if it was under way when they came."""
        suspect = (may_differ(each.tables, each.reason) for each in of_data(catalog, backup))
        outcome = BackupOutcome(
            name=backup.name, base=backup.base, stored_bytes=backup.stored_bytes, suspect="; ".join(suspect)
        )
        for wish in self.waiting:
            if wish.sequence <= backup.last.sequence and not (wish.is_full and backup.base):
                self.outcomes[wish.id] = outcome

    def fail(self, wishes: Iterable[Wish], problem: str) -> None:
        """End those of some wishes that still wait."""
        for wish in set(wishes).intersection(self.waiting):
            self.outcomes[wish.id] = BackupOutcome(problem=problem)
