"""The audit trail is a logger of its own: who did what from where, and what was refused.

Its lines are written at every log level. None of them holds a value of a row, a password or a token.
"""

import atexit
import threading
from collections import Counter
from typing import Final

from wolfscale.common import logs

log = logs.logger(logs.AUDIT)

FLOOD_SECONDS: Final = 60.0
LINES_FOR_ONE: Final = 60
"""In `FLOOD_SECONDS`, this many refusals of one kind, account and address get a line; the rest is counted."""
LINES_FOR_ALL: Final = 1_000
"""In `FLOOD_SECONDS`, this many refusals get a line, and this many counts are kept apart."""
FLOOD: Final = "further refusals were counted in place of a line for each"
_VARIOUS: Final = "various"
_SHOWN_OF_NAME: Final = 200
_SHOWN: Final = 1_024
"""The digest text of a statement fits into this many characters."""


def action(event: str, /, *, who: str, origin: str, **what: object) -> None:
    """Record an action, such as a switchover, with the user or token that asked for it and its address."""
    log.info(event, who=who, origin=origin, **what)


class Refusals:
    """This class records refusals. Strangers decide how many there are, so a flood is counted.

    Each source has a share of its own, so that one that floods does not hide the attempts of another.
    """

    def __init__(self, seconds: float = FLOOD_SECONDS) -> None:
        self._seconds = seconds
        self._lock = threading.Lock()
        self._logged: Counter[tuple[str, str, str]] = Counter()
        self._counted: Counter[tuple[str, str, str]] = Counter()
        self._lines = 0

    def record(self, event: str, /, *, who: str, origin: str, **what: object) -> None:
        """Log or count a refusal; `origin` is an address without its port, and long texts are cut."""
        source = (event, who[:_SHOWN_OF_NAME], origin)
        with self._lock:
            if self._lines >= LINES_FOR_ALL or self._logged[source] >= LINES_FOR_ONE:
                is_apart = source in self._counted or len(self._counted) < LINES_FOR_ALL
                self._counted[source if is_apart else (event, _VARIOUS, _VARIOUS)] += 1
                return
            if not self._lines:
                # A thread, since the count must appear even if the flood is the last thing that happens.
                timer = threading.Timer(self._seconds, self.flush)
                timer.daemon = True
                timer.start()
            self._lines += 1
            self._logged[source] += 1
        shown = {name: value[:_SHOWN] if isinstance(value, str) else value for name, value in what.items()}
        log.info(event, who=source[1], origin=origin, **shown)

    def flush(self) -> None:
        """Log the counts, and give each source its share again."""
        with self._lock:
            counted, self._counted, self._logged, self._lines = self._counted, Counter(), Counter(), 0
        for (event, who, origin), count in counted.items():
            log.info(FLOOD, who=who, origin=origin, kind=event, count=count)


_refusals = Refusals()


@atexit.register
def flush() -> None:
    """Log the counts of refusals now, and block until all lines are written; an ordinary exit does this."""
    _refusals.flush()
    logs.flush()


def refusal(event: str, /, *, who: str, origin: str, **what: object) -> None:
    """Record a refused login, statement or request, with its account and the client's address."""
    _refusals.record(event, who=who, origin=origin, **what)
