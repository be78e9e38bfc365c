"""`status` and `backup status` describe the automatic backups in these words."""

import time
from collections.abc import Iterator

from wolfscale.api.findings.wording import duration
from wolfscale.api.models import BackupStatus
from wolfscale.backup.times import shown_time
from wolfscale.cli.common.transfer import shown_duration, shown_size


def backup_lines(backup: BackupStatus) -> Iterator[str]:
    """Yield the restorable times, the member that uploads, and the last proven restore, in words."""
    place = ""
    if backup.restorable_from is None or backup.restorable_to is None:
        yield "no restorable time is known yet"
    else:
        yield f"restorable from {shown_time(backup.restorable_from)} to {shown_time(backup.restorable_to)}"
        place = f" to {backup.place}"
    if backup.copied_bytes is not None:
        yield f"{backup.keeper} is uploading a backup{place}, {shown_size(backup.copied_bytes)} so far"
    else:
        yield f"{backup.keeper or 'no member'} uploads{place}"
    if (drill := backup.proof) is None:
        yield "no restore has been proven yet: `wolfscale backup drill`"
    else:
        compared = "" if drill.outcome == "compared" else ", without a comparison of all data"
        ago = duration(max(0.0, time.time() - drill.at))
        yield f"a restore was last proven {ago} ago{compared}, and took {shown_duration(drill.seconds)}"
