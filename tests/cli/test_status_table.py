"""The table of members and the lines below it fit a terminal, and show nothing old as current."""

import io

import pytest
from rich.console import Console, RenderableType

from tests.support.statuses import follower, member, node
from wolfscale.api.models import (
    AppliedStatus,
    CloneStatus,
    DatabaseState,
    DatabaseStatus,
    MemberStatus,
    NodeStatus,
    ProxyStatus,
    RaftRole,
)
from wolfscale.cli.common.paragraphs import Paragraph
from wolfscale.cli.common.tables import member_table, node_table


def lines_of(shown: RenderableType) -> list[str]:
    output = io.StringIO()
    Console(width=80, file=output).print(shown, soft_wrap=True)
    return output.getvalue().splitlines()


def with_members(status: NodeStatus, *members: MemberStatus) -> NodeStatus:
    return status.model_copy(update={"members": members})


def changed(number: int, **fields: object) -> MemberStatus:
    return member(number).model_copy(update={"mysql_address": f"10.0.0.{number}:3307", **fields})


LEADER = changed(1, writable=True, database=DatabaseStatus(state=DatabaseState.PRIMARY))


def test_table_on_a_follower_is_sorted_and_has_every_cell_and_the_clients_addresses() -> None:
    heading, _, *rows = lines_of(member_table(with_members(follower(), changed(10), changed(2), LEADER)))
    assert [heading, *rows] == [
        "node     role      state         MariaDB        lag  applied  clients",
        "node-1   leader    takes writes  primary  2 (0.2 s)       50  10.0.0.1:3307",
        "node-2   follower  up            replica          0       50  10.0.0.2:3307",
        "node-10  follower  up            replica  2 (0.2 s)       50  10.0.0.10:3307",
    ]


@pytest.mark.parametrize("name", ["db-frankfurt-prod-01", "n" * 63])
def test_table_with_long_names_fits_80_columns_and_cuts_nothing(name: str) -> None:
    address = "db-frankfurt-prod-01.internal.example.com:3307"
    applied = AppliedStatus(sequence=12_345_678_901, lag_groups=123_456, lag_seconds=600)
    long = changed(3, name=name, mysql_address=address, applied=applied)
    lines = lines_of(member_table(with_members(node(), LEADER, changed(2, alive=False), long)))
    assert max(map(len, lines)) <= 80
    text = " ".join(" ".join(lines).split())
    assert all(cell in text for cell in (name, address, "12345678901", "123456 (10 minutes)", "takes writes"))


@pytest.mark.parametrize("is_alive", [False, True], ids=["dead", "frozen a moment ago"])
def test_former_primary_is_shown_as_it_was_last_heard(is_alive: bool) -> None:
    old = changed(2, alive=is_alive, silent_seconds=3.0, database=LEADER.database)
    _, _, new, row, note = lines_of(member_table(with_members(node(), LEADER, old)))
    assert "primary" in new
    assert row.split()[1] == "voter"
    assert row.split()[-4:] == ["-", "-", "-", "10.0.0.2:3307"]
    assert note == "  when last heard, 3.0 s ago: MariaDB primary, applied 50"


def test_member_that_was_never_heard_has_no_state_of_mariadb() -> None:
    *_, row = lines_of(member_table(with_members(node(), LEADER, member(2, alive=False))))
    assert row.split() == ["node-2", "voter", "not", "responding", "-", "-", "-", "-"]


def test_proxy_for_local_clients_is_shown_on_its_own_node() -> None:
    status = node().model_copy(update={"proxy": ProxyStatus(address="127.0.0.1:3307")})
    assert [line.split()[-1] for line in lines_of(member_table(status))[2:]] == ["127.0.0.1:3307", "-", "-"]


def test_table_shows_learners_and_witnesses() -> None:
    members = (
        changed(4, suffrage="learner", database=DatabaseStatus(state=DatabaseState.CLONING)),
        changed(5, suffrage="learner", wants_vote=False),
        changed(6, suffrage="witness", mysql_address="", database=DatabaseStatus(state=DatabaseState.NONE)),
    )
    learner, no_voter, witness = lines_of(member_table(with_members(node(), *members)))[2:]
    assert learner.split()[1:5] == ["learner", "not", "serving", "cloning"]
    assert no_voter.split()[1] == "follower", "it waits for no vote"
    assert witness.split()[1:] == ["witness", "up", "-", "-", "-", "-"]


def test_node_table_shows_a_clone_and_a_node_that_does_not_respond() -> None:
    clone = CloneStatus(donor="node-1", phase="receiving", received_bytes=3 * 2**20)
    cloning = node(2, role=RaftRole.LEARNER, state=DatabaseState.CLONING, writable=False, clone=clone)
    *_, note, last = lines_of(node_table([("node-1", node()), ("node-2", cloning), ("node-3", None)]))
    assert note == "  receiving, 3 MiB from node-1"
    assert "not responding" in last


def test_paragraph_keeps_a_command_on_one_line_and_shows_no_control_character() -> None:
    text = f"{'word ' * 13}run `wolfscale remove db-2` [red]\x1b[2J\nsecond line"
    assert lines_of(Paragraph(text)) == [
        f"{'word ' * 13}run",
        "  `wolfscale remove db-2` [red]?[2J",
        "  second line",
    ]
