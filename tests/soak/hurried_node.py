"""This program is the `wolfscale` command with shorter periods than a configuration can ask for.

It imports nothing of the tests, so that it also runs an earlier release.
"""

from contextlib import suppress
from importlib import import_module

from wolfscale.app import member
from wolfscale.cli import main

BACKUP_SECONDS = 30.0
RETENTION_SECONDS = 5.0
SLOWNESS_MEMORY_SECONDS = 10.0
"""One slow leader follows another within minutes here, and not because of its load."""

if __name__ == "__main__":
    # Releases keep these classes in different modules.
    duty, retention = (import_module(each.__module__) for each in (member.BackupDuty, member.Retention))
    schedule = duty.Schedule
    duty.Schedule = lambda **fields: schedule(**fields | {"every": BACKUP_SECONDS})
    retention.CHECK_SECONDS = RETENTION_SECONDS
    with suppress(ModuleNotFoundError):
        import_module("wolfscale.replication.members.slowness").MEMORY_SECONDS = SLOWNESS_MEMORY_SECONDS
    main()
