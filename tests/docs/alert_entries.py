"""This module writes the entries of docs/alerts.md from the texts of the alerts."""

import re
import textwrap
from collections.abc import Iterator, Sequence
from typing import Final

from wolfscale.api.findings.texts.alert import OPTIONAL_FIELD, Alert, Text
from wolfscale.api.findings.texts.backups import Backups
from wolfscale.api.findings.texts.cluster import Members, NoWrites
from wolfscale.api.findings.texts.databases import Databases, Statements
from wolfscale.api.findings.texts.imports import Imports
from wolfscale.api.findings.texts.machines import Machines
from wolfscale.api.findings.texts.settings import Settings

TOPICS: Final[dict[str, type[Alert]]] = {
    "No writes": NoWrites,
    "Members": Members,
    "Settings and versions": Settings,
    "Automatic backups": Backups,
    "Import": Imports,
    "MariaDB": Databases,
    "Machines": Machines,
    "Statements": Statements,
}
"""These are the headings of the alerts, in their order on the page."""

_WIDTH: Final = 100


def alert_entries() -> str:
    """Return a section for each topic as Markdown, with an entry for each alert."""
    return "\n".join(f"## {title}\n" + "\n".join(_entries(topic)) for title, topic in TOPICS.items())


def _entries(topic: type[Alert]) -> Iterator[str]:
    """Return the entries of a topic. Variants of an alert describe the same problem, and share an entry."""
    variants: dict[str, list[Text]] = {}
    for alert in topic:
        variants.setdefault(alert.text.what, []).append(alert.text)
    return map(_entry, variants.values())


def _entry(variants: Sequence[Text]) -> str:
    first = variants[0]
    severities = ", ".join(dict.fromkeys(text.severity.value for text in variants))
    steps = [("Next", first), *((text.case, text) for text in variants if text.case)]
    items = [f"{case}: {_shown(text.next_step).removesuffix('…')}." for case, text in steps]
    problem = _wrapped(f"**`{_shown(first.what)}`** ({severities})", "* ")
    return problem + "".join(_wrapped(item, "    * ") for item in (*items, first.note))


def _shown(template: str) -> str:
    """Return a template with the name of each field in its place."""
    return re.sub(
        r"\{(\w+)\}", lambda field: "…" if field[1] == OPTIONAL_FIELD else field[1].upper(), template
    )


def _wrapped(text: str, bullet: str) -> str:
    """Return a text as an item of a list, or nothing if the text is empty."""
    lines = textwrap.wrap(
        text,
        _WIDTH,
        initial_indent=bullet,
        subsequent_indent=" " * len(bullet),
        break_long_words=False,
        break_on_hyphens=False,
    )
    return "".join(f"{line}\n" for line in lines)
