"""The members tell each other what the last resorts have left in doubt, and what they have skipped.

This knowledge is merged and never overwritten, so no leader that was away can make the others forget it.
"""

from collections.abc import Iterable

import msgspec
from msgspec.structs import replace

from wolfscale.mysql.changed_tables import TableName

MAX_BYTES = 8 << 10
"""The names of tables take no more of a notice than this; a list without room stands for all tables."""


class ChosenData(msgspec.Struct, frozen=True, kw_only=True):
    """This record describes the data with which the cluster has gone on in one last resort.

    Attributes:
        id: a random name, by which an operator accepts what was skipped.
        member: the name of the member whose data was chosen.
        term: the term of the choice, which is the data's lineage afterwards.
        previous: the data's lineage before.
        since: the GTID sequence number after which the log was applied to the data.
        doubt: the keys of the tables that were in doubt there, as in `Scope`; None for all.
        skipped: the tables that may lack a change, or `damage.DEFINITIONS`; None if any may.
        skipped_at: the GTID sequence number of the first such change.
    """

    id: str
    member: str
    term: int
    previous: int = 0
    since: int = 0
    doubt: tuple[str, ...] | None = None
    skipped: tuple[TableName, ...] | None = ()
    skipped_at: int = 0


class LastResorts(msgspec.Struct, frozen=True, kw_only=True):
    """A member knows this much of the cluster's last resorts.

    Attributes:
        choices: the newest choice, and all that are unaccepted, oldest first.
        accepted: the ids of the choices whose skipped changes an operator has accepted.
    """

    choices: tuple[ChosenData, ...] = ()
    accepted: tuple[str, ...] = ()

    @property
    def unaccepted(self) -> list[ChosenData]:
        """Return the choices that have skipped something, and wait for an operator."""
        return [each for each in self.choices if each.skipped != () and each.id not in self.accepted]


def merged(reports: Iterable[LastResorts | None]) -> LastResorts:
    """Return all that several members know; a witness reports None."""
    known = list(filter(None, reports))
    every = (choice for each in known for choice in each.choices)
    by_id = {each.id: each for each in sorted(every, key=_size)}
    ordered = tuple(sorted(by_id.values(), key=lambda each: (each.term, each.previous, each.id)))
    whole = LastResorts(
        choices=ordered, accepted=tuple(sorted({id for each in known for id in each.accepted}))
    )
    choices, room = [], MAX_BYTES
    for each in dict.fromkeys((*whole.unaccepted, *ordered[-1:])):
        fitting = each if _size(each) <= room else replace(each, doubt=None)
        if _size(fitting) > room and fitting.skipped:
            fitting = replace(fitting, skipped=None)
        choices.append(fitting)
        room -= _size(fitting)
    return replace(whole, choices=tuple(choices))


def _size(choice: ChosenData) -> int:
    return len(msgspec.msgpack.encode(choice))
