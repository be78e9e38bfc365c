"""The lifecycle looks these settings up whenever it needs them, since a reload may change them."""

import math
from dataclasses import dataclass, field

from wolfscale.replication.comparison.verifier import Background


@dataclass(frozen=True, slots=True, kw_only=True)
class Tuning:
    """These settings limit how much work a member does at a time.

    Attributes:
        max_lag_seconds: the best follower's backlog above which a primary's commits are slowed.
        clone_bytes_per_second: the limit on the rate of the next clone; 0 for no limit.
        background: the settings of the background comparison.
        statement_text_bytes: how much a primary logs of the text beside rows; see `LoggedText`.
    """

    max_lag_seconds: float = math.inf
    clone_bytes_per_second: int = 0
    background: Background = field(default_factory=Background)
    statement_text_bytes: int = 0
