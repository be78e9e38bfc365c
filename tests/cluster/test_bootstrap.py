"""A note that a cluster has lived keeps a node with an empty disk from bootstrapping another one
by mistake.
"""

from pathlib import Path

import pytest

from wolfscale.cluster.bootstrap import BootstrappedBefore, check_not_bootstrapped_before
from wolfscale.node.membership.identity import IDENTITY_FILE
from wolfscale.replication.recovery.node_record import RECORD_FILE


def test_empty_node_with_a_note_may_not_found(tmp_path: Path) -> None:
    note = tmp_path / "wolfscale.toml.founded"
    check_not_bootstrapped_before(note, tmp_path)
    note.touch()
    with pytest.raises(BootstrappedBefore, match="remove"):
        check_not_bootstrapped_before(note, tmp_path)


@pytest.mark.parametrize("name", [IDENTITY_FILE, RECORD_FILE], ids=["was a member", "has restored data"])
def test_note_is_no_obstacle_to_a_node_with_data(tmp_path: Path, name: str) -> None:
    (tmp_path / "note").touch()
    (tmp_path / name).touch()
    check_not_bootstrapped_before(tmp_path / "note", tmp_path)
