"""A worker learns that its node's log holds every acknowledged write: from the lease, or by asking.

The lease is in shared memory. Without one, and for a strong read, the worker sends `REQUEST` on a socket of
its own, and gets a `RESPONSE` once the leader has confirmed what is committed
(`cluster.proxy_calls.read_leases`). Both ends are served by the reactor, since a task at each would cost more
than the read.
"""

import socket
import struct
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.host.clock import boot_seconds
from wolfscale.host.net.reactor import serve
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.table_changes import TableChanges

REQUEST = b"?"
RESPONSE = struct.Struct("Q?")
"""A response has the leader's term, and whether the node's log holds all that was committed."""
WAIT_SECONDS = 0.25
"""Reads get `Confirmation.NONE` after about this long without a response, and may ask again."""


class Confirmation(Enum):
    """A request for what is committed has one of these results."""

    RECEIVED = auto()
    """The node has received all that was committed before the request."""
    BEHIND = auto()
    """The leader still led after the request, but the node's log lacks some of its commits."""
    NONE = auto()
    """The leader of the given term has not responded."""


OnConfirmation = Callable[[Confirmation], None]


class ReadLease:
    """This object reads a node's lease, and sends one request at a time for all reads that wait.

    Args:
        numbers: the memory that the node shares with this worker.
        requests: this worker's socket for requests; `run` closes it.
        tables: what the node publishes of the entries that it has received.
    """

    __slots__ = (
        *("_asked", "_is_asking", "_next", "_sent", "_socket", "_term", "_until", "_wanted"),
        *("_patient", "tables"),
    )

    def __init__(self, numbers: SharedNumbers, requests: socket.socket, tables: TableChanges) -> None:
        self.tables = tables
        self._until, self._term, self._wanted = numbers.lease_until, numbers.lease_term, numbers.lease_wanted
        self._socket = requests
        requests.setblocking(False)
        self._is_asking = False
        self._sent: list[tuple[int, OnConfirmation]] = []
        """These reads wait for the request that is under way."""
        self._next: list[tuple[int, OnConfirmation]] = []
        """These came after it was sent, so its response may be older than they are."""
        self._patient: set[OnConfirmation] = set()
        """These reads keep their place however late the response is."""
        self._asked = Changes()

    def holds(self, term: int) -> bool:
        """Return whether the node has a lease from a term's leader, and let it know that one is wanted."""
        self._wanted[0] = 1
        return boot_seconds() * 1e6 < self._until[0] and self._term[0] == term

    def ask(self, term: int, callback: OnConfirmation) -> None:
        """Call back later with what the leader of a term confirms."""
        self._next.append((term, callback))
        self._asked.notify()
        if not self._is_asking:
            self._send()

    async def confirm(self, term: int, *, is_patient: bool = False) -> Confirmation:
        """Wait for what the leader of a term confirms.

        A read that cannot do without must be patient, and cancel its own wait. If it asked again after each
        `WAIT_SECONDS`, no response of a leader that takes longer would ever count for it.
        """
        results: list[Confirmation] = []
        ended = trio.Event()

        def on_end(result: Confirmation) -> None:
            results.append(result)
            ended.set()

        self.ask(term, on_end)
        if is_patient:
            self._patient.add(on_end)
        try:
            await ended.wait()
        finally:
            self._patient.discard(on_end)
        return results[0]

    async def run(self) -> None:
        """Read the node's responses, and end the waits for one that is late, until cancelled."""
        with self._socket:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(serve, self._socket.fileno(), self._on_readable)
                while True:
                    if not self._sent and not self._next:
                        await self._asked.wait()
                    sent = self._sent
                    await trio.sleep(WAIT_SECONDS)
                    if sent is self._sent:
                        late = [read for read in sent + self._next if read[1] not in self._patient]
                        self._sent = [read for read in sent if read[1] in self._patient]
                        self._next = [read for read in self._next if read[1] in self._patient]
                        for _, callback in late:
                            callback(Confirmation.NONE)

    def _send(self) -> None:
        self._is_asking, self._sent, self._next = True, self._next, []
        with suppress(OSError):  # The worker ends with its node.
            self._socket.send(REQUEST)

    def _on_readable(self) -> bool:
        """Pass a response on, and return whether the node is gone."""
        try:
            term, is_covered = RESPONSE.unpack(self._socket.recv(RESPONSE.size))
        except BlockingIOError:
            return False
        except OSError, struct.error:
            return True
        waiting, self._sent, self._is_asking = self._sent, [], False
        if self._next:
            self._send()
        result = Confirmation.RECEIVED if is_covered else Confirmation.BEHIND
        for expected, callback in waiting:
            callback(result if term == expected else Confirmation.NONE)
        return False
