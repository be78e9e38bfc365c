"""Applications that were written for Galera ask for fresh reads with `wsrep_sync_wait` (pure).

MariaDB keeps the mask although Galera is off, and the proxy acts on it. A build without Galera has no mask.

The server owns the value: a connection's setup reports it, and the proxy queries it after a SET that names it
and after a stored program. The journal keeps that value, not the client's text.
"""

SYNC_WAIT = "WSREP_SYNC_WAIT"
SYNC_WAIT_NAMES = frozenset({SYNC_WAIT, "WSREP_CAUSAL_READS"})
"""These variables change the mask. The second is its lowest bit, and newer versions lack it."""
REPORTED_SYNC_WAIT = SYNC_WAIT.lower().encode()
_REPORTED_NAMES = frozenset(name.lower().encode() for name in SYNC_WAIT_NAMES)
_SELECT, _SHOW = 1, 8
"""MariaDB's manual gives the other two bits to writes, which run on the leader anyway."""


def covers_reads(mask: bytes | None) -> bool:
    """Return whether a mask, as the server shows it, covers statements that a replica may run."""
    return bool(int(mask or 0) & (_SELECT | _SHOW))


def has_own_mask(statement_scoped: frozenset[bytes]) -> bool:
    """Return whether the variables of a SET STATEMENT include the mask."""
    return not _REPORTED_NAMES.isdisjoint(statement_scoped)
