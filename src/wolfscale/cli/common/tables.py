"""`wolfscale status` and `wolfscale demo` show the status of the nodes in these tables."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from rich.console import Console, ConsoleOptions, RenderableType
from rich.text import Text

from wolfscale.api.findings.wording import clone_amount, clone_time_left, duration
from wolfscale.api.health import is_current
from wolfscale.api.member_words import (
    NOT_RESPONDING,
    NOT_SERVING,
    TAKES_WRITES,
    UP,
    by_name,
    member_state,
    own_state,
    shown_role,
)
from wolfscale.api.models import (
    AppliedStatus,
    DatabaseState,
    DatabaseStatus,
    MemberStatus,
    NodeStatus,
)
from wolfscale.cli.common.paragraphs import Paragraph

_STATE_STYLES = {
    DatabaseState.PRIMARY: "bold green",
    DatabaseState.REPLICA: "green",
    DatabaseState.FAILED: "bold red",
    DatabaseState.STOPPED: "red",
    DatabaseState.CLONE_NEEDED: "yellow",
    DatabaseState.CLONING: "yellow",
    DatabaseState.RECOVERING: "yellow",
    DatabaseState.PROMOTING: "yellow",
    DatabaseState.DEMOTING: "yellow",
}
_LABEL_STYLES = {TAKES_WRITES: "bold green", UP: "green", NOT_SERVING: "yellow"}
_PIPE_WIDTH = 160
_HEADINGS = ("node", "role", "state", "MariaDB", "lag", "applied", "clients")
_NUMBERS = frozenset({"lag", "applied"})
_GAP = "  "


def wide_console() -> Console:
    """Return a console for standard output, wide enough for one row per line if the output is no terminal."""
    console = Console(highlight=False)
    return console if console.is_terminal else Console(highlight=False, width=_PIPE_WIDTH)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Row:
    """A row has a cell for each column that applies to its node, and a note that is too long for a cell."""

    cells: dict[str, Text]
    note: str = ""


@dataclass(frozen=True, slots=True)
class StatusTable:
    """Rich prints this table without wrapping a cell: what does not fit goes on a line below its row."""

    rows: Sequence[_Row]

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> Iterator[RenderableType]:
        """Yield the table's lines, without the columns that no row fills."""
        widths = {
            heading: max(len(heading), *lengths)
            for heading in _HEADINGS
            if (lengths := [row.cells[heading].cell_len for row in self.rows if heading in row.cells])
        }
        moved: list[str] = []
        while len(widths) > 1 and _width(widths) > options.max_width:
            moved.insert(0, widths.popitem()[0])
        yield _line({heading: Text(heading, style="bold") for heading in widths}, widths)
        yield Text(("-" if options.ascii_only else "\u2500") * min(_width(widths), options.max_width))
        for row in self.rows:
            yield _line(row.cells, widths)
            rest = ", ".join(f"{heading}: {row.cells[heading]}" for heading in moved if heading in row.cells)
            yield from (Paragraph(text, indent=2) for text in (rest, row.note))


def _width(widths: dict[str, int]) -> int:
    return sum(widths.values()) + len(_GAP) * (len(widths) - 1)


def _line(cells: dict[str, Text], widths: dict[str, int]) -> Text:
    padded = [cells.get(heading, Text("-")).copy() for heading in widths]
    for cell, (heading, width) in zip(padded, widths.items(), strict=True):
        cell.align("right" if heading in _NUMBERS else "left", width)
    line = Text(_GAP).join(padded)
    line.rstrip()
    return line


def node_table(nodes: Iterable[tuple[str, NodeStatus | None]]) -> StatusTable:
    """Return a table with a row for each node from its own status, marking nodes that do not respond."""
    return StatusTable(
        [
            _own_row(status)
            if status
            else _Row(cells={"node": Text(name), "state": _state_cell(NOT_RESPONDING)})
            for name, status in nodes
        ]
    )


def member_table(status: NodeStatus) -> StatusTable:
    """Return a table with a row for each member, as one node sees the cluster, sorted by name."""
    return StatusTable(
        [
            _own_row(status, style="bold") if member.id == status.id else _member_row(member, status)
            for member in by_name(status)
        ]
    )


def _own_row(status: NodeStatus, *, style: str = "") -> _Row:
    published = next((member.mysql_address for member in status.members if member.id == status.id), "")
    cells = {
        "node": Text(status.name, style=style),
        "role": Text(status.role.value),
        "state": _state_cell(own_state(status)),
        **_database_cells(status.database, status.applied),
        # A proxy for local clients publishes no address.
        **_clients_cell(published or (status.proxy.address if status.proxy else "")),
    }
    return _Row(cells=cells, note=_database_note(status.database))


def _member_row(member: MemberStatus, seen_by: NodeStatus) -> _Row:
    database = member.database
    cells = {
        "node": Text(member.name),
        "role": Text(shown_role(member, seen_by)),
        "state": _state_cell(member_state(member, seen_by)),
        **_clients_cell(member.mysql_address),
    }
    if is_current(member, seen_by):
        return _Row(cells=cells | _database_cells(database, member.applied), note=_database_note(database))
    if member.silent_seconds is None or database.state is DatabaseState.NONE:
        return _Row(cells=cells)
    return _Row(
        cells=cells,
        note=f"when last heard, {duration(member.silent_seconds)} ago: MariaDB {database.state.value}, "
        f"applied {member.applied.sequence}",
    )


def _clients_cell(address: str) -> dict[str, Text]:
    return {"clients": Text(address)} if address else {}


def _database_cells(database: DatabaseStatus, applied: AppliedStatus) -> dict[str, Text]:
    if database.state is DatabaseState.NONE:
        return {}
    return {
        "MariaDB": Text(database.state.value, style=_STATE_STYLES.get(database.state, "")),
        "lag": Text(_lag(applied)),
        "applied": Text(str(applied.sequence)),
    }


def _lag(applied: AppliedStatus) -> str:
    """Format a member's lag in transactions, and also as a duration if that is not zero."""
    age = f" ({duration(applied.lag_seconds)})" if applied.lag_seconds else ""
    return f"{applied.lag_groups}{age}"


def _state_cell(label: str) -> Text:
    return Text(label, style=_LABEL_STYLES.get(label, "red"))


def _database_note(database: DatabaseStatus) -> str:
    """Return a clone's progress, or the first line of a failure's reason; a finding has the full text."""
    if (clone := database.clone) is not None:
        return f"{clone.phase}, {clone_amount(clone)} from {clone.donor}{clone_time_left(clone)}"
    return database.reason.partition("\n")[0]
