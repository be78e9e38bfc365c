"""The commands of backups show and take times in this machine's time zone."""

from datetime import datetime

from wolfscale.backup.errors import BackupError


class AmbiguousTime(BackupError):
    """A local time occurs twice or never, since the clocks change then."""


def shown_time(seconds: float) -> str:
    """Format a time with its UTC offset, as `--until` takes it on any machine."""
    return datetime.fromtimestamp(int(seconds)).astimezone().isoformat(" ")


def parse_time(text: str) -> datetime | None:
    """Parse a time, which is local unless it has a UTC offset; return None for any other text.

    Raises:
        AmbiguousTime: the local time does not name one moment.
    """
    try:
        moment = datetime.fromisoformat(text.strip())
        earlier, later = sorted(moment.replace(fold=fold).timestamp() for fold in (0, 1))
    except (ValueError, OverflowError):
        return None
    if earlier != later:
        raise AmbiguousTime(
            f"the clocks of this machine's time zone change around {text.strip()}: write "
            f'"{shown_time(earlier)}" or "{shown_time(later)}"'
        )
    return moment
