"""`wolfscale status` and `wolfscale demo` show the status of the nodes in these tables."""

from collections.abc import Iterable

from rich import box
from rich.console import Console
from rich.table import Table
from rich.text import Text

from wolfscale.api.findings.wording import clone_amount, clone_time_left, duration
from wolfscale.api.health import member_role
from wolfscale.api.models import AppliedStatus, DatabaseState, DatabaseStatus, MemberStatus, NodeStatus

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
_SERVING = frozenset({DatabaseState.REPLICA, DatabaseState.NONE})
"""A member in one of these states is healthy, although it does not accept writes."""
_PIPE_WIDTH = 160


def wide_console() -> Console:
    """Return a console for standard output, wide enough for one row per line if the output is no terminal."""
    console = Console(highlight=False)
    return console if console.is_terminal else Console(highlight=False, width=_PIPE_WIDTH)


def _table(title: str | None = None) -> Table:
    """Return an empty table with the common status columns, which wrap on a narrow terminal."""
    table = Table(
        title=title, title_justify="left", box=box.SIMPLE_HEAD, pad_edge=False, collapse_padding=True
    )
    table.add_column("node", no_wrap=True)
    table.add_column("role", no_wrap=True)
    table.add_column("state", overflow="fold")
    for heading in ("term", "log", "commit", "applied"):
        table.add_column(heading, justify="right", no_wrap=True)
    table.add_column("lag", justify="right", overflow="fold")
    table.add_column("MariaDB", overflow="fold")
    return table


def node_table(nodes: Iterable[tuple[str, NodeStatus | None]], *, title: str | None = None) -> Table:
    """Return a table with a row for each node from its own status, marking nodes that do not respond."""
    table = _table(title=title)
    for name, status in nodes:
        if status is None:
            table.add_row(name, "", Text("no answer", style="red"), *[""] * 6)
            continue
        table.add_row(
            status.name,
            Text(status.role.value, style="bold" if status.writable else ""),
            node_state(status),
            str(status.term),
            str(status.log.last_index),
            str(status.log.commit_index),
            str(status.applied.sequence),
            _lag(status.applied),
            database_text(status.database),
        )
    return table


def member_table(status: NodeStatus) -> Table:
    """Return a table with a row for each member, as one node sees the cluster."""
    table = _table()
    table.add_column("address", overflow="fold")
    for member in status.members:
        is_self = member.id == status.id
        log = status.log.last_index if is_self else member.match_index
        state = node_state(status) if is_self else _member_state(member)
        table.add_row(
            Text(member.name, style="bold" if is_self else ""),
            member_role(member, status).value,
            state,
            str(status.term) if is_self or member.alive else "",
            str(log) if log else "",
            str(status.log.commit_index) if is_self else "",
            str(member.applied.sequence),
            _lag(member.applied),
            database_text(member.database),
            member.address,
        )
    return table


def _lag(applied: AppliedStatus) -> str:
    """Format a member's lag in transactions, and also as a duration if that is not zero."""
    age = f" ({duration(applied.lag_seconds)})" if applied.lag_seconds else ""
    return f"{applied.lag_groups}{age}"


def _member_state(member: MemberStatus) -> Text:
    if not member.alive:
        return Text("silent", style="red")
    if member.unreachable:
        return Text("unreachable", style="red")
    if member.writable:
        return Text("takes writes", style="bold green")
    if member.database.state in _SERVING:
        return Text("up", style="green")
    return Text("not serving", style="yellow")


def node_state(status: NodeStatus) -> Text:
    """Return a short, colored label that says whether a node accepts writes, is up, or cannot serve."""
    if status.writable:
        return Text("takes writes", style="bold green")
    if status.leader is None:
        return Text("no leader", style="red")
    if status.database.state in _SERVING:
        return Text("up", style="green")
    return Text("not serving", style="yellow")


def database_text(database: DatabaseStatus) -> Text:
    """Format MariaDB's state with the clone's progress or the first line of a failure's reason.

    The finding (alert) about a failure has the full text.
    """
    text = Text(database.state.value, style=_STATE_STYLES.get(database.state, ""))
    if (clone := database.clone) is not None:
        text.append(f" {clone.phase}, {clone_amount(clone)} from {clone.donor}{clone_time_left(clone)}")
    elif database.reason:
        text.append(f": {database.reason.splitlines()[0]}")
    return text
