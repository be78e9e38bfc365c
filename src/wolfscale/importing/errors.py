"""These exceptions say why an import cannot go on."""

from wolfscale.errors import WolfScaleError

DUMP_AGAIN = "run `wolfscale import cancel`, and then `wolfscale import dump` again"
"""The import of a dump cannot be resumed, since its source ends with its command."""


class ImportFailed(WolfScaleError):
    """Trying again would not help; the message says what the operator must do."""


class SourceUnavailable(WolfScaleError):
    """The source cannot be used now, but may be later."""


class Superseded(WolfScaleError):
    """The import's state is not what the follower has read, so it must begin again."""


class StatementStop(ImportFailed):
    """The import stops at a statement of the source, which the operator can skip or replace."""
