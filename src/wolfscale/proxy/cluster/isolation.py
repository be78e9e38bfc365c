"""Decides when a proxy is cut off from its cluster: pure, observations and times in."""

import enum


class Contact(enum.IntEnum):
    """How near a leader is; greater is nearer."""

    MINORITY = enum.auto()
    """No leader is known, and too few voters are connected to elect one."""
    MAJORITY = enum.auto()
    """No leader is known, but enough voters are connected."""
    LEADER_HEARD = enum.auto()
    """A leader is known, but cannot be connected to."""
    LEADER = enum.auto()


class Isolation:
    """Measures for how long no leader has been in reach.

    The time begins anew whenever the contact improves, so that statements wait for the election or the
    connection that follows when a partition heals.

    Args:
        seconds: after so many the proxy is cut off.
    """

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._contact = Contact.LEADER
        self._since = 0.0

    def note(self, contact: Contact, now: float) -> bool:
        """Take the contact of this moment, by any clock in seconds; return whether the proxy is cut off."""
        if contact > self._contact or self._contact is Contact.LEADER:
            self._since = now
        self._contact = contact
        return contact is not Contact.LEADER and now - self._since >= self._seconds
