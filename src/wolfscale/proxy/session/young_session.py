"""A session that has no task yet, since the engine has carried all of it so far.

A task, and the parts that only a task uses, cost more than the whole of many a session: some SETs that are
known, some statements, and a good-bye.
"""

from typing import Protocol

from wolfscale.mysql.constants import Command
from wolfscale.mysql.framing import packet
from wolfscale.proxy.relay.engine import Arrival
from wolfscale.proxy.session.assembly import RelayedParts
from wolfscale.proxy.session.client import Client
from wolfscale.proxy.session.first_write import FirstWrite

_GOOD_BYE = packet(bytes((Command.QUIT,)), 0)


class Keeper(Protocol):
    """Who has young sessions."""

    def on_ended(self, client: Client) -> None:
        """The client has said good-bye, and its connections are left to others."""

    def hand_over(self, client: Client) -> None:
        """The engine cannot go on with its session."""


class YoungSession:
    """One of a client that is logging in, or has just done so.

    Attributes:
        parts: those that the engine needs.
    """

    __slots__ = ("_client", "_first_write", "_keeper", "_lane", "parts")

    def __init__(self, client: Client, parts: RelayedParts, first_write: FirstWrite, keeper: Keeper) -> None:
        assert parts.lane is not None
        self.parts = parts
        self._client = client
        self._lane = parts.lane
        self._first_write = first_write
        self._keeper = keeper

    def begin(self) -> None:
        """Its client is logged in: have the engine carry it."""
        runner = self.parts.runner
        runner.settings.on_logged_in(runner.last)
        self._lane.on_arrival = self._on_arrival
        self._lane.enter()

    def close(self) -> None:
        """Be young no longer; a task may go on with its parts, wherever the engine is."""
        self._lane.on_arrival = None
        self._first_write.close()

    def _on_arrival(self, arrival: Arrival, unread: bytes) -> None:
        if arrival is not Arrival.COMMAND:
            self._keeper.hand_over(self._client)
        elif unread == _GOOD_BYE and self.parts.runner.connections.leave_at_once():
            self._keeper.on_ended(self._client)
        elif not (
            self.parts.fast_path.lacks_only_writer(unread) and self._first_write.open(self._lane.enter)
        ):
            self._keeper.hand_over(self._client)
