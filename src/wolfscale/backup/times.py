"""The commands of backups show and take times in this machine's time zone."""

import re
import time
from datetime import date, datetime, timedelta
from typing import Final

from wolfscale.backup.errors import BackupError

_AGO: Final = re.compile(r"(\d{1,6}|an?) ?(s|sec|second|m|min|minute|h|hour|d|day)s? ago", re.ASCII)
_UNIT_SECONDS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}
_OF_DAY: Final = re.compile(r"(today |yesterday )?(\d\d?):(\d\d.*)", re.ASCII)
_SOON: Final = timedelta(hours=1)
"""A time of day that is further ahead than this means yesterday."""


class AmbiguousTime(BackupError):
    """A local time occurs twice or never, since the clocks change then."""


def shown_time(seconds: float) -> str:
    """Format a time with its UTC offset, as `--until` takes it on any machine."""
    return datetime.fromtimestamp(int(seconds)).astimezone().isoformat(" ")


def parse_time(text: str) -> datetime | None:
    """Parse a time, which is local unless it has a UTC offset; return None for any other text.

    It may also be a time of day, as in "04:55" or "yesterday 23:10", or be written like "10 minutes ago".

    Raises:
        AmbiguousTime: the local time does not name one moment.
    """
    words = " ".join(text.lower().split())
    if ago := _AGO.fullmatch(words):
        seconds = (int(ago[1]) if ago[1].isdigit() else 1) * _UNIT_SECONDS[ago[2][0]]
        return datetime.fromtimestamp(max(0, int(time.time()) - seconds)).astimezone()
    try:
        clock = _OF_DAY.fullmatch(words)
        moment = _on_a_day(*clock.groups()) if clock else datetime.fromisoformat(text.strip())
        earlier, later = sorted(moment.replace(fold=fold).timestamp() for fold in (0, 1))
    except ValueError, OverflowError:
        return None
    if earlier != later:
        raise AmbiguousTime(
            f"the clocks of this machine's time zone change around {text.strip()}: write "
            f'"{shown_time(earlier)}" or "{shown_time(later)}"'
        )
    return moment


def _on_a_day(day: str | None, hour: str, rest: str) -> datetime:
    now = time.time()
    moment = datetime.fromisoformat(f"{date.fromtimestamp(now)} {hour:0>2}:{rest.upper()}")
    is_yesterday = day == "yesterday " if day else (moment - _SOON).timestamp() > now
    return moment - timedelta(days=is_yesterday)
