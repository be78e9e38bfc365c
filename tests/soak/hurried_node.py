"""This program is the `wolfscale` command with shorter periods than a configuration can ask for.

It imports nothing of the tests, so that it also runs an earlier release.
"""

from wolfscale.backup.node import uploads as duty
from wolfscale.cli import main
from wolfscale.cluster import retention
from wolfscale.replication.members import slowness

BACKUP_SECONDS = 30.0
DIFFERENTIAL = {"full_every": 100.0, "largest_share": 1e9}
"""The soak's data is small and changes fast, so the usual rule would make every backup full."""
RETENTION_SECONDS = 5.0
SLOWNESS_MEMORY_SECONDS = 10.0
"""One slow leader follows another within minutes here, and not because of its load."""

if __name__ == "__main__":
    schedule = duty.Schedule
    known = {name: value for name, value in DIFFERENTIAL.items() if name in schedule.__struct_fields__}
    duty.Schedule = lambda **fields: schedule(**fields | known | {"every": BACKUP_SECONDS})
    retention.CHECK_SECONDS = RETENTION_SECONDS
    slowness.MEMORY_SECONDS = SLOWNESS_MEMORY_SECONDS
    main()
