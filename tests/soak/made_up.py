"""The tests of the judges make up their faults."""

from tests.soak.injections import Harm, Injections
from tests.soak.shape import Shape

LEADER, FOLLOWER, OTHER, PROXY = 1, 2, 3, 4
SHAPE = Shape(voters=3, witness=None, learner=None, proxy=PROXY, released=None, veteran=1, workers=1)


def faults_of(
    *hits: tuple[Harm, int], began: float = 10, lifted: float = 20, ended: float = 30
) -> Injections:
    """Return a record in which each of these harms has hit its node at the same time."""
    faults = Injections(SHAPE)
    for harm, node in hits:
        fault = faults.add("a fault", harm, node, at=began)
        fault.lifted, fault.ended = lifted, ended
    return faults
