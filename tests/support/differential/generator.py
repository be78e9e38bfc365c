"""The generator makes a program from a seed. `allowances` says which shapes it avoids, and why."""

import random
import re
from collections.abc import Sequence

from tests.support.differential import statements as sql
from tests.support.differential.allowances import LATE_INSERTS
from tests.support.differential.program import Loss, Program, Session, Step
from tests.support.differential.schema import ODD_TABLES

_OUTSIDER = 0
"""This session stays in autocommit. Its statements show the others' commits, locks and snapshots."""
_needs_own_query = re.compile(
    r"COM_|XA |LOCK TABLES|START TRANSACTION READ ONLY|; BEGIN;|; SET autocommit = 0"
).search
"""This finds what is no SQL, what must run after an error too, and what `comparison` looks for."""


def generate(seed: int, loss: Loss) -> Program:
    """Return the program of a seed."""
    return Generator(seed, loss).program()


class Generator:
    """Each program uses only some kinds of statements, so that these meet each other often."""

    def __init__(self, seed: int, loss: Loss) -> None:
        self._seed, self._loss = seed, loss
        self._chance = chance = random.Random(seed)
        self._joins = random.Random(f"joins {seed}")
        self._join_share = self._joins.choice((0, 0, 0.4, 0.8))
        self._is_calm = loss is Loss.NONE and seed % 4 == 0
        places = (1, 2) if loss is Loss.KILL or self._is_calm else (0, 1, 1, 2, 2)
        self._sessions = tuple(
            Session(place=chance.choice(places), modern=self._happens(0.5))
            for _ in range(chance.randint(3, 4))
        )
        self._actors = range(1, len(self._sessions))
        self._binary_share = chance.choice((0, 0, 0.3, 0.9))
        self._isolation_share = chance.choice((0, 0.2, 0.8))
        self._has_ddl = self._happens(0.6)
        self._odd = chance.choice(ODD_TABLES)
        self._other = chance.choice(
            ("viewed", "child", "viewed" if loss is Loss.KILL else "myisam", "ticket")
        )
        self._reads = [sql.READS] * 3 + self._some(sql.EMPTY_READS, sql.FAILING_READS, sql.VIEW_READS)
        self._kinds = [sql.READS, sql.WRITES]
        self._kinds += self._some(sql.OTHER_READS, sql.WITHOUT_ROWS, sql.SAVEPOINTS, sql.FAILING_READS)
        effects = self._some(sql.GENERATED_IDS, sql.VARIABLES, sql.SIDE_EFFECTS)
        self._kinds += effects * (1 if loss is Loss.NONE else 3)
        self._kinds += [[sql.NON_TRANSACTIONAL]] * (self._other == "myisam" and self._happens(0.5))
        self._kinds += [sql.SERVER_STATE] * self._happens(0.2)

    def program(self) -> Program:
        before = self._free_steps(3 if self._loss is Loss.NONE else 1)
        opening, after = ([], []) if self._loss is Loss.NONE else self._around_loss()
        sessions = self._sessions
        if not self._is_calm:
            sessions += (sessions[_OUTSIDER],)
            before, after = self._watched(before), self._watched(after)
        return Program(
            name=f"{self._loss.value}:{self._seed}",
            loss=self._loss,
            sessions=sessions,
            before=tuple(before),
            opening=tuple(opening),
            after=tuple(after),
            is_calm=self._is_calm,
        )

    def _watched(self, steps: Sequence[Step]) -> list[Step]:
        """Add a session that only reads, and so keeps its plan across others' commits, locks and DDL."""
        watched = []
        for step in steps:
            watched.append(step)
            if self._happens(0.2):
                watched += self._steps(len(self._sessions), [sql.REPEATED_READS], 1, 2)
        return watched

    def _free_steps(self, transactions: int) -> list[Step]:
        """Return some transactions of each session in any order, after which none is open."""
        scripts = []
        for session in self._actors:
            script = []
            for _ in range(transactions):
                script += self._steps(session, [*self._kinds, sql.VIEW_READS], 0, 1)
                opening, ending = self._transaction(session, may_commit=True)
                script += opening + ending
            scripts.append([*script, self._step(session, "COMMIT | SELECT @v, @w", needed=True)])
        kinds = [[sql.UPDATE], sql.WRITES] + [sql.DDL, sql.VIEW_DDL] * self._has_ddl
        scripts.append(self._steps(_OUTSIDER, kinds, transactions, 3 * transactions))
        return [each for step in self._interleave(scripts) for each in (step, *self._reaction(step))]

    def _reaction(self, step: Step) -> list[Step]:
        """Return a step, or none, by which the outsider tries a table that another step has just used."""
        first = step.statements[0]
        if step.statements[-1].startswith(("LOCK", "UPDATE", "COMMIT")) and self._happens(0.4):
            return self._steps(_OUTSIDER, [sql.READS, sql.VIEW_READS], 1, 1)
        tables = [word for word in re.findall(r"[\w`]+", first) if word in ("a", "b", self._odd)]
        if not (first.startswith("SELECT") and tables and self._happens(0.4)):
            return []
        locking = (sql.LOCK_TABLE, *[sql.REBUILD] * (3 * self._is_calm))
        template = self._chance.choice(sql.REACTIONS + locking * self._has_ddl)
        return [self._step(_OUTSIDER, template.replace("{r}", tables[-1]))]

    def _transaction(self, session: int, *, may_commit: bool) -> tuple[list[Step], list[Step]]:
        """Return the steps that open and use a transaction, and those that look back and end it."""
        steps, kinds, begins, ends = [], self._kinds, sql.BEGINS, sql.ENDS
        if self._is_calm:
            steps += self._steps(session, [sql.SPLIT_CHARACTERISTICS], 0, 1)
            begins = sql.PLAIN_BEGINS[:2]
        elif self._happens(self._isolation_share):
            steps += self._steps(session, [sql.ISOLATION], 1, 1)
            steps += self._steps(session, [sql.WITHOUT_ROWS, sql.WITHOUT_ROWS, *self._reads[2:]], 0, 1)
        if not may_commit and self._happens(0.6):
            # Most other transactions have something that rules a replay out.
            begins, kinds = sql.PLAIN_BEGINS, [sql.WRITES, self._chance.choice(kinds)]
        elif self._is_calm:
            kinds = [*kinds, sql.READS, sql.LIMITED_READS]
        elif self._happens(0.08):
            begins, ends = [sql.XA_BEGIN], sql.XA_ENDS
        elif not self._has_ddl and self._happens(0.3):
            begins, ends = sql.READ_ONLY_BEGINS, ["COMMIT", "ROLLBACK"]
            kinds = [*self._reads, sql.SAVEPOINTS, [sql.UPDATE], sql.WITHOUT_ROWS, sql.VARIABLES]
        elif may_commit and self._has_ddl and self._happens(0.2):
            begins, ends, kinds = sql.TABLE_LOCKS, sql.UNLOCKS, [sql.READS, sql.WRITES]
        elif may_commit and self._has_ddl and self._happens(0.2):
            kinds = [*kinds, sql.DDL]
        begin = self._chance.choice(begins)
        first = len(steps)
        steps.append(self._step(session, begin, needed=not may_commit))
        if self._happens(0.15):
            steps += self._steps(session, [sql.WITHOUT_ROWS], 1, 1)
        steps += self._steps(session, self._reads, 2 * self._is_calm, 5 if may_commit else 2)
        if self._happens(0.6 if may_commit else 0.85):
            steps += self._steps(session, kinds, 1, 4)
        ending = [self._step(session, "ROLLBACK TO p")] if "SAVEPOINT" in begin else []
        ending += self._steps(session, [sql.READS], 0, 2)
        ending.append(self._step(session, self._chance.choice(ends), needed=ends is not sql.ENDS))
        if self._happens(0.4):
            ending.append(self._step(session, sql.BACK_TO_DEFAULTS))
        return steps[:first] + self._joined(steps[first:]), self._joined(ending)

    def _joined(self, steps: Sequence[Step]) -> list[Step]:
        """Join some neighbouring steps of a session into multi-statement queries."""
        joined = [steps[0]]
        for step in steps[1:]:
            last = joined[-1]
            query = "; ".join((*last.statements, *step.statements))
            if self._joins.random() < self._join_share and not (step.needed or _needs_own_query(query)):
                joined[-1] = Step(session=step.session, statements=(query,), binary=False, needed=last.needed)
            else:
                joined.append(step)
        return joined

    def _around_loss(self) -> tuple[list[Step], list[Step]]:
        """Return the steps that leave transactions open for the loss, and all steps after it."""
        before, openings, endings = [], [], []
        # One such write prevents the replay of its transaction.
        if self._happens(0.8):
            self._kinds = [kind for kind in self._kinds if sql.NON_TRANSACTIONAL not in kind]
        for session in self._actors:
            if sql.SIDE_EFFECTS in self._kinds:
                before.append(self._step(session, f"{sql.SIGN_IN} | COMMIT"))
            opening, ending = self._transaction(session, may_commit=False)
            # Some sessions have only set their isolation level, or only begun.
            begun = next(index for index, step in enumerate(opening) if step.needed)
            cut = begun + self._chance.randint(0, 1) if self._happens(0.15) else len(opening)
            openings.append(opening[:cut])
            endings.append(opening[cut : begun + 1] + ending)
        before += self._interleave(openings)
        if self._happens(0.15):
            read = "SELECT n FROM rate WHERE id = 1"
            before += [self._step(1, read, needed=True), self._step(_OUTSIDER, "UPDATE rate SET n = 0")]
            endings[0].insert(0, self._step(1, read))

        # Until it is replayed a transaction has no locks, so only the last session may begin with any step.
        *others, last = _OUTSIDER, *self._actors
        after = [self._step(session, sql.PROBE, needed=True) for session in others]
        after.append(self._step(last, sql.UPDATE) if self._happens(0.3) else endings[-1].pop(0))
        after.append(self._step(last, sql.PROBE, needed=True))
        after.append(self._step(_OUTSIDER, "SELECT IS_FREE_LOCK('job$')"))
        self._kinds = [LATE_INSERTS if kind is sql.GENERATED_IDS else kind for kind in self._kinds]
        after += self._interleave([*endings, self._steps(_OUTSIDER, [[sql.UPDATE], LATE_INSERTS], 1, 4)])
        after += [self._step(session, "SELECT @v, @w") for session in self._actors]
        return before, after + self._free_steps(1)

    def _interleave(self, scripts: Sequence[Sequence[Step]]) -> list[Step]:
        turns = [steps for script in scripts for steps in [iter(script)] * len(script)]
        self._chance.shuffle(turns)
        return [next(steps) for steps in turns]

    def _steps(self, session: int, kinds: Sequence[Sequence[str]], least: int, most: int) -> list[Step]:
        choice = self._chance.choice
        return [self._step(session, choice(choice(kinds))) for _ in range(self._chance.randint(least, most))]

    def _step(self, session: int, template: str, *, needed: bool = False) -> Step:
        chance = self._chance
        level = chance.choice(sql.LEVELS)
        text = template.format(
            t=chance.choice("aab"),
            u=chance.choice("ab"),
            r=chance.choice((self._odd, self._odd, self._other)),
            odd=self._odd,
            k=chance.randint(1, 3),
            new=chance.randint(4, 7),
            n=chance.randint(1, 99),
            # The relay takes only known digests, and a known first read may have its local reads paused.
            c=chance.choice(("known", "c$", *[f"c{chance.randrange(100)}_$"] * 2)),
            s=chance.choice("ppq"),
            level=level,
            dashed=level.replace(" ", "-"),
            xid=sql.xid_of(session),
        )
        can_prepare = ";" not in text and not text.startswith("EXECUTE")
        binary = self._happens(self._binary_share) and can_prepare
        return Step(session=session, statements=tuple(text.split(" | ")), binary=binary, needed=needed)

    def _some(self, *kinds: Sequence[str]) -> list[Sequence[str]]:
        return [kind for kind in kinds if self._happens(0.5)]

    def _happens(self, probability: float) -> bool:
        return self._chance.random() < probability
