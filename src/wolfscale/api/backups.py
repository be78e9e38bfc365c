"""The HTTP API asks for a backup into the store through this interface to its node."""

from typing import Final, Protocol

from pydantic import BaseModel, ConfigDict

from wolfscale.api.switching import ClusterChangeFailed

TRANSIENT: Final = "no_uploader"
"""A request fails with this word if the uploader is missing or has changed, so that a new one may succeed."""


class BackupFailed(ClusterChangeFailed):
    """No backup was begun, or its outcome is unknown."""


class BackupRequest(BaseModel):
    """This request asks for a backup that has all transactions committed so far.

    Attributes:
        full: whether it must be full; otherwise it may be differential.
    """

    model_config = ConfigDict(extra="forbid", strict=True)

    full: bool = False


class BackupReport(BaseModel):
    """This response says how far a requested backup is.

    Attributes:
        id: the id under which the report can be fetched again.
        member: the name of the member that takes it.
        copied_bytes: the data that the running backup has copied; None if none runs.
        obstacle: why that member may take no backup now; empty if it may.
        has_ended: whether the backup is restorable, or has failed.
        problem: why it has failed; empty if it has not.
        name: its name; empty until it is restorable.
        base: the name of the full backup that it depends on; empty if it is full.
        stored_bytes: its size in the store.
        suspect: why a restore of it may give wrong data; empty if nothing is known.
    """

    id: str
    member: str
    copied_bytes: int | None = None
    obstacle: str = ""
    has_ended: bool = False
    problem: str = ""
    name: str = ""
    base: str = ""
    stored_bytes: int = 0
    suspect: str = ""


class BackupTaker(Protocol):
    """A backup taker reaches the uploader from any node; its methods raise `BackupFailed`."""

    async def start(self, *, is_full: bool) -> BackupReport:
        """Have the uploader take a backup, and return at once."""

    async def report(self, job: str) -> BackupReport:
        """Return the report of the backup with this id."""
