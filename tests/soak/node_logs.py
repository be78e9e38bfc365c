"""The nodes' logs show what a comparison cannot: a repair or a clone heals whatever replication did wrong."""

import re
from collections.abc import Iterable, Iterator

from tests.soak import damage
from tests.soak.timeline import Event

_NEEDS = (
    "no data",
    "too far behind",
    ".*cannot be repaired: .*the log no longer",
    ".*no voter has good data",
    ".*no leader has its versions",  # a repair needs a leader of the same release
)
_WRONG = {
    "a traceback": r"Traceback \(most recent call last\)| traceback=",
    "a clone without need": rf'must be cloned reason="(?!{"|".join(_NEEDS)})',
    "a change that did not fit": "do not fit|a change is left out|a transaction cannot be applied",
    "a difference that no fault has made": rf"the members' data differs(?!.*\bdemo\.{damage.TABLE}\b)",
    "corruption": "a table is corrupt",
}
_EMPTY = 'data must be cloned reason="no data'
_CLONED = "replication.cloning: cloned "


def complaints(lines: Iterable[Event], empty_starts: int) -> Iterator[str]:
    """Yield what is wrong in the whole log of a node that has begun so often with an empty disk."""
    is_empty = False
    for line in lines:
        for what, pattern in _WRONG.items():
            if re.search(pattern, line.text):
                yield f"{what}: {line}"
        if _CLONED in line.text and is_empty:
            is_empty, empty_starts = False, empty_starts - 1
            if empty_starts < 0:
                yield f"a clone although the disk was not emptied: {line}"
        is_empty |= _EMPTY in line.text
