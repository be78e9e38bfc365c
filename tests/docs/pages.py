"""This module finds the pages of the manual, and reads their tables."""

import re

from tests.support.paths import ROOT

DOCS = ROOT / "docs"


def code_blocks(page: str, heading: str) -> list[str]:
    """Return the fenced blocks of code between a heading and the next one."""
    _, section, *_ = re.split(rf"^#+ {re.escape(heading)}\n", (DOCS / page).read_text("utf-8"), flags=re.M)
    return re.findall(r"^```\w*\n(.*?)^```", section.partition("\n##")[0], re.MULTILINE | re.DOTALL)


def cells(line: str) -> list[str]:
    """What stands in a table's row."""
    return [cell.strip() for cell in re.split(r"(?<!\\)\|", line.strip().strip("|"))]
