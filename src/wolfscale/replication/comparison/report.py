"""A report holds the progress and the findings of one comparison of the members' data."""

import msgspec

MAX_FINDINGS = 1000
"""A report lists no more differences than this, and no more omissions."""


class Difference(msgspec.Struct, kw_only=True):
    """The members disagree about one object.

    Attributes:
        database: the object's schema.
        table: the object's name; empty for the schema itself.
        kind: "rows", "definition" or "index".
        index: the name of the index that has other entries than equal rows give, or another order; or empty.
        groups: the names of the members that agree with each other, the largest group first.
        sound: the members that are shown to be right; none if nobody can tell, and None before the verdict.
        first_key: the key of the first row that differs; empty without a key.
        last_key: the key of the last row that differs.
        rows: the number of keys that differ; 0 without a key.
        corrupt: the members whose server reports the object as corrupt; each is a group of its own.
        shown_alike: whether the definitions differ only in what SHOW CREATE loses. A majority then proves
            nothing: every replica builds the table of a CREATE TABLE ... SELECT from that text.
    """

    database: str
    table: str
    kind: str
    index: str = ""
    groups: list[list[str]]
    sound: list[str] | None = None
    first_key: str = ""
    last_key: str = ""
    rows: int = 0
    corrupt: list[str] = []
    shown_alike: bool = False


class Report(msgspec.Struct, kw_only=True):
    """The leader fills in a report while it compares.

    Attributes:
        id: the comparison's id, by which its report is requested.
        running: whether the comparison is still under way.
        error: the reason why the comparison ended early; empty if it did not.
        members: the names of the members that are compared.
        total_members: the number of members that have data, compared or not.
        current: the object that is being compared.
        objects: the number of objects compared so far.
        total_objects: the number of objects to compare.
        rows: the number of the leader's rows compared so far.
        estimated_rows: the leader's estimate of all rows to compare.
        differences: the differences found so far.
        left_out: each member or object that was not compared, with the reason.
        partial_indexes: the indexes of which a part cannot be cut into chunks, and was passed over.
    """

    id: str = ""
    running: bool = True
    error: str = ""
    members: list[str] = []
    total_members: int = 0
    current: str = ""
    objects: int = 0
    total_objects: int = 0
    rows: int = 0
    estimated_rows: int = 0
    differences: list[Difference] = []
    left_out: list[str] = []
    partial_indexes: list[str] = []

    @property
    def is_full(self) -> bool:
        """Return whether further differences are not listed."""
        return len(self.differences) >= MAX_FINDINGS

    def add(self, found: Difference) -> None:
        """Add a difference; one between the same members in an earlier chunk of the table is extended."""
        for known in reversed(self.differences):
            if (known.database, known.table) != (found.database, found.table):
                break
            if (known.kind, known.index, known.groups) == (found.kind, found.index, found.groups):
                known.first_key, known.last_key = (
                    known.first_key or found.first_key,
                    found.last_key or known.last_key,
                )
                known.rows += found.rows
                known.corrupt = sorted({*known.corrupt, *found.corrupt})
                return
        if not self.is_full:
            self.differences.append(found)
        else:
            self.leave_out(f"further differences: only {MAX_FINDINGS} are listed")

    def pass_over(self, index: str) -> None:
        """Note that an index was not read whole; unlike an omission, another attempt would not help."""
        if index not in self.partial_indexes and len(self.partial_indexes) < MAX_FINDINGS:
            self.partial_indexes.append(index)

    def leave_out(self, what: str) -> None:
        """Note that something was not compared."""
        if what not in self.left_out and len(self.left_out) < MAX_FINDINGS:
            self.left_out.append(what)
