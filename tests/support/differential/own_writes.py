"""These programs read a session's own writes back on a follower that has yet to apply them.

Each write changes a new row of `top`, and with it the row of that id in all that `SOURCES` names.
"""

import itertools
import random

from tests.support.differential.program import HOLD, RELEASE, Loss, Program, Session, Step
from tests.support.differential.statements import PROBE

_CASCADE, _SET_NULL = "ON UPDATE CASCADE ON DELETE CASCADE", "ON UPDATE SET NULL ON DELETE SET NULL"
_KEYS = {
    "quiet": "",
    "inbox": "",
    "audit": "",
    "top": "",
    "middle": f", FOREIGN KEY (n) REFERENCES top (n) {_CASCADE}",
    "low": f", FOREIGN KEY (n) REFERENCES middle (n) {_CASCADE}",
    "nulled": f", FOREIGN KEY (n) REFERENCES middle (n) {_SET_NULL}",
    "far$.leaf": f", FOREIGN KEY (n) REFERENCES own$.low (n) {_CASCADE}",
    "adopted": "",
    "unnamed": ", FOREIGN KEY (n) REFERENCES nulled (n) ON UPDATE CASCADE",
}
_SCHEMA = (
    "SET lock_wait_timeout = DEFAULT",
    "CREATE DATABASE own$",
    "CREATE DATABASE far$",
    "USE own$",
    *(f"CREATE TABLE {table} (id INT PRIMARY KEY, n INT UNIQUE{key})" for table, key in _KEYS.items()),
    *(f"INSERT INTO {table} SELECT seq, seq FROM seq_1_to_300" for table in _KEYS),
    "CREATE TRIGGER passed AFTER DELETE ON inbox FOR EACH ROW UPDATE top SET n = -n WHERE id = OLD.id",
    "CREATE TRIGGER updated AFTER UPDATE ON top FOR EACH ROW UPDATE audit SET n = -n WHERE id = OLD.id",
    "CREATE TRIGGER deleted AFTER DELETE ON top FOR EACH ROW DELETE FROM audit WHERE id = OLD.id",
    "CREATE FUNCTION negate(k INT) RETURNS INT BEGIN UPDATE top SET n = -n WHERE id = k; RETURN 1; END",
    "CREATE FUNCTION look_up(k INT) RETURNS INT READS SQL DATA RETURN (SELECT n FROM low WHERE id = k)",
    "CREATE VIEW shown AS SELECT id, n FROM top",
    "CREATE VIEW far$.leaves AS SELECT id, n FROM far$.leaf",
    "CREATE VIEW stacked AS SELECT id, leaves.n FROM quiet JOIN far$.leaves USING (id)",
    "CREATE VIEW computed AS SELECT id, look_up(id) AS n FROM quiet",
)
_ADOPT = f"ALTER TABLE adopted ADD FOREIGN KEY (n) REFERENCES low (n) {_CASCADE}"
"""This key is added when the followers already know the table without it."""
_DELETE = "DELETE FROM top WHERE id = {k}"
_WRITES = (
    "UPDATE top SET n = -n WHERE id = {k}",
    _DELETE,
    "REPLACE INTO top VALUES ({k}, -{k})",
    "INSERT INTO top VALUES ({k}, 0) ON DUPLICATE KEY UPDATE n = -n",
    "UPDATE shown SET n = -n WHERE id = {k}",
    "DELETE FROM inbox WHERE id = {k}",
    "SELECT negate({k})",
)
SOURCES = ("top", "audit", "middle", "low", "nulled", "far$.leaf", "adopted", "unnamed", "shown", "stacked")
"""A follower reads these tables and views itself."""
_FUNCTION_READS = ("SELECT look_up(id) FROM quiet WHERE id = {k}", "SELECT n FROM computed WHERE id = {k}")
_READ = "SELECT n FROM {} WHERE id = {{k}}"
_QUIET = _READ.format("quiet")
_FORMS = (
    "{write} | {quiet} | {read}",
    "BEGIN | {write} | COMMIT | {quiet} | {read}",
    "{write} | BEGIN | {quiet} | {read} | COMMIT",
    "{write} | SET TRANSACTION ISOLATION LEVEL READ COMMITTED | BEGIN | {quiet} | {read} | COMMIT",
)
_READ_ONLY = "{write} | {quiet} | START TRANSACTION READ ONLY | {quiet} | {read} | COMMIT"
"""A stored function would end such a transaction (consistency.md)."""


def generate(seed: int, loss: Loss) -> Program:
    """Return a program that tries each read in each form and protocol, after the loss if there is one.

    Two of its sessions commit just before the loss, and two others have a transaction open.
    """
    chance, keys = random.Random(seed), itertools.count(1)
    sessions = tuple(Session(place=place, modern=chance.random() < 0.5) for place in (1, 2, 1, 2))

    def step(session: int, text: str, key: int = 0, **more: bool) -> Step:
        return Step(session=session, statements=tuple(text.format(k=key).split(" | ")), **more)

    before = [Step(session=0, statements=_SCHEMA, needed=True)]
    before += [step(session, "USE own$", needed=True) for session in (1, 2, 3)]
    for session in range(len(sessions)):
        text = f"{_QUIET} | {HOLD} | {_READ.format('adopted')} | {RELEASE}"
        before.append(step(session, text))
    before.append(step(0, _ADOPT, needed=True))

    reads = [_READ.format(source) for source in SOURCES]
    cases = [
        *itertools.product(reads, (*_FORMS, _READ_ONLY), (False, True)),
        *itertools.product(_FUNCTION_READS, _FORMS, (False, True)),
    ]
    trials = []
    for read, form, binary in chance.sample(cases, len(cases)):
        # The binlog names most children, but not one whose ON UPDATE rule a DELETE reaches by SET NULL.
        write = _DELETE if "unnamed" in read else chance.choice(_WRITES)
        text = form.format(write=write, quiet=_QUIET, read=read)
        # The first read waits for what the session has seen on the leader, which no table could tell.
        text = f"{_QUIET} | {HOLD} | {text} | {RELEASE}"
        # The first follower leads after a switchover, and either may after a kill.
        places = (0, 1) if loss is Loss.KILL else (1,)
        trials += [step(each + chance.choice((0, 2)), text, next(keys), binary=binary) for each in places]
    name = f"{loss.value}:{seed}"
    if loss is Loss.NONE:
        return Program(name=name, loss=loss, sessions=sessions, before=(*before, *trials))

    opening, after = [step(session, f"{_QUIET} | {HOLD}") for session in (0, 1)], []
    for session in range(len(sessions)):
        key, read = next(keys), chance.choice(reads)
        if session < 2:
            opening.append(step(session, chance.choice(_WRITES), key))
            after.append(step(session, f"{read} | {RELEASE}", key))
        else:
            # The cascades of two open transactions could lock the same gap.
            write = "UPDATE audit SET n = -n WHERE id = {k}"
            opening.append(step(session, f"BEGIN | {write}", key, needed=True))
            text = f"{PROBE} | {HOLD} | COMMIT | {_READ.format('audit')} | {RELEASE}"
            after.append(step(session, text, key, needed=True))
    return Program(
        name=name,
        loss=loss,
        sessions=sessions,
        before=tuple(before),
        opening=tuple(opening),
        after=(*after, *trials),
    )
