"""A replayed INSERT must generate the AUTO_INCREMENT values that its client has seen.

`SET insert_id` does that, but MariaDB gives the value to whichever row first needs one, which may be a
trigger's, and an OK packet also reports ids that the client has chosen. So giving an id is a guess that is
checked afterwards. An INSERT that is given none is right whenever its response is the same.

A given id also bypasses the table's counter, so another session's statement may have reserved it. That
statement waits for the replayed row, and gets error 1062 only if the row is committed. Later statements
reserve higher values. So the id is safe once the writes that were in progress have ended.
"""

from collections.abc import Sequence

import trio

from wolfscale.mysql.lexer import Token
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.execution.waits import Waits
from wolfscale.proxy.failover.replay_inquiry import Inquiry, ReplayFailed
from wolfscale.proxy.rules.statement import Kind, Statement, Trait
from wolfscale.proxy.state.response_checksum import Summary

MAX_WAIT_SECONDS = 2.0
"""A replay waits this long for the writes in progress, which may in turn be waiting for its rows."""
_POLL_SECONDS = 0.01
_ASK_IDS = select("LAST_INSERT_ID()", "@@insert_id")
_SET_ID = b"SET insert_id=%d"


class WrongGuess(Exception):
    """A statement should not have been given an id, so the replay must start over."""


class ReplayedIds:
    """This class gives ids to the steps of one replay, and keeps what it has learned from run to run.

    Attributes:
        has_generated: whether a step of this run has set LAST_INSERT_ID() to a given id.
    """

    def __init__(self) -> None:
        self.has_generated = False
        self._withheld: set[int] = set()
        """These are the identities of classifications, which the steps with one digest share."""
        self._are_safe = False
        self._programs_insert = False
        self._inserts = 0
        self._names: set[str] | None = set()
        """The steps that have generated ids contain these names; None stands for any name."""

    def begin_run(self) -> None:
        """Note that the steps run from the first one, on a new connection."""
        self.has_generated, self._inserts = False, 0

    async def give(self, inquiry: Inquiry, statement: Statement, expected: Summary) -> bool:
        """Set `insert_id` for a step that may have generated its id, and return whether it was set."""
        if id(statement) in self._withheld or not _may_be_given_id(statement, expected):
            return False
        if self._programs_insert:
            # Only a change of LAST_INSERT_ID() shows that the id has not gone to a program.
            [[(last, _)]] = await inquiry.run(_ASK_IDS)
            if int(last or 0) == expected.insert_id or Trait.SETS_INSERT_ID in statement.traits:
                return False
        await inquiry.run(_SET_ID % expected.insert_id)
        return True

    def on_succeeded(self, statement: Statement) -> None:
        """Count a step that has run without an error."""
        self._inserts += Trait.INSERT in statement.traits or Trait.REPLACE in statement.traits

    def withhold(self, statement: Statement) -> WrongGuess:
        """Give a statement no id in later runs, and return the exception that ends this one."""
        self._withheld.add(id(statement))
        return WrongGuess()

    async def check_given(
        self, inquiry: Inquiry, statement: Statement, given: int, tokens: Sequence[Token] | None
    ) -> None:
        """Take back an id that a step has not used, and raise `WrongGuess` if a stored program has."""
        [(last, unused)], _ = await inquiry.run(_ASK_IDS, _SET_ID % 0)
        if unused != b"0":
            return
        if int(last or 0) != given:
            raise self.withhold(statement)
        self.has_generated = True
        if tokens is None:
            self._names = None
        elif self._names is not None:
            self._names.update(token.value.upper() for token in tokens)

    async def confirm(self, inquiry: Inquiry, waits: Waits) -> bool:
        """Check the ids of a complete run; return False if only another run can show who took them.

        A trigger may have taken an id while the table's counter gave the same one to the statement. In the
        next run the counter is past it.
        """
        if self._are_safe or not self.has_generated:
            return True
        await self._outlast_writes(inquiry, waits)
        self._are_safe = True
        self._programs_insert = await inquiry.inserts() != self._inserts
        return not self._programs_insert

    async def _outlast_writes(self, inquiry: Inquiry, waits: Waits) -> None:
        """Wait for the end of each statement that may have reserved one of the given ids."""
        tables, names = await inquiry.written_tables(), self._names
        running = await inquiry.writing_connections(tables)
        # A write that waits for a row in another table of the transaction would never end.
        if running and names is not None and not await inquiry.has_view(tables):
            tables = [one for one in tables if not _is_word(one.name) or one.name.decode().upper() in names]
        until = trio.current_time() + MAX_WAIT_SECONDS
        while running and (running := running & await inquiry.writing_connections(tables)):
            if trio.current_time() >= until:
                raise ReplayFailed("another statement may have reserved one of its ids")
            with waits.interruptible(waits.state):
                await trio.sleep(_POLL_SECONDS)


def _is_word(name: bytes) -> bool:
    """Return whether a name is one token with the same text in every character set and sql_mode."""
    return name.isascii() and name.decode().isidentifier()


def _may_be_given_id(statement: Statement, expected: Summary) -> bool:
    """Return whether a step is an INSERT that cannot mistake another row with its id for a duplicate."""
    traits = statement.traits
    if not expected.insert_id or statement.kind is not Kind.WRITE or statement.effects:
        return False
    if Trait.INSERT not in traits or Trait.REPLACE in traits:
        return False
    is_alone = expected.single_row and statement.one_result and Trait.SETS_INSERT_ID not in traits
    return is_alone or traits.isdisjoint((Trait.IGNORE, Trait.ON_DUPLICATE_KEY))
