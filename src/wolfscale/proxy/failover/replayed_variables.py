"""A replay may use only the user variables whose values are certain, since no response shows what it stores.

Its connection gets no other variables. With a binary log, MariaDB creates a variable as soon as DML or a
stored program reads it (sql/item_func.cc, get_var_with_binlog), so the list of variables shows afterwards
which were used. It does not show what other statements and column defaults read, so their SQL is checked.
"""

from collections.abc import Sequence

from wolfscale.mysql.lexer import Token
from wolfscale.proxy.failover.replay_inquiry import Inquiry, ReplayFailed
from wolfscale.proxy.rules.statement import Effect, Kind, Statement, Trait
from wolfscale.proxy.sql.set_statement import Scope, parse_assignments
from wolfscale.proxy.sql.table_references import keywords
from wolfscale.proxy.sql.variable_names import variable_names
from wolfscale.proxy.state.user_variables import CertainVariables, may_run_programs

_UNCERTAIN = "it uses a user variable that a stored program may have assigned"


class ReplayedVariables:
    """This class checks the user variables that one run of a replay uses, and raises `ReplayFailed`.

    Attributes:
        certain: the variables that were certain at the start, or that a step has overwritten.
    """

    def __init__(self, inquiry: Inquiry, start: CertainVariables) -> None:
        self.certain = {variable.name for variable in start.values}
        self._inquiry = inquiry
        self._may_have_read = False

    async def before(self, statement: Statement, tokens: Sequence[Token] | None) -> frozenset[str]:
        """Check the variables that a step reads, and return the uncertain ones that it overwrites."""
        targets = frozenset[str]()
        if names_variables(statement) and statement.kind is not Kind.WRITE:
            overwritten, read = (None, None) if tokens is None else _overwritten_and_read(tokens)
            if overwritten is None or read is None or read - self.certain:
                raise ReplayFailed(_UNCERTAIN)
            if targets := overwritten - self.certain:
                await self.check()
        self._may_have_read |= may_run_programs(statement)
        return targets

    async def on_overwritten(self, statement: Statement, targets: frozenset[str]) -> None:
        """Note that a step has assigned these variables, unless a function may have read them first."""
        if not (may_run_programs(statement) and await self._inquiry.has_used_routines()):
            self.certain |= targets

    async def check(self) -> None:
        """Check that the steps so far have used no uncertain variable."""
        inquiry = self._inquiry
        if self._may_have_read and (
            await inquiry.user_variables() - self.certain
            or await inquiry.has_variable_default(await inquiry.written_tables())
        ):
            raise ReplayFailed(_UNCERTAIN)
        self._may_have_read = False


def names_variables(statement: Statement) -> bool:
    """Return whether a statement's SQL may read or assign a user variable."""
    return Trait.READS_USER_VARIABLES in statement.traits or Effect.USER_VARIABLES in statement.effects


def _overwritten_and_read(tokens: Sequence[Token]) -> tuple[frozenset[str] | None, frozenset[str] | None]:
    """Return the targets of a SET or an INTO, and the variables that are named elsewhere; None if unknown.

    The target of `:=` in an expression counts as read, since the expression may not be evaluated.
    """
    words = keywords(tokens)
    if words[0] == "SET" and words[1] != "STATEMENT" and (items := parse_assignments(tokens[1:])):
        targets = frozenset(item.name for item in items if item.scope is Scope.USER)
        return targets, variable_names([token for item in items for token in item.tokens])
    start = end = words.index("INTO") if "INTO" in words else len(words)
    while words[end : end + 2] in (["INTO", "@"], [",", "@"]) and words[end + 3 : end + 4] != ["."]:
        end += 3
    return variable_names(tokens[start:end]), variable_names([*tokens[:start], *tokens[end:]])
