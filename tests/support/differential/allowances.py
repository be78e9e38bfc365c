"""These are all the documented differences from one MariaDB that the differential test allows.

The comparison of session state has its own, in `session_state/excuses.py`.
Programs avoid four more by their shape:

* A replay has a new snapshot (consistency.md). So while the transactions that will lose their leader
  are open, the only commit changes a row that its one reader has read already.
* START TRANSACTION READ ONLY takes no metadata lock on the leader (consistency.md). So its programs have no
  DDL.
* FOUND_ROWS() ends with the leader (consistency.md). So it is in one step with its query.
* A MariaDB that was killed warns at the next use of a MyISAM table. So programs with a kill use none, and
  later ones get a new one.
"""

import re
from collections.abc import Sequence
from dataclasses import replace

from tests.support.differential.client import Response
from wolfscale.mysql.constants import Status

ROLLED_BACK, SESSION_ENDED, LOCK_TIMEOUT, INTERRUPTED = 1213, 1927, 1205, 1317

LATE_INSERTS = ("INSERT INTO ticket (n) VALUES (-{n})", "INSERT INTO line (n) VALUES (-{n}), (-1)")
FINAL_ROWS = "SELECT IF(n < 0, 0, id), n FROM {table}"
"""A new leader has other gaps in AUTO_INCREMENT (differences.md). Negative values mark its rows."""

_lives_on_leader = re.compile(r"GET_LOCK|TEMPORARY").search
_needs_leader = re.compile(r"@[vw]|mine|missing|WHERE$|lateral|qualify|;").search
"""This finds user variables, also in views, names that a replica may lack, and unparsed or joined SQL."""
_may_assign_unseen = re.compile(r"^(CALL|EXECUTE)|;").search
_assigns_in_a_program = re.compile(r"sign_in|INTO line|CALL pay").search
_builds_sql = re.compile(r"CALL run").search
_uses_variable = re.compile(r"(?<!@)@\w|sign_in|editor|mine|replaced|INTO line|CALL pay").search


def without_ids(response: Response) -> Response:
    """Return a response of a new leader, reduced to whether it has an insert id."""
    return tuple(replace(result, insert_id=min(result.insert_id, 1)) for result in response)


def errors_after_loss(status: int, history: Sequence[tuple[str, Response]]) -> set[int]:
    """Return the errors by which a session may learn that its leader is lost (errors.md)."""
    errors = {ROLLED_BACK} if may_be_in_transaction(status) else set()
    for sql, (*_, last) in history:
        if _lives_on_leader(sql) or (_may_assign_unseen(sql) and (last.errno or last.warnings)):
            errors.add(SESSION_ENDED)
    return errors


def needs_unknown_state(sql: str, before_loss: Sequence[tuple[str, Response]], *, is_kill: bool) -> bool:
    """Return whether a statement may get 1927 since a stored program has set state (consistency.md)."""
    if any(_builds_sql(earlier) for earlier, _ in before_loss):
        return is_kill or bool(_builds_sql(sql))
    if not is_kill:
        return False
    if _builds_sql(sql) and any(_hides_insert_id(*earlier) for earlier in before_loss):
        return True
    may_read = _uses_variable(sql) or _builds_sql(sql)
    return bool(may_read) and any(_assigns_in_a_program(earlier) for earlier, _ in before_loss)


def _hides_insert_id(sql: str, response: Response) -> bool:
    return "INSERT" in sql and bool(";" in sql or response[-1].errno or response[-1].columns)


def may_lose_snapshot(sql: str, status: int) -> bool:
    """Return whether a read-only transaction may get 1213 since it needs the leader (consistency.md)."""
    return bool(status & Status.IN_TRANS_READONLY) and bool(_needs_leader(sql))


def lacks_diagnostics(sql: str, history: Sequence[tuple[str, Response]]) -> bool:
    """Return whether a statement asks about one that got 1213, which the oracle never ran."""
    is_asking = sql in ("SHOW WARNINGS", "SELECT FOUND_ROWS()")
    return is_asking and any(response[-1].errno == ROLLED_BACK for _, response in history[-2:])


def may_be_chance(expected: Response, got: Response) -> bool:
    """Return whether a difference counts only if it repeats: purge takes metadata locks on any MariaDB."""
    return (expected[-1].errno == LOCK_TIMEOUT) != (got[-1].errno == LOCK_TIMEOUT)


def may_be_in_transaction(status: int) -> bool:
    """Return whether a session with this status may have a transaction, even if its last statement failed."""
    return bool(status & Status.IN_TRANS) or not status & Status.AUTOCOMMIT
