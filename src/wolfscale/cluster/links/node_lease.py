"""The node's own process checks the leader's lease for the few sessions that it relays itself."""

from wolfscale.host.clock import boot_seconds
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.read_lease import Confirmation


class NodeLease:
    """This lease (`proxy.backend.gates.Lease`) is renewed by a session that finds it expired."""

    def __init__(self, node: Node) -> None:
        self._reads = node.reads

    def holds(self, term: int) -> bool:
        """Return whether the node has a lease in a term."""
        lease = self._reads.lease
        return lease.term == term and boot_seconds() < lease.until

    async def confirm(self, term: int, *, is_patient: bool = False) -> Confirmation:
        """Wait until a majority has confirmed the leader of a term, or a later one; it is always patient."""
        reads = self._reads
        number = reads.confirm(wants_lease=True)
        await reads.changes.wait_until(lambda: reads.lease.confirmed >= number)
        return Confirmation.RECEIVED if reads.lease.term == term else Confirmation.NONE
