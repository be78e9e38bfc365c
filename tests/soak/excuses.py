"""A client's error is excused only by a fault that the manual says can cause it, there and then (pure)."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from tests.network import network_history
from tests.soak.injections import Harm, Injections, Period

NOT_RUN = network_history.NOT_RUN | {1020, 1043, 1205, 2003}
"""docs/errors.md, or MariaDB's manual, says of these errors that the transaction did not commit."""
IN_DOUBT = network_history.IN_DOUBT | {1317, 1927}
"""After these the client does not know."""
DISK_FULL = {3, 1005, 1021, 1026, 1030, 1114}
"""MariaDB has these errors for a full disk, beside others that name the cause in their message."""
UNCONFIRMED = 1105
"""In 0.7.0 a read gets this error, among other causes, if no majority has confirmed it."""
OF_FAULTS = frozenset({*NOT_RUN, *IN_DOUBT, *DISK_FULL, UNCONFIRMED})
"""A workload's own checker leaves these errors to the judge."""
DISCONNECTED = {2003, 2006, 2013}
LOST = {1180, 1213, 1927}
"""A session gets these errors for what it had on a connection to the leader that is lost."""
TIMEOUTS = {1043, 1053, 1105, 1205, 1290}
STALLED_SECONDS = 1.0
CUT_OFF_SECONDS = 2.0
"""A node that has not heard the leader for so long gives its transactions up; see docs/errors.md."""
WRITE_WAIT_SECONDS = 15.0
LOGIN_WAIT_SECONDS = {1053: 9.0, 1290: 10.0}
"""A login waits so long for a server, and for a leader's confirmation of its node's accounts."""
LOOK_UP_SECONDS = 10.0
"""A proxy waits so long for its node to find a commit in the log."""
UNMARKED_COMMIT = "COMMIT /* of a stored program's changes alone */"
"""Before MariaDB 11.5 the log cannot show the outcome of such a commit; see docs/connecting.md."""
LOST_TWICE = "was in flight on two servers that were lost"
NOT_TOLD_APART = "the log does not tell the writer from another"
"""A run may use this excuse for only a small share of the writes that meet a change of leader."""


@dataclass(slots=True, kw_only=True)
class Attempt(Period):
    """An attempt is a login or a command. It begins with the last command before its transaction."""

    node: int
    sql: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Risks:
    """The risks of a workload are the errors that the manual gives for its statements.

    Attributes:
        conflicts: Its clients would get deadlocks and the like from a plain MariaDB too.
        failover: A change of leader may give these errors, since not all is replayed or looked up.
        lost_reader: The loss of the server that runs its read-only transactions may give these.
        unnamed_writer: The log does not name its connection, but its text and tables are its own.
    """

    conflicts: bool = False
    failover: Collection[int] = ()
    lost_reader: Collection[int] = ()
    unnamed_writer: bool = False


def is_of_faults(error: Sequence) -> bool:
    """Return whether any fault at all can cause an error, which is given as its number and message."""
    return error[0] in OF_FAULTS - {UNCONFIRMED} or _is_for_space(error) or _is_unconfirmed(error)


def is_conflict(error: Sequence) -> bool:
    """Return whether an error is MariaDB's own for sessions that get in each other's way."""
    return error[0] in {1020, 1205} or "Deadlock found" in str(error)


def excuse_for(error: Sequence, attempt: Attempt, risks: Risks, faults: Injections) -> str | None:
    """Return the name of the first excuse that holds for an error."""
    if excuse := _by_faults(error, attempt, risks, faults):
        return excuse
    if error[0] in {1180, 1213} and faults.on_leader_of_last_resort(attempt):
        return "the log does not vouch for the term of a last resort"
    if _is_timeout(error, attempt) and faults.stalled_seconds(attempt, attempt.node) >= STALLED_SECONDS:
        return "a stall of the machine"
    # A node that is late may be taken for cut off. That must not hide what a change of leader has cost.
    lately = Period(began=attempt.began - CUT_OFF_SECONDS, ended=attempt.ended)
    is_cut_off = faults.stalled_seconds(lately, attempt.node) >= CUT_OFF_SECONDS
    return "a long stall" if error[0] in LOST and is_cut_off and not faults.on_leader(attempt) else None


def _by_faults(error: Sequence, attempt: Attempt, risks: Risks, faults: Injections) -> str | None:
    number, node = error[0], attempt.node
    on_leader, upheaval = faults.on_leader(attempt), faults.upheaval(attempt)
    # The run judges the pause itself, so a wait that has run out is not judged again.
    waits = LOGIN_WAIT_SECONDS if number == 1053 or not attempt.sql else {}
    has_waited = attempt.seconds >= waits.get(number, WRITE_WAIT_SECONDS)
    if _is_for_space(error):
        full = faults.during(attempt, Harm.FULL)
        is_met = any(each.deposes or upheaval or node in (*each.nodes, faults.shape.proxy) for each in full)
        return "a full disk" if is_met else None
    if _is_unconfirmed(error):
        is_waited_out = "strong" in attempt.sql and (
            upheaval or faults.on(node, attempt) or (on_leader and has_waited)
        )
        is_met = node == faults.shape.released and (faults.cutting_off(node, attempt) or is_waited_out)
        return "no leader within reach of the last release" if is_met else None
    keeps_session = number not in DISCONNECTED or "timed out" in str(error)
    is_looked_up = number == 1180 and attempt.sql.endswith("COMMIT")
    is_unnamed = number == 1180 and risks.unnamed_writer and not is_looked_up
    is_timeout, terms = keeps_session and _is_timeout(error, attempt), faults.terms_begun(attempt)
    is_look_up_late = number == 1180 and attempt.seconds >= LOOK_UP_SECONDS
    lacks_log = any(node in (*each.nodes, faults.shape.proxy) for each in faults.during(attempt, Harm.NO_LOG))
    lost_servers = sum(len(each.nodes) for each in faults.during(attempt, Harm.NO_VOTE | Harm.NO_SERVER))
    on_reader = faults.during(attempt) if node == faults.shape.proxy else faults.on(node, attempt)
    # A replay needs its node's log and a processor, and has 2 s; see docs/consistency.md.
    is_replay_late = lacks_log or any(map(attempt.overlaps, faults.overloads))
    excuses = {
        "as on a plain MariaDB": risks.conflicts and is_conflict(error),
        "the client's node was ended": faults.on(node, attempt, Harm.ENDED),
        "the client's node was frozen or cut off": keeps_session and faults.on(node, attempt, Harm.SILENT),
        "the client's node could not write its log": lacks_log
        and keeps_session
        and (has_waited or is_look_up_late),
        "a timeout on a node that was hit": is_timeout and faults.on(node, attempt),
        "not replayed or looked up, by the manual": on_leader
        and number in risks.failover
        and not is_looked_up,
        "the server of a read was lost": number in risks.lost_reader and (on_reader or on_leader),
        "the leader's workers hung": number in {1180, 1213}
        and any(each.harm & Harm.NO_WORKER for each in on_leader),
        "a member of the last release has no barrier": number == 1213
        and on_leader
        and faults.shape.released is not None,
        "a replay missed the barrier": number == 1213 and on_leader and terms and is_replay_late,
        "the leader was out of reach, and stayed": number in LOST
        and not terms
        and any(each.harm & Harm.SILENT for each in on_leader),
        "in flight on two lost servers": LOST_TWICE in str(error) and lost_servers > 1,
        "no majority": keeps_session and faults.lacks_majority(attempt),
        "no server was left to take over": number in LOST and faults.lacks_successor(attempt),
        "a second change of leader": keeps_session and on_leader and terms > 1,
        "a timeout beside several faults": (is_timeout or is_look_up_late) and upheaval,
        "no leader in time": keeps_session and on_leader and has_waited,
        NOT_TOLD_APART: is_unnamed and on_leader,
    }
    return next((name for name, holds in excuses.items() if holds), None)


def _is_timeout(error: Sequence, attempt: Attempt) -> bool:
    return error[0] in TIMEOUTS or "timed out" in str(error) or not attempt.sql


def _is_for_space(error: Sequence) -> bool:
    return error[0] in DISK_FULL or "No space left" in str(error)


def _is_unconfirmed(error: Sequence) -> bool:
    return error[0] == UNCONFIRMED and " read needs" in str(error)
