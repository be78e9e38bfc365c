"""A seed picks the shape of the cluster."""

import random
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Shape:
    """A shape gives each node its part; the nodes are numbered from 1, and the first bootstraps the cluster.

    Attributes:
        voters: This many members vote, the witness included.
        witness: This member has no MariaDB.
        learner: This member has no vote.
        proxy: This node is a standalone proxy, and no member.
        released: This member runs the last release.
        veteran: Only a power cut of all machines ends this member, so that a leak has time to show.
        workers: Each member has this many proxy workers.
    """

    voters: int
    witness: int | None
    learner: int | None
    proxy: int | None
    released: int | None
    veteran: int
    workers: int

    @classmethod
    def picked(cls, chance: random.Random) -> Shape:
        """Return a random shape."""
        voters = chance.choice((3, 3, 5))
        witness = voters if chance.random() < 0.3 else None
        learner = voters + 1 if chance.random() < 0.4 else None
        proxy = (learner or voters) + 1 if chance.random() < 0.5 else None
        veteran, released = chance.sample([n for n in range(1, voters + 1) if n != witness], 2)
        return cls(
            voters=voters,
            witness=witness,
            learner=learner,
            proxy=proxy,
            released=released if chance.random() < 0.4 else None,
            veteran=veteran,
            workers=chance.choice((1, 2)),
        )

    @property
    def members(self) -> list[int]:
        """Return the members of the cluster."""
        return list(range(1, (self.learner or self.voters) + 1))

    @property
    def servers(self) -> list[int]:
        """Return the members that have a MariaDB."""
        return [number for number in self.members if number != self.witness]

    @property
    def entrances(self) -> list[int]:
        """Return the nodes that take clients."""
        return [*self.servers, *([self.proxy] if self.proxy else [])]

    def __str__(self) -> str:
        parts = {
            "is a witness": self.witness,
            "has no vote": self.learner,
            "is a standalone proxy": self.proxy,
            "runs the last release": self.released,
            "is never ended alone": self.veteran,
        }
        named = "".join(f", node-{number} {what}" for what, number in parts.items() if number)
        return f"{self.voters} voters, workers = {self.workers}{named}"
