"""These programs spoil the snapshots of a transaction's first read, and let events meet its further tries.

Where the leader is lost, no commit follows the leader's snapshot until the transaction is replayed, and the
transaction has nothing else that rules a replay out. So it must go on, and no error is excused.
"""

import itertools
from dataclasses import dataclass, replace
from enum import Enum

from tests.support.differential import statements as sql
from tests.support.differential.generator import Generator
from tests.support.differential.program import (
    HOLD,
    KILL,
    KILL_QUERY,
    LOSE,
    Loss,
    Moment,
    Program,
    Session,
    Step,
    Way,
)
from tests.support.waiting import TIMEOUT
from wolfscale.proxy.split.tries import MAX_TRIES

_NEIGHBOUR, _READER, _STRANGER = range(3)
"""The neighbour shares the reader's node, which therefore knows of a commit when it is acknowledged."""
_TABLES = ("a", "b", "rate")
_FIRST_READS = (
    *["SELECT * FROM a AS c$ WHERE id = {k}", "SELECT n / 0 AS c$ FROM a WHERE id = {k}"] * 2,
    "SELECT a.n, b.n AS c$ FROM a JOIN b USING (id) WHERE id = {k}",
    "SELECT (SELECT n FROM b WHERE id = {k} OR id < {k} - 1) AS c$ FROM a ORDER BY id",
)
"""All find a row with the key 1, and none with 9. The last fails with 3 and 9."""
_EARLIER = (
    "INSERT INTO ticket (n) VALUES ({n})",
    "SELECT n / 0 AS {c} FROM {t}",
    "SELECT SQL_CALC_FOUND_ROWS n AS {c} FROM {t} ORDER BY id LIMIT 1",
    "UPDATE parent SET n = n + 1",
)
_NO_AUTOCOMMIT, _CHAINING = "SET autocommit = 0", "SET completion_type = CHAIN"
_BEGINS = (*[("", "BEGIN"), (_NO_AUTOCOMMIT, "")] * 2, ("", "START TRANSACTION READ WRITE"))
"""In these pairs, as in the next, the first is set once, and the second precedes each transaction."""
_CHAINS = (
    ("", "BEGIN | COMMIT AND CHAIN"),
    ("", "BEGIN | SAVEPOINT p | ROLLBACK AND CHAIN"),
    (_CHAINING, "BEGIN | COMMIT"),
    (_CHAINING, "BEGIN"),
)
_OF_ALL, _OF_NEXT = "SET SESSION TRANSACTION ISOLATION LEVEL", "SET TRANSACTION ISOLATION LEVEL"
_REPEATABLE = (
    *[("", "")] * 3,
    ("", "SET TRANSACTION READ ONLY"),
    (f"{_OF_ALL} READ COMMITTED", f"{_OF_NEXT} REPEATABLE READ"),
    (f"{_OF_ALL} SERIALIZABLE", f"{_OF_NEXT} REPEATABLE READ, READ ONLY"),
)
_COMMITTED = ((f"{_OF_ALL} READ COMMITTED", ""), ("", f"{_OF_NEXT} READ COMMITTED"))
_END = "COMMIT AND NO CHAIN"
_DIAGNOSTICS = ("SHOW WARNINGS", "SELECT ROW_COUNT()", "SELECT FOUND_ROWS()", "SELECT @@warning_count")
_DDL = ("ALTER TABLE {r} ADD more INT DEFAULT 7", "ALTER TABLE {r} FORCE", "TRUNCATE rate")
_CHANGE = "UPDATE {r} SET n = n + {n}"
_READ = "SELECT id, n AS later FROM {r} ORDER BY id"
_OF_SESSION = (
    "SELECT LAST_INSERT_ID()",
    "SELECT @@in_transaction, @@autocommit",
    "SET TRANSACTION READ WRITE",
    "SAVEPOINT q | UPDATE {t} SET n = {n} WHERE id = {k} | ROLLBACK TO q",
    "ROLLBACK TO p",
    sql.UPDATE,
)


class Theme(Enum):
    """A program is about one of these."""

    COMMIT = "commit"
    DDL = "DDL"
    KILL_QUERY = KILL_QUERY
    KILL = KILL
    LIMIT = "more spoilt tries than the limit"
    LOSS = "a loss during the read"
    KILL_QUERY_AND_LOSS = "both at one stop"
    REPLAY = "a loss after the read"


@dataclass(frozen=True)
class Plot:
    """A plot is what a seed's remainder fixes, so that a few consecutive seeds have all that matters."""

    theme: Theme
    way: Way
    moment: Moment
    is_repeatable: bool = True


def plots(loss: Loss) -> list[Plot]:
    """Return the plots of the programs that lose their leader in one way."""
    ways, runs = (Way.RELAY, Way.TASK), (Moment.LOCAL, Moment.LEADER)
    if loss is Loss.NONE:
        themes = (Theme.COMMIT, Theme.DDL, Theme.KILL_QUERY, Theme.KILL)
        cases = [
            *itertools.product(themes, ways, (*runs, Moment.WAIT)),
            *itertools.product(themes, [Way.BOTH], [Moment.NEXT]),
            *itertools.product([Theme.LIMIT], Way, [Moment.NEXT]),
            *itertools.product(themes, ways, [Moment.WAIT], [False]),
            *itertools.product(themes, [Way.BOTH], [Moment.NEXT], [False]),
        ]
    else:
        # Those that hold a replica until the loss come last, since others need it.
        cases = [
            *itertools.product([Theme.REPLAY, Theme.KILL_QUERY_AND_LOSS], ways, [Moment.NEXT]),
            *itertools.product([Theme.LOSS], ways, runs),
            (Theme.LOSS, Way.TASK, Moment.WAIT, False),
            (Theme.LOSS, Way.RELAY, Moment.WAIT),
        ]
    return [Plot(*case) for case in cases]


def generate(seed: int, loss: Loss) -> Program:
    """Return the program of a seed."""
    return _Generator(seed, loss).program()


class _Generator(Generator):
    def __init__(self, seed: int, loss: Loss) -> None:
        super().__init__(seed, loss)
        self._plot = plots(loss)[seed % len(plots(loss))]
        # The first follower leads after a switchover, so its read then has another route.
        place = 1 if self._plot.theme is Theme.KILL_QUERY_AND_LOSS else self._chance.choice((1, 2))
        places = (place, place, 3 - place)
        self._sessions = tuple(Session(place=place, modern=self._happens(0.5)) for place in places)
        self._is_prepared = self._happens(0.3)
        self._read = self._chance.choice(_FIRST_READS)
        levels = _REPEATABLE if self._plot.is_repeatable else _COMMITTED
        # A chained transaction with characteristics of its own is neither split nor replayed.
        kinds = (levels[:1], _CHAINS) if self._happens(0.25) else (levels, _BEGINS)
        pairs = [self._chance.choice(kind) for kind in kinds]
        self._settings, self._begin = (" | ".join(parts) for parts in zip(*pairs, strict=True))

    def program(self) -> Program:
        before, after = [], []
        earlier = self._steps(_READER, [_EARLIER], 0, 2)
        # Some of these change the session's settings, which only the task can restore on the replica.
        if self._plot.way is Way.TASK:
            opening = [*self._rehearsal(), *earlier, self._step(_READER, _END, needed=True)]
        else:
            opening = [*earlier, *self._rehearsal()]
        opening += [*self._beginning(), *self._events(), self._first_read()]
        if self._loss is Loss.NONE:
            before, opening = opening + self._rest(), []
        else:
            if self._plot.theme is Theme.REPLAY:
                opening += [self._of(_READER, _READ) for _ in range(self._chance.randint(0, 2))]
                # Error 1792 rules a replay out.
                opening += self._steps(_READER, [_OF_SESSION[3:]], 0, 2) * ("READ ONLY" not in self._begin)
            # Until it is replayed a transaction has neither its snapshot nor its locks.
            after = [self._step(session, sql.PROBE, needed=True) for session in range(len(self._sessions))]
            after += self._rest()
        return Program(
            name=f"{self._loss.value}:{self._seed}",
            loss=self._loss,
            sessions=self._sessions,
            before=tuple(before),
            opening=tuple(opening),
            after=tuple(after),
            is_replayable=True,
        )

    def _rehearsal(self) -> list[Step]:
        """Return transactions after which the relay needs no task for the read, and knows its tables."""
        read = Step(session=_READER, statements=(self._read.format(k=1),), binary=self._is_prepared)
        reads = [read, *(self._of(_READER, _READ, table) for table in "ab")]
        # A transaction that begins by preparing its read may stay on the leader.
        scripts = [[replace(read)]] * self._is_prepared + [reads]
        steps = [step for script in scripts for step in (self._text(self._begin), *script, self._text(_END))]
        return [self._text(self._settings), *steps]

    def _beginning(self) -> list[Step]:
        steps = [self._text(self._begin)]
        # A transaction with a savepoint may take no steps, so the plots that are counted have none.
        if self._plot.way is Way.BOTH and self._happens(0.2):
            steps.append(self._text("SAVEPOINT p"))
        if not self._plot.is_repeatable:
            # DDL waits only briefly for the deferred locks of a read that a stop keeps in its step.
            can_lock = self._plot.theme is not Theme.DDL or self._plot.way is Way.TASK
            if self._loss is Loss.NONE and self._happens(0.4) and can_lock:
                steps.append(self._of(_READER, _READ, "rate"))
            steps.append(self._of(_NEIGHBOUR, f"{HOLD} | {_CHANGE}", "a"))
        elif self._happens(0.2):
            steps.append(self._of(_NEIGHBOUR, f"{HOLD} | {_CHANGE}"))
        return steps

    def _events(self) -> list[Step]:
        chance, plot = self._chance, self._plot
        events = []
        if plot.is_repeatable:
            count = MAX_TRIES + 2 if plot.theme is Theme.LIMIT else chance.choice((1, 1, 2))
            events += [self._spoiler(holds=self._happens(0.2)) for _ in range(count)]
            if plot.moment is Moment.WAIT:
                events.append(self._spoiler(holds=True))
            elif plot.moment is not Moment.LOCAL:
                events.append(Step(session=_NEIGHBOUR, statements=(), moment=Moment.LOCAL))
        if plot.theme is Theme.REPLAY:
            return events
        if plot.moment is Moment.NEXT and self._loss is Loss.NONE:
            events += [Step(session=_NEIGHBOUR, statements=(), moment=Moment.NEXT)] * chance.randint(0, 2)
        session, text = {
            Theme.COMMIT: (_NEIGHBOUR, _CHANGE),
            Theme.LIMIT: (_NEIGHBOUR, _CHANGE),
            Theme.DDL: (_STRANGER, chance.choice(_DDL)),
            Theme.KILL_QUERY: (chance.choice((_NEIGHBOUR, _STRANGER)), KILL_QUERY),
            Theme.KILL: (chance.choice((_NEIGHBOUR, _STRANGER)), KILL),
            Theme.LOSS: (_NEIGHBOUR, LOSE),
            Theme.KILL_QUERY_AND_LOSS: (_STRANGER, f"{KILL_QUERY} | {LOSE}"),
        }[plot.theme]
        # Once the leader has its snapshot, the read's own tables are locked.
        table = "rate" if plot.theme is Theme.DDL and self._happens(0.7) else None
        events.append(replace(self._of(session, text, table), moment=plot.moment))
        if plot.theme in (Theme.COMMIT, Theme.DDL):
            events += [replace(self._of(_NEIGHBOUR, _CHANGE), moment=Moment.NEXT)] * chance.randint(0, 2)
        return events

    def _spoiler(self, *, holds: bool) -> Step:
        """Return a commit between the two snapshots, to a table that the read's profile has."""
        changes = [_CHANGE.replace("{r}", table) for table in self._chance.choice(("a", "b", "ab"))]
        changes += [_CHANGE.replace("{r}", "rate")] * self._happens(0.3)
        return replace(self._of(_NEIGHBOUR, " | ".join([HOLD] * holds + changes)), moment=Moment.LOCAL)

    def _first_read(self) -> Step:
        statements = [self._read.format(k=self._chance.choice((1, 2, 2, 3, 3, 9)))]
        # The proxy's own errors are not among the server's diagnostics.
        if self._plot.theme not in (Theme.KILL_QUERY, Theme.KILL_QUERY_AND_LOSS) and self._happens(0.5):
            statements.append(self._chance.choice(_DIAGNOSTICS))
        way = self._plot.way
        return Step(session=_READER, statements=tuple(statements), binary=self._is_prepared, way=way)

    def _rest(self) -> list[Step]:
        """Return steps that show the transaction's snapshot, locks and characteristics, and end it."""
        chance = self._chance
        if self._plot.theme is Theme.KILL:
            # Any server lets a killed session's locks go a little after the KILL has returned.
            locks = f"LOCK TABLES a WRITE, b WRITE WAIT {TIMEOUT / 2:.0f} | UNLOCK TABLES"
            # The ROLLBACK runs only if the KILL's moment has not come.
            return [self._step(_READER, "ROLLBACK", needed=True), self._text(locks, _STRANGER)]
        steps = [self._of(_STRANGER, sql.LOCK_TABLE, "a")] * self._happens(0.3)
        for table in chance.sample(_TABLES, len(_TABLES)):
            steps += [self._of(_NEIGHBOUR, _CHANGE, table)] * self._happens(0.4)
            steps.append(self._of(_READER, _READ, table))
            steps += self._steps(_READER, [_OF_SESSION], 0, 1) * self._happens(0.3)
        steps += [self._of(_STRANGER, sql.LOCK_TABLE), *self._steps(_READER, [_OF_SESSION], 1, 2)]
        steps += [self._step(_READER, sql.UPDATE), *(self._of(_READER, _READ, table) for table in "ab")]
        steps.append(self._text(chance.choice(("COMMIT", "COMMIT", "ROLLBACK"))))
        return [*steps, self._of(_STRANGER, sql.LOCK_TABLE), self._of(_READER, _READ)]

    def _of(self, session: int, template: str, table: str | None = None) -> Step:
        step = self._step(session, template.replace("{r}", table or self._chance.choice(_TABLES)))
        return step if session == _READER else replace(step, binary=False)

    def _text(self, text: str, session: int = _READER) -> Step:
        return Step(session=session, statements=tuple(filter(None, text.split(" | "))))
