"""These exceptions say why an import cannot go on."""

from wolfscale.errors import WolfScaleError


class ImportFailed(WolfScaleError):
    """Trying again would not help; the message says what the operator must do."""


class SourceUnavailable(WolfScaleError):
    """The source cannot be used now, but may be later."""
