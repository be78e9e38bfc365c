"""This module generates docs/alerts.md from the texts of the alerts, and adds `alerts_sections`."""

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
from wolfscale.cli.pages.alerts_sections import WRITTEN_SECTIONS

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

_HEAD: Final = """\
# Alerts

For whoever looks up an alert, a state or an event that a node shows.

`wolfscale status` and the dashboard show the alerts, which the HTTP API calls `findings`. Each
entry here has an alert's text, its severity and the next step, as status prints them, and often a
note. A name in capitals, such as NODE, stands for what varies, and `…` for further details.
[Troubleshooting](troubleshooting.md#begin-here) has the first steps and the disasters.

* To start or restart a node, run `systemctl start wolfscale-node` or
  `systemctl restart wolfscale-node` as root on its machine.
* To read a node's *messages*, run `journalctl -u wolfscale-node`. *The log* is the cluster's log of
  transactions.
* To test the network, run `nc -vz HOST 7400` from each machine to the other's peer port.
* To test the *store* of the backups, which is the bucket or directory in `[backup] target`, run
  `wolfscale validate` on the member that uploads. Failing backups do not affect clients.
"""

_FOOT: Final = """\
This page is written by `make reference`; change `src/wolfscale/api/findings/texts/` or
`src/wolfscale/cli/pages/alerts_sections.py` instead.
"""


def alerts_page() -> str:
    """Return docs/alerts.md as Markdown."""
    topics = (f"## {title}\n" + "\n".join(_entries(topic)) for title, topic in TOPICS.items())
    return "\n".join([_HEAD, *topics, WRITTEN_SECTIONS, _FOOT])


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
