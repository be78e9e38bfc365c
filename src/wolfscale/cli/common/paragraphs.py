"""A command wraps its lines of prose to the terminal's width, or to 80 columns without a terminal."""

import re
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from rich.console import Console, ConsoleOptions
from rich.text import Text

from wolfscale.api.dashboard_models import Finding, Severity
from wolfscale.api.findings.wording import printable

_STYLES: Final = {Severity.ERROR: "bold red", Severity.WARNING: "yellow", Severity.INFO: ""}
_COMMAND: Final = re.compile("`[^`]+`")
_UNBROKEN: Final = "\0"
"""This character stands for a space at which no line may end; `printable` leaves none in a text."""
_MIN_WIDTH: Final = 20


@dataclass(frozen=True, slots=True)
class Paragraph:
    """Rich prints a paragraph with its further lines indented, and keeps a quoted command on one line.

    Attributes:
        text: the text, in which no markup or control character has an effect.
        indent: the spaces before the first line.
        hang: the additional spaces before the other lines.
        style: the style of all lines.
    """

    text: str
    indent: int = 0
    hang: int = 2
    style: str = ""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> Iterator[Text]:
        """Yield the paragraph's lines."""
        first, rest = " " * self.indent, " " * (self.indent + self.hang)
        width = max(options.max_width, len(rest) + _MIN_WIDTH)

        def unbroken(command: re.Match[str]) -> str:
            fits = len(rest) + len(command[0]) < width
            return command[0].replace(" ", _UNBROKEN) if fits else command[0]

        for part in self.text.splitlines():
            text = _COMMAND.sub(unbroken, printable(part))
            for line in textwrap.wrap(
                text, width, initial_indent=first, subsequent_indent=rest, break_on_hyphens=False
            ):
                yield Text(line.replace(_UNBROKEN, " "), style=self.style)
            first = rest


def finding_paragraphs(findings: tuple[Finding, ...]) -> Iterator[Paragraph]:
    """Yield each finding with its severity, and then its next step."""
    for finding in findings:
        yield Paragraph(f"{finding.severity.value}: {finding.what}", style=_STYLES[finding.severity])
        yield Paragraph(f"next: {finding.next_step}", indent=2, hang=len("next: "))
