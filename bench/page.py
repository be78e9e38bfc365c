"""This module fills template.md with figures."""

import re
import statistics
import textwrap
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LINE_LENGTH = 100

Values = dict[str, object]
"""These are the values of one section's `{placeholders}`."""

_INTRODUCTION, *_rest = re.split(
    r"^## (.*)\n", (ROOT / "bench" / "template.md").read_text(encoding="utf-8"), flags=re.MULTILINE
)
_TEMPLATES = dict(zip(_rest[::2], _rest[1::2], strict=True))


def _filled(template: str, values: Values) -> str:
    paragraphs = [
        text
        if text.startswith(("|", "#", "!["))
        else textwrap.fill(text, LINE_LENGTH, break_long_words=False, break_on_hyphens=False)
        for text in template.format_map(values).strip().split("\n\n")
    ]
    return "\n\n".join(paragraphs) + "\n"


def section(heading: str, values: Values) -> str:
    """Return one section of the page, with its values filled in and its prose wrapped again."""
    return f"## {heading}\n{_filled(_TEMPLATES[heading], values)}"


def whole(summary: Values | None, sections: Mapping[str, str]) -> str:
    """Return the whole page. A section that is missing keeps its heading, since other pages link to it."""
    introduction = _filled(_INTRODUCTION if summary else _INTRODUCTION.partition("![")[0], summary or {})
    texts = (sections.get(heading) or _without_figures(heading) for heading in _TEMPLATES)
    return "\n".join([introduction, *texts])


def _without_figures(heading: str) -> str:
    """Return a section that this run has not filled. One without placeholders is complete as it is."""
    if "{" in _TEMPLATES[heading]:
        return f"## {heading}\nThis section has no figures: its benchmark has failed, or has not run yet.\n"
    return section(heading, {})


def rows(table: Iterable[Sequence[object]]) -> str:
    """Return the rows of a table in Markdown."""
    return "\n".join(f"| {' | '.join(map(str, cells))} |" for cells in table)


def cells_of(text: str) -> list[list[str]]:
    """Return the cells of each row of the tables in a text."""
    lines = (line for line in text.splitlines() if line.startswith("| "))
    return [[cell.strip() for cell in line[1:-1].split("|")] for line in lines]


def table(head: Sequence[str], body: Iterable[Sequence[object]]) -> str:
    """Return a table in Markdown, whose first column names the rows and whose others hold figures."""
    return f"{rows([head])}\n|---|{'--:|' * (len(head) - 1)}\n{rows(body)}"


def ratio(figures: Sequence[float], baseline: Sequence[float]) -> float:
    """Return the ratio of the medians, which a reader can check against the medians beside it."""
    return statistics.median(figures) / statistics.median(baseline)


def compared(systems: Sequence[Sequence[float]], form: str) -> list[str]:
    """Return a cell with each system's median, and in brackets its ratio to the baseline's.

    Args:
        systems: This holds the rounds' figures of each system, the baseline's first.
        form: The medians are written with this format specification.
    """
    baseline, *others = systems
    cells = [format(statistics.median(baseline), form)]
    for figures in others:
        cells.append(f"{statistics.median(figures):{form}} ({ratio(figures, baseline):.2f})")
    return cells
