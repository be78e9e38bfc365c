"""This module decides from observations and their times when a proxy is cut off from its cluster."""

import enum


class Contact(enum.IntEnum):
    """A contact says how close the proxy is to reaching a leader; a greater value is closer."""

    MINORITY = enum.auto()
    """No leader is known, and too few voters are connected to elect one."""
    MAJORITY = enum.auto()
    """No leader is known, but enough voters are connected."""
    LEADER_HEARD = enum.auto()
    """A leader is known, but cannot be connected to."""
    LEADER = enum.auto()


class Isolation:
    """This timer measures how long no leader has been reachable.

    It restarts whenever the contact improves, so that statements wait for the election or the connection that
    follows when a partition heals.

    Attributes:
        seconds: the time after which the proxy counts as cut off.
    """

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        self._contact = Contact.LEADER
        self._since = 0.0

    def note(self, contact: Contact, now: float) -> bool:
        """Record the contact at `now`, in seconds of any clock, and return whether the proxy is cut off."""
        if contact > self._contact or self._contact is Contact.LEADER:
            self._since = now
        self._contact = contact
        return contact is not Contact.LEADER and now - self._since >= self.seconds
