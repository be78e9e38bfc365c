"""No list of the members presents what a lost leader last reported as current."""

import pytest

from tests.support.statuses import member, node
from wolfscale.api.health import cluster_nodes
from wolfscale.cluster.proxy_calls.node_queries import NodeQueries


@pytest.mark.parametrize(("alive", "state"), [(False, "not responding"), (True, "not serving")])
def test_members_are_sorted_and_only_the_present_leader_is_primary(alive, state):
    status = node(members=(member(10), member(2, writable=True, alive=alive), member(1, writable=True)))
    columns = ("Name", "Role", "Writable", "MariaDB", "Lag", "State")
    assert [tuple(map(row.get, columns)) for row in NodeQueries(lambda: status, None).members()] == [
        ("node-1", "leader", "yes", "primary", "2", "takes writes"),
        ("node-2", "voter", "no", "", "", state),
        ("node-10", "follower", "no", "replica", "2", "up"),
    ]
    assert [each.name for each in cluster_nodes(status).nodes if each.writable] == ["node-1"]
