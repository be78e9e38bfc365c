"""This module describes an import in words, and checks whether it makes progress."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.texts.imports import Imports
from wolfscale.api.findings.wording import duration, names, printable
from wolfscale.api.models import ImportStatus

CURRENT_SECONDS = 2.0
"""The lag is measured about once a second, so a smaller one says no more than this."""
UNRESPONSIVE_SECONDS = 60.0
RESUME_COPY = Imports.COPY_NOT_RESPONDING.text.next_step
SHOWN_TABLES = 5


def import_lines(status: ImportStatus) -> list[str]:
    """Return the lines of text that show an import: a headline, and then what is known of each step."""
    lines = [f"import of {names(status.databases)} from {status.source}: {status.phase}"]
    if status.copied_share is not None:
        seconds = status.copy_seconds_left
        left = "" if seconds is None or status.problem else f", {duration(seconds)} left"
        lines.append(f"  {int(100 * status.copied_share)}% copied{left}")
    if (lag := status.lag_seconds) is not None:
        behind = f"less than {CURRENT_SECONDS:.0f} s" if lag < CURRENT_SECONDS else duration(lag)
        lines.append(f"  {behind} behind the source")
    if status.compared_seconds_ago is not None and not status.differing:
        lines.append(f"  found equal to the source {duration(status.compared_seconds_ago)} ago")
    elif status.compared_seconds_ago is None and status.compared_share is not None:
        lines.append(f"  {int(100 * status.compared_share)}% compared with the source")
    for fate, tables in (("left empty", status.without_rows), ("copied at the finish", status.at_finish)):
        if tables:
            more = " and more" if len(tables) > SHOWN_TABLES else ""
            lines.append(f"  not compared, and {fate}: {', '.join(tables[:SHOWN_TABLES])}{more}")
    lines += [f"  differs: {each}" for each in status.differing]
    if status.problem:
        passing = "interrupted" if status.phase == "copying" else "trying again"
        lines.append(f"  {'stopped' if status.stopped else passing}: {status.problem}")
    return list(map(printable, lines))


def troubled_import(seen: Seen) -> Iterator[Finding]:
    """Report an import that has stopped, differs from its source or cannot reach it, or a silent copy."""
    status = seen.status.importing
    if status is None:
        return
    if status.stopped:
        yield Imports.STOPPED.finding(reason=printable(status.problem))
    elif status.problem and status.phase == "copying":
        yield Imports.COPY_INTERRUPTED.finding(reason=printable(status.problem))
    elif status.problem:
        yield Imports.CANNOT_FOLLOW.finding(source=status.source, reason=printable(status.problem))
    if status.differing:
        yield Imports.DIFFERS.finding(difference=printable(status.differing[0]))
    if (silent := status.copy_silent_seconds or 0) > UNRESPONSIVE_SECONDS and not status.problem:
        yield Imports.COPY_NOT_RESPONDING.finding(time=duration(silent))
