"""An operator's certificates and tokens are read again when their files change, but never by the loop."""

import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path

from wolfscale.common.tasks.threads import Refresh
from wolfscale.errors import WolfScaleError

WAIT_SECONDS = 0.5
"""A login or a request goes on with the previous content once a check of the files has taken this long."""
RETRY_SECONDS = 5.0
"""Unusable files are tried again this often, since a new certificate may only become valid a little later."""


class WatchedFiles[Content]:
    """This class holds the last usable content of some files; its constructor reads them, and blocks.

    Args:
        paths: the files.
        load: reads the files, or raises a `WolfScaleError`; its argument says whether they were read before.

    Attributes:
        content: the last result of `load`; only `refresh` changes it.
        refusal: the error for the files' present content; empty if that is loaded.
    """

    def __init__(self, paths: Sequence[Path], load: Callable[[bool], Content]) -> None:
        self.paths = paths
        self._load = load
        self._seen = list(map(_identity, paths))
        self.content = load(False)
        self.refusal = ""
        self._retry_at = math.inf
        self._outcomes: deque[Content | WolfScaleError] = deque(maxlen=1)
        self._check = Refresh(self._load_if_changed)

    async def refresh(self) -> bool:
        """Check the files, and return whether the content is new.

        Raises:
            WolfScaleError: the error of `load`, unless it is the previous one again; the content stays.
        """
        await self._check.run(WAIT_SECONDS)
        if not self._outcomes:
            return False
        outcome = self._outcomes.pop()
        if not isinstance(outcome, WolfScaleError):
            self.content, self.refusal = outcome, ""
            return True
        if str(outcome) == self.refusal:
            return False
        self.refusal = str(outcome)
        raise outcome

    def _load_if_changed(self) -> None:
        if (seen := list(map(_identity, self.paths))) != self._seen or time.monotonic() >= self._retry_at:
            self._seen, self._retry_at = seen, math.inf
            try:
                self._outcomes.append(self._load(True))
            except WolfScaleError as error:
                self._outcomes.append(error)
                self._retry_at = time.monotonic() + RETRY_SECONDS


def _identity(path: Path) -> tuple[int, int, int] | None:
    """Return a file's inode, mtime and size, to detect a write or a replacement; None if it is missing."""
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_ino, found.st_mtime_ns, found.st_size
