"""The nodes' logs show what a comparison cannot: a repair or a clone heals whatever replication did wrong."""

import re
from collections.abc import Iterable, Iterator

from tests.soak import damage, unsafe_ddl
from tests.soak.injections import Harm, Injections, Period
from tests.soak.timeline import FORCED_RECOVERY_ENDS, Event
from wolfscale.common.tasks import side_tasks

_CONFLICT = "rows conflict with a replicated change"
_SKIPPED = "skipped a change that it cannot apply"
_REPLAY_BEGINS = re.compile("this member starts a forced recovery")

_NEEDS = (
    "no data",
    "too far behind",
    ".*cannot be repaired: .*the log no longer",
    ".*no voter has good data",
    # A repair needs a leader of the same release.
    ".*no leader with the same versions",
)
_HARMED = f"(?:{damage.TABLE}|{unsafe_ddl.TABLE})"
_WRONG = {
    "a traceback": r"Traceback \(most recent call last\)| traceback=",
    "a clone without need": rf'must be cloned reason="(?!{"|".join(_NEEDS)})',
    "a change that did not fit": f"{_CONFLICT}|{_SKIPPED}|a transaction cannot be applied",
    "a difference that no fault has made": rf"the members' data differs(?!.*\bdemo\.{_HARMED}\b)",
    "DDL that was taken for unsafe": rf"DDL may have another result(?!.*\bdemo\.{unsafe_ddl.TABLE}\b)",
    "corruption": "a table is corrupt",
}
_LOGGED_WITHIN_SECONDS = 2.0
_ASLEEP_SECONDS = 70.0
"""A replica sleeps for a minute once its disk was full (MARIADB.md, 27.1), and only then misses the log."""
_EMPTY = 'data must be cloned reason="no data'
_CLONED = "replication.cloning: cloned "
_REPAIRED = re.compile(r": repaired .*?\bseconds=(?P<seconds>[\d.]+)")
_NO_ROOM = re.compile(rf'{side_tasks.FAILED} .* error="OSError: \[Errno 28\]')
_REPLAY_ENDS = re.compile(rf"{FORCED_RECOVERY_ENDS.pattern}|: (started|cloned|repaired) ")
_NO_GRANT = re.compile(rf"{_SKIPPED}.*\berrno=114[17] .*no such grant defined")


def repeated_revokes(lines: Iterable[Event]) -> Iterator[Event]:
    """Yield the lines that say that a last resort has run a REVOKE again, which a crash had left in doubt."""
    is_replaying = False
    for line in lines:
        begins = bool(_REPLAY_BEGINS.search(line.text))
        is_replaying = begins or (is_replaying and not _REPLAY_ENDS.search(line.text))
        if is_replaying and _NO_GRANT.search(line.text):
            yield line


def complaints(lines: Iterable[Event], empty_starts: int) -> Iterator[str]:
    """Yield what is wrong in the whole log of a node that has begun so often with an empty disk."""
    lines = list(lines)
    is_empty, excused = False, set(repeated_revokes(lines))
    excused.update(line for line in lines if _NO_ROOM.search(line.text))  # `recoveries` judges these
    for line in lines:
        for what, pattern in _WRONG.items():
            if re.search(pattern, line.text) and line not in excused:
                yield f"{what}: {line}"
        if _CLONED in line.text and is_empty:
            is_empty, empty_starts = False, empty_starts - 1
            if empty_starts < 0:
                yield f"a clone although the disk was not emptied: {line}"
        is_empty |= _EMPTY in line.text


def recoveries(lines: Iterable[Event], node: int, faults: Injections) -> Iterator[tuple[bool, str, Event]]:
    """Yield whether a fault explains it, its name and its line, for each recovery from a failure."""
    shape, cloned_at = faults.shape, 0.0
    for line in lines:
        then = Period(began=line.at - _LOGGED_WITHIN_SECONDS, ended=line.at)
        if "data must be cloned" in line.text:
            asleep = Period(began=line.at - _ASLEEP_SECONDS, ended=line.at)
            unread = asleep if faults.on(node, asleep, Harm.FULL) else then
            is_outrun = "too far behind" in line.text and faults.during(unread, Harm.LOG_FILLED)
            yield bool(is_outrun or faults.on_data_of(node, then)), "a clone", line
        elif _CLONED in line.text:
            cloned_at = line.at  # a clone takes its donor's damage over
        elif repaired := _REPAIRED.search(line.text):
            # The line is written at the end, when the faults of other members may be long over.
            began = line.at - float(repaired["seconds"])
            start = Period(began=began - _LOGGED_WITHIN_SECONDS, ended=began)
            damages = (each for each in faults.during(start) if each.kind == damage.DAMAGED_ROWS)
            has_inherited = any(each.began < cloned_at for each in damages)
            yield bool(faults.on_data_of(node, start)) or has_inherited, "a repair", line
        elif _NO_ROOM.search(line.text):
            yield bool(faults.on(node, then, Harm.FULL)), "a side task that met a full disk", line
        elif _REPLAY_BEGINS.search(line.text):
            voters = (number for number in shape.servers if number != shape.learner)
            yield all(faults.on_data_of(number, then) for number in voters), "a last resort", line
