"""A replica that nobody reads gets its groups in large batches, whose small transactions are joined."""

MIN_SECONDS, MAX_SECONDS = 0.1, 0.25
"""Such batches are this far apart. Each costs the node and its server as much as a small transaction."""

FEW_ENTRIES, MANY_ENTRIES = 10, 300
"""Batches of at least `FEW_ENTRIES` log entries are spaced out until they hold about `MANY_ENTRIES`.

With larger batches, the status would show a busy replica as lagging.
"""


def unread_pause_seconds(entries_a_second: float) -> float:
    """Return the time between two batches for a replica that nobody reads."""
    if entries_a_second * MIN_SECONDS < FEW_ENTRIES:
        return MIN_SECONDS
    return max(MIN_SECONDS, min(MANY_ENTRIES / entries_a_second, MAX_SECONDS))
