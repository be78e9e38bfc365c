"""A node and its proxy workers share memory for numbers that change too often to be sent in messages.

Each number has 8 bytes in native order, so that it is read and written atomically, and has one writer, so
that no lock is needed. First come four numbers per process: its acknowledged GTID sequence, its clients, its
tasks that wait for progress, and its queued reads. Then come the applied position of the node's MariaDB, the
log's commit position and its newest DDL, the version of the definitions, the numbers of write locks and of
`table_changes`, and the commit position of each recent term.
"""

import mmap
import os

from wolfscale.host.system_calls import memfd_create

NUMBER_BYTES = 8
TERMS = 1 << 16
"""Commit positions are kept for this many terms. Pages that were never written use no memory."""
TABLE_SLOTS = 1 << 16
_FOR_PROCESS = 4
_SINGLES = 17
_FOR_LOCKS = TABLE_SLOTS + 2
_OTHERS = _SINGLES + _FOR_LOCKS + TABLE_SLOTS + TERMS


def shared_memory(processes: int) -> int:
    """Create the shared memory for a number of processes, and return its descriptor.

    Child processes inherit the descriptor, and the caller closes it.

    Raises:
        OSError: the memory cannot be created.
    """
    descriptor = memfd_create("wolfscale-numbers")
    try:
        os.ftruncate(descriptor, NUMBER_BYTES * (_FOR_PROCESS * processes + _OTHERS))
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


class SharedNumbers:
    """A process maps the memory that the node and its workers share through this object.

    Attributes:
        acknowledged: for each process, the newest GTID sequence that it has acknowledged to a client.
        clients: for each process, its number of clients.
        waiting: for each process, how many tasks wait for the node's positions to advance.
        queued: for each process, how many reads wait for their turn.
        turns: one number, how many slow reads each worker may run at once; 0 for any number.
        unmoved_since: one number, the start of `Progress.unmoved_seconds` in nanoseconds, or 0.
        applied: one number, the newest GTID sequence that the node's MariaDB has applied.
        committed: one number, the newest GTID sequence that the node knows to be committed.
        logged: one number, see `Progress.logged_sequence`.
        rebound: one number, see `Progress.rebound`.
        redefined: one number, see `Progress.redefined`.
        locked_until: one number, see `Progress.locked_until`.
        locked_slots: that number for each slot of a table, and then two that hold for all tables.
        examined, barrier, wholesale, received, scanned, tables: see `PublishedChanges`.
        lease_until, lease_term: the end of the node's read lease in microseconds since boot, and its term.
        lease_wanted: a flag that any worker sets and the node clears; a lost update does no harm.
        definitions: one number, the version of the definitions in the node's MariaDB while it is primary.
        committed_by_term: the commit position seen in each term, indexed by the term modulo `TERMS`.
    """

    __slots__ = (
        *("lease_term", "lease_until", "lease_wanted", "received", "scanned"),
        *("acknowledged", "applied", "barrier", "clients", "committed", "committed_by_term", "definitions"),
        *("examined", "rebound", "redefined", "tables", "wholesale", "waiting"),
        *("locked_slots", "locked_until", "logged", "queued", "turns", "unmoved_since"),
    )

    def __init__(self, descriptor: int | None = None) -> None:
        """Map the shared memory.

        Args:
            descriptor: the descriptor from `shared_memory`, not needed afterwards; None maps private memory.

        Raises:
            OSError: the memory cannot be mapped.
        """
        alone = NUMBER_BYTES * (_FOR_PROCESS + _OTHERS)
        memory = mmap.mmap(-1, alone) if descriptor is None else mmap.mmap(descriptor, 0)
        numbers = memoryview(memory).cast("Q")
        processes = (len(numbers) - _OTHERS) // _FOR_PROCESS
        self.acknowledged = numbers[:processes]
        self.clients = numbers[processes : 2 * processes]
        self.waiting = numbers[2 * processes : 3 * processes]
        self.queued = numbers[3 * processes : 4 * processes]
        rest = numbers[4 * processes :]
        self.applied, self.committed, self.redefined = rest[:1], rest[1:2], rest[2:3]
        self.examined, self.barrier, self.wholesale = rest[3:4], rest[4:5], rest[5:6]
        self.definitions = rest[6:7]
        self.received, self.scanned = rest[7:8], rest[8:9]
        self.lease_until, self.lease_term, self.lease_wanted = rest[9:10], rest[10:11], rest[11:12]
        self.rebound, self.locked_until, self.logged = rest[12:13], rest[13:14], rest[14:15]
        self.turns, self.unmoved_since = rest[15:16], rest[16:17]
        rest = rest[_SINGLES:]
        self.locked_slots, rest = rest[:_FOR_LOCKS], rest[_FOR_LOCKS:]
        self.tables, self.committed_by_term = rest[:TABLE_SLOTS], rest[TABLE_SLOTS:]
