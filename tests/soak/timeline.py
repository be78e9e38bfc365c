"""The timeline puts faults, clients' errors, problems and the nodes' logs into one order."""

import re
import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

FORCED_RECOVERY_ENDS = re.compile("the forced recovery has ended")


class Event(NamedTuple):
    """An event has its time in seconds since 1970, who reports it, and a line of text."""

    at: float
    source: str
    text: str

    def __str__(self) -> str:
        return f"{datetime.fromtimestamp(self.at):%H:%M:%S.%f}"[:-3] + f" {self.source:12} {self.text}"


class Timeline:
    """Any thread may add to a timeline.

    Attributes:
        problems: These events fail the run, and end it with their round.
        findings: These events concern availability. They fail the run too, but it goes on.
    """

    def __init__(self) -> None:
        self.problems: list[Event] = []
        self.findings: list[Event] = []
        self._events: list[Event] = []
        self._last_notes: dict[str, str] = {}

    def tell(self, source: str, text: str, at: float | None = None) -> Event:
        """Add an event, and print it at once."""
        self._events.append(event := Event(at or time.time(), source, text))
        print(event, flush=True)
        return event

    def note(self, source: str, text: str) -> None:
        """Add an event that only a failure shows, unless it repeats the source's last one."""
        if self._last_notes.get(source) != text:
            self._last_notes[source] = text
            self._events.append(Event(time.time(), source, text))

    def problem(self, text: str) -> None:
        """Add an event that fails the run."""
        self.problems.append(self.tell("PROBLEM", text))

    def finding(self, text: str, at: float | None = None) -> None:
        """Add an event that fails the run at its end, unless it has just been added."""
        if not any(each.text == text and each.at > time.time() - 60 for each in self.findings):
            self.findings.append(self.tell("FINDING", text, at))

    def merged(self, logs: Mapping[str, Path]) -> list[Event]:
        """Return the events and the lines of these logs, oldest first."""
        logged = (event for source, path in logs.items() for event in log_events(source, path))
        return sorted([*self._events, *logged], key=lambda event: event.at)


def log_events(source: str, path: Path, messages: Sequence[str] = ()) -> Iterator[Event]:
    """Yield the lines of a node's log; one without a time, as in a traceback, gets the last one's.

    If messages are given, only the lines that have one of them are yielded.
    """
    at = 0.0
    for line in path.read_text(errors="replace").splitlines() if path.exists() else ():
        if line.isspace() or (messages and not any(message in line for message in messages)):
            continue
        first, _, rest = line.partition(" ")
        try:
            at = datetime.fromisoformat(first).timestamp()
        except ValueError:
            rest = line
        yield Event(at, source, rest)
