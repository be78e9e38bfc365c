"""This program is the `wolfscale` command with shorter periods than a configuration can ask for.

It imports nothing of the tests, so that it also runs an earlier release.
"""

from wolfscale.app.backups import duty
from wolfscale.app.node import retention
from wolfscale.backup.keeper.orders import Schedule
from wolfscale.cli import main

BACKUP_SECONDS = 30.0
RETENTION_SECONDS = 5.0

if __name__ == "__main__":
    duty.Schedule = lambda **fields: Schedule(**fields | {"every": BACKUP_SECONDS})
    retention.CHECK_SECONDS = RETENTION_SECONDS
    main()
