"""`make reference` writes the blocks of the manual that come from the code, and leaves the rest as it is."""

import re
import sys
from collections.abc import Callable, Mapping
from itertools import zip_longest
from typing import Final

from tests.docs.alert_entries import alert_entries
from tests.docs.command_blocks import command_blocks
from tests.docs.pages import DOCS
from wolfscale.cluster.metrics.table import metrics_table
from wolfscale.config import configuration_reference

BLOCKS: Final[dict[str, Callable[[], Mapping[str, str]]]] = {
    "configuration.md": lambda: {"keys": configuration_reference()},
    "metrics.md": lambda: {"metrics": metrics_table()},
    "command-line.md": command_blocks,
    "alerts.md": lambda: {"alerts": alert_entries()},
}
"""Each page's function returns the text of its blocks by their names, in their order on the page."""

BEGIN: Final = "<!-- begin make reference: {} -->\n"
END: Final = "<!-- end make reference -->\n"
# A block holds no other marker. Otherwise one without its end would swallow the text that follows it.
_BLOCK: Final = re.compile(rf"{BEGIN.format('(.+)')}(?:(?!<!--).*\n)*{END}")


class MarkerError(Exception):
    """The markers of a page are not those of the blocks that the code has."""


def filled(page: str, blocks: Mapping[str, str]) -> str:
    """Return the text of a page with each block between its markers."""
    for found, wanted in zip_longest(_BLOCK.findall(page), blocks):
        if wanted is None or found not in (None, *blocks):
            raise MarkerError(f'the code has no further block "{found}": remove it, and any note on it')
        if found != wanted:
            place = f'before the block "{found}"' if found else "after the last block"
            raise MarkerError(f"these two lines must stand {place}:\n{BEGIN.format(wanted)}{END}")
    # Without the blank lines, Markdown would take a marker for a part of the table or list beside it.
    return _BLOCK.sub(lambda block: f"{BEGIN.format(block[1])}\n{blocks[block[1]]}\n{END}", page)


def main() -> None:
    """Bring each page up to date."""
    for name, blocks in BLOCKS.items():
        path = DOCS / name
        try:
            path.write_text(filled(path.read_text(encoding="utf-8"), blocks()), encoding="utf-8")
        except MarkerError as error:
            sys.exit(f"docs/{name}: {error}")


if __name__ == "__main__":
    main()
