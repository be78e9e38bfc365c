"""An operator's certificates and tokens are read again when their files change, but never by the loop."""

from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path

from wolfscale.common.tasks.threads import Refresh
from wolfscale.errors import WolfScaleError

WAIT_SECONDS = 0.5
"""A login or a request goes on with the previous content once a check of the files has taken this long."""


class WatchedFiles[Content]:
    """This class holds the last usable content of some files; its constructor reads them, and blocks.

    Args:
        paths: the files.
        load: reads the files, or raises a `WolfScaleError`.

    Attributes:
        content: the last result of `load`; only `refresh` changes it.
    """

    def __init__(self, paths: Sequence[Path], load: Callable[[], Content]) -> None:
        self.paths = paths
        self._load = load
        self._seen = list(map(_identity, paths))
        self.content = load()
        self._loaded: deque[Content] = deque(maxlen=1)
        self._errors: deque[WolfScaleError] = deque(maxlen=1)
        self._check = Refresh(self._load_if_changed)

    async def refresh(self) -> bool:
        """Check the files, and return whether the content is new.

        Raises:
            WolfScaleError: the error of `load`, once for each change; the content stays.
        """
        await self._check.run(WAIT_SECONDS)
        if self._loaded:
            self.content = self._loaded.pop()
            return True
        if self._errors:
            raise self._errors.pop()
        return False

    def _load_if_changed(self) -> None:
        if (seen := list(map(_identity, self.paths))) != self._seen:
            self._seen = seen
            try:
                self._loaded.append(self._load())
            except WolfScaleError as error:
                self._errors.append(error)


def _identity(path: Path) -> tuple[int, int, int] | None:
    """Return a file's inode, mtime and size, to detect a write or a replacement; None if it is missing."""
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_ino, found.st_mtime_ns, found.st_size
