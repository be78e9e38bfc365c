"""A node refuses the members whose release is too old to run beside it, and remembers them for its status."""

import math

import msgspec
import trio

OLDEST_RELEASE = "0.7.0"
TOO_OLD = (
    f"a member that is older than WolfScale {OLDEST_RELEASE} cannot run beside this one: upgrade all members "
    f"to {OLDEST_RELEASE} first"
)
FORMER_KIND = "raft"
"""Releases up to 0.2.0 open their Raft streams with this kind."""

REFUSED_SECONDS = 5.0
"""A member is refused for so long after it has shown an old release, and may then show its release again."""
SHOWN_SECONDS = 3 * REFUSED_SECONDS


class _Host(msgspec.Struct):
    version: str = ""


class _Notice(msgspec.Struct):
    host: _Host


def is_too_old(notice: bytes) -> bool:
    """Return whether a notice names release 0.6.0, which shows in nothing else that a member sends."""
    try:
        return msgspec.msgpack.decode(notice, type=_Notice).host.version.startswith("0.6.")
    except msgspec.MsgspecError:
        return False


class OldMembers:
    """This table says when each member, by id, last showed a release that is too old."""

    def __init__(self) -> None:
        self._seen_at: dict[str, float] = {}

    def __contains__(self, id: str) -> bool:
        """Return whether a member has shown an old release, and no other one since."""
        return id in self._seen_at

    def refuse(self, id: str) -> str:
        """Record that a member has shown an old release, and return the reason for its refusal."""
        self._seen_at[id] = trio.current_time()
        return TOO_OLD

    def accept(self, id: str) -> None:
        """Record that a member has shown a release that can run beside this one."""
        self._seen_at.pop(id, None)

    def is_refused(self, id: str) -> bool:
        """Return whether a member has shown an old release so lately that it cannot have been upgraded."""
        return trio.current_time() < self._seen_at.get(id, -math.inf) + REFUSED_SECONDS

    def running(self) -> list[str]:
        """Return the ids of the old members that still try to connect."""
        since = trio.current_time() - SHOWN_SECONDS
        return sorted(id for id, seen_at in self._seen_at.items() if seen_at > since)
