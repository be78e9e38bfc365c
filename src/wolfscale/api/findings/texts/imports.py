"""These alerts concern an import."""

from wolfscale.api.findings.texts.alert import Alert, error, warning

_RESUME = "if its command has ended, run `wolfscale import resume`"


class Imports(Alert):
    """These alerts say that an import makes no progress, or differs from its source."""

    STOPPED = error(
        "the import has stopped: {reason}",
        "see `wolfscale import status`, then run `wolfscale import resume` or `wolfscale import cancel`",
        note="[Remove the cause](import-check.md#when-an-import-stops) before you resume. Cancelling drops "
        "the imported databases and accounts.",
    )
    DIFFERS = error(
        "the imported data differs from the source: {difference}",
        "run `wolfscale import compare`. If the difference stays, run `wolfscale import cancel` and start "
        "again",
        note="Keep applications on the source.",
    )
    CANNOT_FOLLOW = warning(
        "the import cannot follow {source}: {reason}", "remove the cause. The import keeps trying"
    )
    COPY_NOT_RESPONDING = warning(
        "the import's copy has not reported for {time}",
        _RESUME,
        note="That command is `wolfscale import start`, which may have ended with its terminal.",
    )
    COPY_INTERRUPTED = warning("the import's copy is interrupted: {reason}", f"remove the cause; {_RESUME}")
