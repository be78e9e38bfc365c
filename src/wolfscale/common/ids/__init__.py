"""A Snowflake id is a signed 64-bit integer with 41 bits of milliseconds, 10 of node and 12 of sequence.

This package defines the layout and decides when a node may issue an id. The caller provides the clock, the
disk and the cluster.

An id combines a *position* and a node. A position is a millisecond and a sequence number within it, read as
one number. A node's generator only ever increases its position: to the clock's millisecond when the clock is
ahead, and otherwise by one. Ids therefore ascend, a full millisecond overflows into the next, and after the
clock steps back the ids simply continue from where they were.

Three mechanisms keep ids unique across the whole cluster and for all time:

* **The mark** protects against restarts. It is a high-water mark: before a node issues ids, it stores on disk
  a time that the ids stay below, and the next process begins at that time. The mark lies a few seconds ahead,
  so most ids cost no write.
* **The number** separates two members. The cluster numbers its members and never reuses a number. An id holds
  the number modulo 1024, and no member is admitted under a number whose low ten bits a current member has.
* **The lease** separates a member from a former member with the same ten bits, 1024 joins earlier, which may
  be partitioned and unaware of its removal. Ids stay below the lease, which ends `LEASE_MS` after the time at
  which a majority last confirmed the node's membership. A former member's last id is therefore below its
  clock at its removal plus `LEASE_MS`. A member whose ten bits may have been used before waits until its own
  clock has come that far, plus `CLOCK_ERROR_MS` for clock skew: `QUARANTINE_MS` after its admission. Only
  this rule requires two clocks to agree, to within an hour.

The lease also limits how far ids may run ahead of the node's clock. It is not stored, so a node that restarts
without a majority issues no ids. `wolfscale status --json` shows each member's `number`.
"""

from wolfscale.common.ids.bits import (
    END_MS,
    EPOCH_MS,
    MAX_COUNT,
    NODE_NUMBERS,
    IdParts,
    build_id,
    parse_id,
)
from wolfscale.common.ids.errors import IdError, IdsUnavailable, IdTimeOverflow
from wolfscale.common.ids.generator import (
    CLOCK_ERROR_MS,
    LEASE_MS,
    MARK_STEP_MS,
    QUARANTINE_MS,
    AheadOfClock,
    IdGenerator,
    LeaseNeeded,
    MarkNeeded,
    Obstacle,
)

__all__ = [
    "CLOCK_ERROR_MS",
    "END_MS",
    "EPOCH_MS",
    "LEASE_MS",
    "MARK_STEP_MS",
    "MAX_COUNT",
    "NODE_NUMBERS",
    "QUARANTINE_MS",
    "AheadOfClock",
    "IdError",
    "IdGenerator",
    "IdParts",
    "IdTimeOverflow",
    "IdsUnavailable",
    "LeaseNeeded",
    "MarkNeeded",
    "Obstacle",
    "build_id",
    "parse_id",
]
