"""These helpers format the lists and durations in the messages of findings."""

from collections.abc import Sequence

from wolfscale.api.models import CloneStatus, SchemaChangeStatus, SchemaProgressStatus


def names(members: Sequence[str]) -> str:
    """Format names as a list in prose: `a, b and c`."""
    return " and ".join([", ".join(members[:-1]), members[-1]] if len(members) > 1 else members)


def listed(values: dict[str, str]) -> str:
    """Format names with their values, sorted by name: `1 on a, 2 on b`."""
    return ", ".join(f"{value} on {name}" for name, value in sorted(values.items()))


def clone_amount(clone: CloneStatus) -> str:
    """Format how much of a clone has arrived: `5 of 20 MiB`, or `5 MiB` if the total is unknown."""
    total = f" of {clone.total_bytes >> 20}" if clone.total_bytes else ""
    return f"{clone.received_bytes >> 20}{total} MiB"


def clone_time_left(clone: CloneStatus) -> str:
    """Format a clone's time left as the end of a sentence, which is empty if the time is unknown."""
    return "" if clone.seconds_left is None else f", {duration(clone.seconds_left)} left"


def schema_tables(change: SchemaChangeStatus) -> str:
    """Format the tables of a schema change."""
    return printable(names(change.tables))


def printable(text: str) -> str:
    """Return a text without the control characters that a terminal would obey."""
    return "".join(each if each.isprintable() else "?" for each in text)


def schema_progress(progress: SchemaProgressStatus) -> str:
    """Format a member's progress in a schema change: `copying rows, 40% (began 3 minutes ago)`."""
    percent = "" if progress.percent is None else f", {int(progress.percent)}%"
    began = "" if progress.seconds is None else f" (began {duration(progress.seconds)} ago)"
    return f"{progress.phase}{percent}{began}"


def duration(seconds: float) -> str:
    """Format a duration in its largest useful unit."""
    for unit, size in (("days", 86400), ("hours", 3600), ("minutes", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} s" if seconds >= 10 else f"{seconds:.1f} s"
