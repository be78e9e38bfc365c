"""Log-ins on spare connections that no session waits for any more."""

from wolfscale.proxy.backend.spare_connections import SpareConnections
from wolfscale.proxy.relay.spare_log_in import SpareLogIn


class UnwantedLogIns:
    """Lets them end, so that their connections serve others and no server complains of a lost client."""

    def __init__(self, spare_connections: SpareConnections) -> None:
        self._spare_connections = spare_connections
        self.under_way: set[SpareLogIn] = set()

    def add(self, log_in: SpareLogIn) -> None:
        """Take one that has been sent."""
        self.under_way.add(log_in)
        log_in.wait(lambda: self.end(log_in))

    def end(self, log_in: SpareLogIn) -> None:
        """Wait for it no longer."""
        self.under_way.remove(log_in)
        self._spare_connections.put_back(log_in.give_up())
