"""An alert is a kind of finding. Its text has fields, which a check fills in and the manual only names."""

from dataclasses import dataclass, replace
from enum import Enum

from wolfscale.api.dashboard_models import Finding, Severity

OPTIONAL_FIELD = "more"
"""This field holds details that may be absent. The manual shows it as `…`, and others in capitals."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Text:
    """A text has the words of one alert.

    Attributes:
        severity: the seriousness of the problem.
        what: the problem, as a template for `str.format`.
        next_step: the recommended action, as such a template.
        note: Markdown that only the manual shows: thresholds, further advice and links.
        case: the condition under which a variant's next step applies, such as "Without a majority".
    """

    severity: Severity
    what: str
    next_step: str
    note: str = ""
    case: str = ""

    def with_step(self, next_step: str, *, case: str = "") -> Text:
        """Return a variant with another next step, which the manual shows only if it has a `case`."""
        return replace(self, next_step=next_step, case=case)

    def with_severity(self, severity: Severity) -> Text:
        """Return a variant with another severity."""
        return replace(self, severity=severity)


class Alert(Enum):
    """The members of a subclass are the alerts of one topic, and their values are texts."""

    @property
    def text(self) -> Text:
        """Return the words of this alert."""
        text: Text = self.value
        return text

    def finding(self, **fields: object) -> Finding:
        """Return this alert as a finding, with values in the fields of its text."""
        text = self.text
        return Finding(
            severity=text.severity,
            what=text.what.format_map(fields),
            next_step=text.next_step.format_map(fields),
        )


def error(what: str, next_step: str, *, note: str = "") -> Text:
    """Return the text of an error, for something that does not work."""
    return Text(severity=Severity.ERROR, what=what, next_step=next_step, note=note)


def warning(what: str, next_step: str, *, note: str = "") -> Text:
    """Return the text of a warning, for something that is worse than it should be, or soon will be."""
    return Text(severity=Severity.WARNING, what=what, next_step=next_step, note=note)


def info(what: str, next_step: str, *, note: str = "") -> Text:
    """Return the text of an informational alert, for something that is worth knowing."""
    return Text(severity=Severity.INFO, what=what, next_step=next_step, note=note)
