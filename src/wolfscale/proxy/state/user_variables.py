"""The proxy caches a session's user variables, so that it can restore them on a new leader (pure)."""

from collections.abc import Iterable, Sequence, Set
from typing import NamedTuple

from wolfscale.proxy.rules.statement import Statement, Trait
from wolfscale.proxy.sql.variable_names import UserVariable
from wolfscale.proxy.state.user_variable_values import BYTES_A_VARIABLE, KEPT_BYTES, MAX_VARIABLES


class CertainVariables(NamedTuple):
    """A user variable is certain if no stored program can have run since the proxy learned its value.

    Attributes:
        values: the variables that are certain.
        are_all: whether the session certainly has no others.
    """

    values: tuple[UserVariable, ...] = ()
    are_all: bool = False


NONE_CERTAIN = CertainVariables()


def may_run_programs(statement: Statement) -> bool:
    """Return whether a statement may run a trigger or a stored routine, if only through a view."""
    return statement.may_write or statement.needs_marker or Trait.USES_TABLES in statement.traits


class UserVariables:
    """This cache holds the values of a session's user variables, and tracks which still have to be read.

    Attributes:
        unread: the variables that may have a new value which the proxy has not read.
        all_unread: whether SQL that the proxy has not seen may have assigned any variable.
        is_list_due: whether all variables are to be listed. `HiddenState` says which may have changed.
    """

    __slots__ = (
        *("_bytes", "_certain", "_known", "_too_large", "_too_many", "all_unread", "is_list_due", "unread"),
    )

    def __init__(self) -> None:
        self._known: dict[str, UserVariable] = {}
        self._bytes = 0
        self._too_large: set[str] = set()
        self._too_many = False
        self.unread: set[str] = set()
        self.all_unread = False
        self.is_list_due = False
        self._certain: set[str] | None = None
        """These variables were stored since a program may last have run; None if none has run unseen."""

    @classmethod
    def of(cls, variables: Iterable[UserVariable]) -> UserVariables:
        """Return a new cache with these variables."""
        cache = cls()
        cache.keep(variables)
        return cache

    def __len__(self) -> int:
        """Return the number of user variables that are cached or still have to be read."""
        return len(self._known.keys() | self.unread)

    @property
    def is_unread(self) -> bool:
        """Return whether any user variable still has to be read from the server."""
        return self.is_list_due or bool(self.unread)

    @property
    def is_complete(self) -> bool:
        """Return whether all user variables can be restored on a new leader."""
        return not (self.all_unread or self.unread or self.is_too_large)

    @property
    def is_too_large(self) -> bool:
        """Return whether the session's user variables exceed the limits of the cache."""
        return bool(self._too_large) or self._too_many

    def known(self, without: Set[str] = frozenset()) -> UserVariables:
        """Return a new cache with the values that this one has now, except those with the given names."""
        return self.of(variable for name, variable in self._known.items() if name not in without)

    def certain(self) -> CertainVariables:
        """Return the variables that the leader connection certainly has now."""
        names = self._certain
        if (names is not None and not names) or not self.is_complete:
            return NONE_CERTAIN
        values = tuple(variable for name, variable in self._known.items() if names is None or name in names)
        return CertainVariables(values, are_all=names is None)

    def on_sent(self, statement: Statement) -> None:
        """Note that the leader runs a statement, whose triggers and functions may assign any variable."""
        if (self._certain is None or self._certain) and may_run_programs(statement):
            self._certain = set()

    def has_room(self, name: str, value_bytes: int) -> bool:
        """Return whether the cache has space for a variable whose value has this many bytes."""
        known = self._known.get(name)
        rest = self._bytes - (_size(known) if known is not None else 0)
        return rest + BYTES_A_VARIABLE + len(name) + value_bytes <= KEPT_BYTES

    def keep(self, variables: Iterable[UserVariable]) -> None:
        """Store the current values of these user variables."""
        if self._too_many:
            return
        for variable in variables:
            name = variable.name
            self._forget(name)
            self.unread.discard(name)
            if self._bytes + _size(variable) > KEPT_BYTES:
                self._too_large.add(name)
            else:
                self._known[name] = variable
                self._bytes += _size(variable)
                if self._certain is not None:
                    self._certain.add(name)
        self._check_number()

    def assign(self, names: Set[str] | None) -> None:
        """Mark these user variables as unread; None marks all of them."""
        if names is None:
            self.all_unread = self.is_list_due = True
        elif not self._too_many:
            self.unread |= names
            self._check_number()

    def on_character_set(self) -> None:
        """Mark string literals as unread after a change of character set, since restoring would
        alter them.
        """
        self.unread |= {name for name, variable in self._known.items() if variable.is_text}

    def on_read(self, names: Sequence[str], variables: Sequence[UserVariable | None]) -> None:
        """Store the values that were read for these names; None marks a value that is too long."""
        self.unread.difference_update(names)
        self.keep(variable for variable in variables if variable is not None)
        for name, variable in zip(names, variables, strict=True):
            if variable is None:
                self._forget(name)
                self._too_large.add(name)

    def on_listed(self, names: Sequence[str]) -> None:
        """Record the server's complete list of user variables, and mark each as unread."""
        self.all_unread = self.is_list_due = False
        self._certain = None
        self._too_many = len(names) > MAX_VARIABLES
        self.unread = set() if self._too_many else set(names)
        for gone in (self._known.keys() | self._too_large) - set(names):
            self._forget(gone)
        if self._too_many:
            self._clear()

    def on_unlisted(self) -> None:
        """Record that the server cannot list user variables; if the session has any, they count as lost."""
        self.all_unread = self.is_list_due = False
        self._too_many = self._too_many or len(self) > 0

    def _forget(self, name: str) -> None:
        known = self._known.pop(name, None)
        if known is not None:
            self._bytes -= _size(known)
        self._too_large.discard(name)

    def _check_number(self) -> None:
        if len(self._known) + len(self.unread) + len(self._too_large) > MAX_VARIABLES and (
            len(self._known.keys() | self.unread | self._too_large) > MAX_VARIABLES
        ):
            self._too_many = True
            self._clear()

    def _clear(self) -> None:
        self._known.clear()
        self._bytes = 0
        self._too_large.clear()
        self.unread.clear()

    def assignments(self) -> list[bytes]:
        """Return one SET statement for each cached variable with an ASCII name."""
        return [variable.assignment for variable in self._known.values() if variable.name.isascii()]

    def assignments_in_utf8(self) -> list[bytes]:
        """Return one SET statement, in UTF-8, for each cached variable with a non-ASCII name."""
        return [variable.assignment for variable in self._known.values() if not variable.name.isascii()]


def _size(variable: UserVariable) -> int:
    return BYTES_A_VARIABLE + variable.size
