"""MariaDB lists a directory of logs as a database, but it is no difference between members."""

import pytest

from tests.support.cluster.commands import wolfscale
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.mariadb import give_to_server_user
from wolfscale.cli.common.exits import Exit

pytestmark = pytest.mark.cluster


async def test_directory_of_logs_on_one_member_is_no_difference(cluster: ClusterUnderTest) -> None:
    leader = await cluster.wait_writable()
    for number in (leader, cluster.followers(leader)[0]):
        (logs := cluster.node(number).data_dir / "mysql" / f"logs{number}").mkdir()
        (logs / "audit.log").write_text("a login")
        give_to_server_user(logs)
        assert await cluster.query(number, "SHOW DATABASES LIKE 'logs_'") == ((logs.name,),)
    code, output, _ = await wolfscale("verify", "--endpoint", f"http://127.0.0.1:{cluster.node(1).http_port}")
    assert code == Exit.OK, output
