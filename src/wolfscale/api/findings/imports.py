"""This module describes an import in words, and checks whether it makes progress."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.wording import duration, error, names, printable, warning
from wolfscale.api.models import ImportStatus

CURRENT_SECONDS = 2.0
"""The lag is measured about once a second, so a smaller one says no more than this."""
UNRESPONSIVE_SECONDS = 60.0
RESUME_COPY = "if its command has ended, run `wolfscale import resume`"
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
        yield error(
            f"the import has stopped: {printable(status.problem)}",
            "see `wolfscale import status`, then run `wolfscale import resume` or `wolfscale import cancel`",
        )
    elif status.problem and status.phase == "copying":
        yield warning(
            f"the import's copy is interrupted: {printable(status.problem)}",
            f"remove the cause; {RESUME_COPY}",
        )
    elif status.problem:
        yield warning(
            f"the import cannot follow {status.source}: {printable(status.problem)}",
            "remove the cause. The import keeps trying",
        )
    if status.differing:
        yield error(
            f"the imported data differs from the source: {printable(status.differing[0])}",
            "run `wolfscale import compare`. If the difference stays, run `wolfscale import cancel` and "
            "start again",
        )
    if (silent := status.copy_silent_seconds or 0) > UNRESPONSIVE_SECONDS and not status.problem:
        yield warning(f"the import's copy has not reported for {duration(silent)}", RESUME_COPY)
