"""This module finds the pages of the manual, and reads their tables."""

import re

from tests.support.paths import ROOT

DOCS = ROOT / "docs"


def cells(line: str) -> list[str]:
    """What stands in a table's row."""
    return [cell.strip() for cell in re.split(r"(?<!\\)\|", line.strip().strip("|"))]
