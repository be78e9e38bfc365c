"""How a leader treats members with another version of MariaDB."""

from types import SimpleNamespace
from typing import Any

from tests.support.replication.logged_groups import append_group
from tests.support.replication.memory_log import MemoryLog
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState

OLD, NEW = "10.11.19-MariaDB-log", "11.8.9-MariaDB-log"


def member(version: str, state: DatabaseState) -> Peer:
    notice = MemberNotice(state=state, server_version=version)
    return Peer(id="b", name="node-b", address="127.0.0.1:1", votes=True, notice=notice)


def rules_of(version: str, peer: Peer, *, held: str = "") -> tuple[VersionRules, Any]:
    log = MemoryLog()
    append_group(log, 1, 10)
    log.commit()
    cluster = SimpleNamespace(term=5, log=log, peers=lambda: [peer])
    parts: Any = cluster, SimpleNamespace(version=version), SimpleNamespace(held=held)
    return VersionRules(*parts), cluster


async def test_member_that_cannot_apply_what_a_newer_server_wrote_is_no_candidate() -> None:
    older = member("10.6.20-MariaDB-log", DatabaseState.REPLICA)
    assert rules_of(NEW, older)[0].able_to_follow([older]) == []
    writer = member(OLD, DatabaseState.REPLICA)
    assert rules_of(NEW, writer)[0].able_to_follow([writer]) == [writer]


async def test_server_that_is_too_old_names_the_version_that_it_needs() -> None:
    rules, _ = rules_of(OLD, member(NEW, DatabaseState.PRIMARY))
    assert not rules.outdated
    assert rules.donor() is None
    assert rules.needs_version(DatabaseState.REPLICA) == ""
    assert rules.needs_version(DatabaseState.CLONE_NEEDED) == NEW
    rules, _ = rules_of(OLD, member(NEW, DatabaseState.PRIMARY), held=NEW)
    assert rules.outdated
    assert rules.needs_version(DatabaseState.REPLICA) == NEW
    assert "MariaDB 10.11 cannot read what 11.8 wrote" in rules.why(NEW)
