"""The HTTP API has the members' data compared and repaired through this interface to its node."""

from typing import Annotated, Protocol

from pydantic import BeforeValidator, Field

from wolfscale.api.bodies import Body
from wolfscale.api.models import Shown
from wolfscale.api.switching import ClusterChangeFailed

MAX_TABLES = 1000

_Name = Annotated[str, Field(max_length=64, pattern=r"^[\x01-\uffff]*$")]


def _number(value: object) -> object:
    """Refuse what is no number; strict validation would also refuse 50.0, an integer in JSON Schema."""
    if isinstance(value, bool | str):
        raise ValueError("must be an integer")
    return value


class VerifyFailed(ClusterChangeFailed):
    """A comparison or a repair could not begin, or did not end."""


class Named(Body):
    """This request names a table, or a database if `table` is empty."""

    database: _Name = ""
    table: _Name = ""


class VerifyRequest(Named):
    """This request names what to compare; without a name, everything.

    Attributes:
        percent: the share of the time in which the servers may be read.
    """

    percent: Annotated[int, Field(ge=1, le=100), BeforeValidator(_number)] = 50


class RepairRequest(Body):
    """This request names the objects that a follower is to make equal to the leader's.

    Attributes:
        member: the follower's name or id.
        source: the leader's name; the request is refused if another member leads.
        tables: the objects.
    """

    member: Annotated[str, Field(min_length=1, max_length=255)]
    source: Annotated[str, Field(min_length=1, max_length=255)]
    tables: Annotated[list[Named], Field(min_length=1, max_length=MAX_TABLES, fail_fast=True)]


class AcceptRequest(Body):
    """This request names the entries of `verification.skipped` in the status that are to be cleared."""

    ids: Annotated[list[_Name], Field(max_length=MAX_TABLES, fail_fast=True)]


class AcceptReport(Shown):
    """This report has the ids of the entries that a request has cleared; it has ignored any others."""

    accepted: tuple[str, ...]


class DataDifference(Shown):
    """The members disagree about a database, or the rows, the definition or an `index` (`kind`) of a table.

    `groups` has the names of the members that agree with each other, the largest group first. With a key,
    `rows` rows differ between `first_key` and `last_key`. `sound` has the members that are shown to be right,
    none if nobody can tell, and `corrupt` those whose files are corrupt.
    """

    database: str
    table: str
    kind: str
    groups: tuple[tuple[str, ...], ...]
    first_key: str
    last_key: str
    rows: int
    sound: tuple[str, ...] | None = None
    corrupt: tuple[str, ...] = ()
    index: str = ""

    def __str__(self) -> str:
        what = "the definition differs" if self.kind == "definition" else "rows differ"
        if self.index:
            what = f"the index {self.index} differs"
        elif self.rows == 1:
            what = f"the row with the key {self.first_key} differs"
        elif self.rows:
            what = f"{self.rows} rows with keys from {self.first_key} to {self.last_key} differ"
        name = f"{self.database}.{self.table}" if self.table else self.database
        if self.corrupt and len(self.groups) <= len(self.corrupt) + 1:
            return f"{name}: its files are corrupt on {', '.join(self.corrupt)}"
        return f"{name}: {what}: {' against '.join(', '.join(group) for group in reversed(self.groups))}"


class VerifyReport(Shown):
    """A report shows a comparison's progress and findings; ask for it by its `id` while it is `running`.

    `error` says why the comparison ended early. `left_out` names each member or object that was not compared.
    `partial_indexes` names the indexes of which a part cannot be read in chunks, and was passed over.
    """

    id: str
    running: bool
    error: str
    members: tuple[str, ...]
    total_members: int
    current: str
    objects: int
    total_objects: int
    rows: int
    estimated_rows: int
    differences: tuple[DataDifference, ...]
    left_out: tuple[str, ...]
    partial_indexes: tuple[str, ...] = ()

    @property
    def is_equal(self) -> bool:
        """Return whether everything that was asked for has been compared on all members, and is equal."""
        return not (self.running or self.error or self.differences or self.left_out)


class RepairReport(Shown):
    """This report shows a member's newest repair; `saved_in` is its file with the rows that were replaced."""

    running: bool
    fetched_rows: int
    saved_in: str
    error: str
    # 0.7.0: without this field, its commands do not count a wrong index as repaired.
    rebuilds_indexes: bool = True


class DataVerifier(Protocol):
    """A data verifier works from any node; each method raises `VerifyFailed` if it is refused."""

    async def start(self, request: VerifyRequest) -> VerifyReport:
        """Have the leader begin a comparison, which lasts while its report is asked for."""

    async def report(self, job: str) -> VerifyReport:
        """Return the report of the comparison with this id."""

    async def repair(self, request: RepairRequest) -> RepairReport:
        """Have a follower begin a repair."""

    async def repair_report(self, member: str) -> RepairReport:
        """Return the report of a member's newest repair."""

    async def accept(self, request: AcceptRequest) -> AcceptReport:
        """Have the leader clear the errors about what last resorts have skipped."""
