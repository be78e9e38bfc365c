"""A member decides whether it is slow, by comparing its own delays with those of the voters.

The module does no I/O. Only the comparison counts, so load that slows all members makes none of them slow.
Neither do the delays of a member that works harder than the others, since its load would follow the
leadership and the clients.
"""

import math
from collections import deque
from collections.abc import Mapping, Sequence
from enum import StrEnum
from statistics import fmean, median

import msgspec

SAMPLES, SLOW_SAMPLES = 10, 8
"""A member is judged by its last samples, which it takes once a second; this many of them must be slow."""
MAX_WEIGHT = 4
"""A starved process samples rarely, so a sample counts for up to this many seconds. One pause is too few."""
FACTOR = 10
"""A slow member's delay is at least this multiple of the others'."""
RECOVERY_SECONDS, MAX_RECOVERY_SECONDS = 30.0, 480.0
"""A member stays slow this long after its delays have ended. The time doubles with each relapse."""
MEMORY_SECONDS = 3600.0
"""A recovery is remembered this long. So is a first leadership transfer, and each later one twice as long."""


class Resource(StrEnum):
    """A member is slow because of one of these. A starved process also syncs late, so the first prevails."""

    PROCESSOR = "processor"
    DISK = "disk"


_MIN_DELAY_SECONDS = {Resource.PROCESSOR: 0.07, Resource.DISK: 0.04}
_LIGHT_USE = {Resource.PROCESSOR: 0.1, Resource.DISK: 4e6}
"""No healthy machine is delayed by this much use, however idle the others are."""


class Measurement(msgspec.Struct, frozen=True, kw_only=True):
    """A measurement shows how well a resource serves a member.

    Attributes:
        delay_seconds: the duration of a sync of the log, or the time by which an event loop runs late.
        use: the bytes per second of disk I/O, or the share of its cores, that the member itself uses.
    """

    delay_seconds: float
    use: float = 0.0


class SlownessNotice(msgspec.Struct, frozen=True, kw_only=True):
    """A member reports its measurements, and what it concludes. Later releases may know other resources.

    Attributes:
        measured: the usual measurement of each `Resource`; empty after a start.
        cause: the resource that makes the member slow; empty if it is not slow.
        gave_up_for: the resource because of which the member has lately given up the leadership, or empty.
    """

    measured: dict[str, Measurement] = {}
    cause: str = ""
    gave_up_for: str = ""


class Slowness:
    """This class keeps one member's recent measurements, and decides whether that member is slow.

    Attributes:
        cause: the resource that makes the member slow, or None.
        since: the time at which the delays began.
        follows_leadership: whether this leader became slow as an earlier one did. Another transfer would then
            only take the delays to the next member.
    """

    def __init__(self) -> None:
        self.cause: Resource | None = None
        self.since = 0.0
        self.follows_leadership = False
        self._samples = {resource: deque[Measurement](maxlen=SAMPLES) for resource in Resource}
        self._sample_seconds = deque[float](maxlen=SLOW_SAMPLES)
        self._delayed_at = -math.inf
        self._recovery_seconds = RECOVERY_SECONDS
        self._gave_up_for, self._gave_up_until = "", -math.inf
        self._gave_up_in: set[float] = set()
        """These values of `since` have led to a transfer, which may take several attempts."""

    def add(self, samples: Mapping[Resource, Measurement], seconds: float = 1.0) -> None:
        """Record the measurements of so many seconds, in which the log may not have been synced."""
        weight = min(max(1, round(seconds)), MAX_WEIGHT)
        self._sample_seconds.extend([seconds / weight] * weight)
        for resource, sample in samples.items():
            self._samples[resource].extend([sample] * weight)

    def notice(self, now: float) -> SlownessNotice:
        """Return what the member tells its peers."""
        return SlownessNotice(
            measured={
                resource.value: _usual(samples) for resource, samples in self._samples.items() if samples
            },
            cause=self.cause.value if self.cause else "",
            gave_up_for=self._gave_up_for if now < self._gave_up_until else "",
        )

    def compare(self, now: float, voters: Sequence[SlownessNotice], *, majority: int, leads: bool) -> None:
        """Decide whether the member is slow.

        Args:
            now: the current time, in seconds.
            voters: the recent notices of the other voters and witnesses.
            majority: the number of votes that a commit needs.
            leads: whether the member is the leader.
        """
        found = next((each for each in Resource if self._is_far_worse(each, voters, majority)), None)
        if found is not None and found is not self.cause:
            if self.cause is None:
                is_relapse = now < self._delayed_at + MEMORY_SECONDS
                doubled = min(2 * self._recovery_seconds, MAX_RECOVERY_SECONDS)
                self._recovery_seconds = doubled if is_relapse else RECOVERY_SECONDS
                self.since = now - sum(self._sample_seconds)
                self.follows_leadership = any(voter.gave_up_for == found for voter in voters)
            self.cause = found
        if self.cause is not None and self._is_still_worse(self.cause, voters):
            self._delayed_at = now
        elif now >= self._delayed_at + self._recovery_seconds:
            self.cause = None
        self.follows_leadership &= leads and self.cause is not None

    def clear(self) -> None:
        """Stop counting the member as slow, whatever its measurements say."""
        self.cause, self.follows_leadership, self._delayed_at = None, False, -math.inf

    def is_delayed(self, now: float) -> bool:
        """Return whether the member is slow, and is not merely waiting out the time of its recovery."""
        return now < self._delayed_at + SLOW_SAMPLES / 2

    def note_transfer(self, now: float, cause: Resource) -> None:
        """Record that the member has given up the leadership, since it was slow."""
        self._gave_up_in.add(self.since)
        self._gave_up_for = cause.value
        self._gave_up_until = now + MEMORY_SECONDS * 2 ** (len(self._gave_up_in) - 1)

    def _is_far_worse(self, resource: Resource, voters: Sequence[SlownessNotice], majority: int) -> bool:
        samples = self._samples[resource]
        if len(samples) < SLOW_SAMPLES:
            return False
        delay = sorted(sample.delay_seconds for sample in samples)[-SLOW_SAMPLES]
        quick = _within(delay / FACTOR, resource, voters)
        if delay < _MIN_DELAY_SECONDS[resource] or len(quick) < majority:
            return False
        return _usual(samples).use <= max(_LIGHT_USE[resource], *(each.use for each in quick))

    def _is_still_worse(self, resource: Resource, voters: Sequence[SlownessNotice]) -> bool:
        """Return whether half the limits are exceeded; one voter suffices, as after the leader's death."""
        delay = 2 * _usual(self._samples[resource]).delay_seconds
        return delay >= _MIN_DELAY_SECONDS[resource] and bool(_within(delay / FACTOR, resource, voters))


def _usual(samples: Sequence[Measurement]) -> Measurement:
    return Measurement(
        delay_seconds=median(each.delay_seconds for each in samples), use=fmean(each.use for each in samples)
    )


def _within(seconds: float, resource: Resource, voters: Sequence[SlownessNotice]) -> list[Measurement]:
    known = (voter.measured[resource] for voter in voters if resource in voter.measured)
    return [each for each in known if each.delay_seconds <= seconds]
