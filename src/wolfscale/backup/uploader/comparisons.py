"""The uploader's node turns a drill's request into concerns, which make the leader compare the members."""

from collections.abc import Mapping
from contextlib import suppress

from wolfscale.common import logs
from wolfscale.replication.members.backups import ComparisonRequest
from wolfscale.replication.members.notice import Cause, Soundness
from wolfscale.replication.repair.concerns import Concerns

log = logs.logger("wolfscale.backup.keeper")


class RequestedComparisons:
    """This object knows which requests a member has taken up. One that it forgets is compared again."""

    def __init__(self, concerns: Concerns) -> None:
        self._concerns = concerns
        self._begun: set[str] = set()

    async def follow(
        self, requests: Mapping[str, ComparisonRequest], *, can_compare: bool
    ) -> tuple[str, ...]:
        """Take up new requests, and return the ids of those whose comparison has found the member right."""
        concerns = self._concerns
        if not can_compare:  # a clone, or the lack of a second copy, ends concerns without a comparison
            self._begun.clear()
            return ()
        for id_, request in requests.items():
            if id_ not in self._begun:
                with suppress(OSError):  # a full disk has an alert of its own
                    await concerns.add(Cause.DRILL, request.objects, request.sequence)
                    self._begun.add(id_)
                    log.info(
                        "a restore drill found a difference, "
                        "so the members' data is compared before the next backup",
                        because_of=id_,
                    )
        is_open = any(each.cause == Cause.DRILL for each in concerns.current)
        return () if is_open or concerns.soundness is not Soundness.SOUND else tuple(sorted(self._begun))
