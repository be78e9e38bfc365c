"""The judge of availability holds errors and pauses against the injected faults, and counts the excuses."""

import statistics
import time
from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Sequence
from functools import partial

from tests.soak.excuses import NOT_TOLD_APART, Attempt, Risks, excuse_for, is_of_faults
from tests.soak.injections import Injections, Period
from tests.soak.timeline import Timeline

MARGIN_SECONDS = 10.0
"""A pause is far beyond its promise if it is so much longer, not counting stalls of the machine."""
MEDIAN_MARGIN_SECONDS = 3.0
"""The median of the pauses with the same promise may be so much longer, if there are `MIN_PAUSES` of them."""
MIN_PAUSES = 3
WAVE_SECONDS = 30.0
"""The median pause in waves may be so long. Most faults last up to 12 s, and a recovery may follow."""
MAX_STALLED_SHARE = 0.5
NOT_TOLD_APART_SHARE = 0.1


class Availability:
    """Any thread may report an error. It is judged a little later, since a stall is known only at its end."""

    def __init__(self, faults: Injections, timeline: Timeline, *, limits_pauses: bool) -> None:
        self._faults = faults
        self._timeline = timeline
        self._limits_pauses = limits_pauses
        self._began = time.time()
        self._errors: deque[tuple[str, Sequence, Attempt, Risks]] = deque()
        self._uses: dict[str, Counter[str]] = defaultdict(Counter)
        self._pauses: dict[str, list[float]] = defaultdict(list)
        self._by_promise: dict[float, list[float]] = defaultdict(list)
        self._in_waves: list[float] = []

    def on_error(self, source: str, error: Sequence, attempt: Attempt, risks: Risks) -> None:
        """Put a client's error on the timeline, as a problem if no fault at all could explain it."""
        if is_of_faults(error):
            self._timeline.note(source, f"{error} through node-{attempt.node}")
            self._errors.append((source, error, attempt, risks))
        else:
            self._timeline.problem(
                f"{source} got an error without a cause through node-{attempt.node}: {error}"
            )

    def judge_errors(self, before: float) -> None:
        """Judge the errors that clients have got before a time."""
        while self._errors and self._errors[0][2].ended < before:
            source, error, attempt, risks = self._errors.popleft()
            kinds = sorted({each.kind for each in self._faults.during(attempt)})
            if excuse := excuse_for(error, attempt, risks, self._faults):
                self.count(f"errors, {excuse}", str(error[0]))
            else:
                self._timeline.finding(
                    f"{source} got {error} through node-{attempt.node} for {attempt.sql[-60:] or 'a login'!r}"
                    f"; faults: {', '.join(kinds) or 'none'}",
                    at=attempt.ended,
                )

    def count(self, excuse: str, detail: str = "", times: int = 1) -> None:
        """Count the use of an excuse."""
        self._uses[excuse][detail] += times

    def demand(self, cause: object, what: str, detail: object) -> None:
        """Count something that needs a cause, or make it a finding if it has none."""
        if cause:
            self.count(what)
        else:
            self._timeline.finding(f"no fault explains {what}: {detail}")

    def on_pause(
        self, kind: str, pause: Period, promised_seconds: float | None = None, *, in_wave: bool = False
    ) -> None:
        """Record the longest time without a write during a fault, and judge it if there is a promise."""
        self._pauses[kind].append(pause.seconds)
        seconds = pause.seconds - self._faults.stalled_seconds(pause)
        if in_wave:
            self._in_waves.append(seconds)
        elif promised_seconds is not None:
            self._by_promise[promised_seconds].append(seconds)
        if (
            self._limits_pauses
            and promised_seconds is not None
            and seconds > promised_seconds + MARGIN_SECONDS
        ):
            self._timeline.finding(
                f"{kind}: no write for {seconds:.1f} s, where {promised_seconds:g} s are promised",
                at=pause.ended,
            )

    def conclude(self) -> None:
        """Judge the remaining errors, and print the excuses and the pauses."""
        self.judge_errors(now := time.time())
        self._judge_medians()
        self._judge_unnamed_writers()
        for line in self._summary():
            self._timeline.tell("judge", line)
        share = self._faults.stalled_seconds(Period(began=self._began)) / (now - self._began)
        self._timeline.tell("judge", f"the machine has stalled for {share:.0%} of the run")
        if self._limits_pauses and share > MAX_STALLED_SHARE:
            self._timeline.finding("the machine has stalled too often to judge availability")

    def _judge_medians(self) -> None:
        """Judge what the pauses usually are, which a noisy machine changes less than the longest."""
        if self._limits_pauses:
            limits = {
                f"where {promise:g} s are promised": (pauses, promise + MEDIAN_MARGIN_SECONDS)
                for promise, pauses in sorted(self._by_promise.items())
            }
            limits["in waves"] = self._in_waves, WAVE_SECONDS
        else:
            excesses = [each - promise for promise, pauses in self._by_promise.items() for each in pauses]
            limits = {"beyond its promise": (excesses, MARGIN_SECONDS)}
        for which, (pauses, limit) in limits.items():
            if len(pauses) >= MIN_PAUSES:
                median = statistics.median(pauses)
                report = self._timeline.finding if median > limit else partial(self._timeline.tell, "judge")
                report(f"the median pause {which} is {median:.1f} s of {len(pauses)}, and may be {limit:g} s")

    def _judge_unnamed_writers(self) -> None:
        """Limit error 1180 for the probes with autocommit, of which each node has one."""
        writes = len(self._faults.leader_changes) * len(self._faults.shape.entrances)
        unknown = self._uses.get(f"errors, {NOT_TOLD_APART}", Counter()).total()
        if unknown > max(1, NOT_TOLD_APART_SHARE * writes):
            self._timeline.finding(
                f"{unknown} of {writes} probes with autocommit got 1180 at a change of leader"
            )

    def _summary(self) -> Iterator[str]:
        for excuse, uses in sorted(self._uses.items()):
            details = ", ".join(f"{detail}: {count}" for detail, count in sorted(uses.items()) if detail)
            yield f"excused {uses.total():5}  {excuse}" + (f" ({details})" if details else "")
        for kind, pauses in sorted(self._pauses.items()):
            yield f"longest pause {max(pauses):5.1f} s of {len(pauses):2}  {kind}"
