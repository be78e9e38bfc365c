"""Somebody drops a table at 14:03: a new cluster has everything from just before that.

Its first node uses a MariaDB server with a service of its own; in the tour it runs one itself.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime
from pathlib import Path

import pytest
import trio

from tests.support.cluster.commands import archiving, cluster_from, config_of, find, run, wolfscale
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.external_service import Service, external_service
from tests.support.waiting import TIMEOUT, until
from wolfscale.backup.archive import archive_files
from wolfscale.cli.common.exits import Exit
from wolfscale.demo.cluster import Part
from wolfscale.replication.recovery.clone_files import ASIDE

pytestmark = pytest.mark.cluster

ORDERS = "CREATE TABLE kiosk.orders (id INT PRIMARY KEY, item TEXT)"
PRICES = "UPDATE kiosk.orders SET price = id"
EVENT = "CREATE EVENT kiosk.nightly ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM kiosk.orders"
TALK = "CREATE PROCEDURE kiosk.talk()\nBEGIN\n-- Says nothing.\nEND"
OWNED = (
    "ALTER EVENT kiosk.nightly COMMENT 'changed'",
    "CREATE ROLE cashier",
    "CREATE USER waiter@'%' IDENTIFIED VIA ed25519 USING PASSWORD('x')",
    TALK,
)
"""What belongs to who asks, as the log has it, or is lost where statements are made of the log."""
OWNERS = (
    "SELECT definer, event_comment, status FROM information_schema.events WHERE event_name = 'nightly'",
    "SELECT user, admin_option FROM mysql.roles_mapping WHERE role = 'cashier'",
    "SELECT body_utf8 FROM mysql.proc WHERE name = 'talk'",
)
USERS = "SELECT user, host FROM mysql.user ORDER BY user, host"


@asynccontextmanager
async def running_service() -> AsyncIterator[Service]:
    """A new MariaDB server with a service of its own, as a package leaves it."""
    async with external_service(used=False) as service:
        service.data.chmod(0o750)
        await trio.run_process(service.server.commands.start)
        # It is stopped by its process's number, which it writes when it is ready.
        await until((service.directory / "pid").exists)
        yield service


def database_keys(service: Service) -> dict[str, object]:
    """What a configuration says of it."""
    server = service.server
    keys = ("start_command", "stop_command", "kill_command")
    commands = (server.commands.start, server.commands.stop, server.commands.kill)
    return {
        "host": "127.0.0.1",
        "password": "of the external server",
        "data_dir": str(service.data),
        "socket": server.socket_path,
        "options": list(server.options),
        **{key: command[-1] for key, command in zip(keys, commands, strict=True)},
    }


async def test_dropped_table_is_back_as_it_was(cluster: ClusterUnderTest, tmp_path: Path) -> None:
    archive, backup = tmp_path / "archive", tmp_path / "backup"
    leader = await cluster.wait_writable()
    reader, other = cluster.followers(leader)
    await run(cluster, other, ["CREATE OR REPLACE DATABASE kiosk", ORDERS, EVENT])
    async with archiving(cluster, reader, archive):
        await run(cluster, other, ["INSERT INTO kiosk.orders VALUES (1, 'tea')"])
        code, _, words = await wolfscale("backup", "--leader", str(backup), *config_of(cluster, reader))
        assert code == Exit.OK, words
        await run(cluster, other, ["INSERT INTO kiosk.orders VALUES (2, 'Käse')", "CREATE USER keeper@'%'"])
        await run(cluster, other, OWNED)
        # The node that is read dies, and the archive goes on at another one.
        cluster.kill(reader, Part.BOTH)
        await run(cluster, other, ["ALTER TABLE kiosk.orders ADD price INT", PRICES])
        await find(archive, "update kiosk.orders")
        cluster.launch(reader)
        await cluster.wait_serving()
    # So it does after a pause of its own.
    await run(cluster, other, ["INSERT INTO kiosk.orders VALUES (3, 'bread', 3)", "DROP TABLE kiosk.orders"])
    async with archiving(cluster, other, archive):
        [dropped] = await find(archive, "drop table `kiosk`.`orders`")
    assert len(archive_files(archive)) > 1
    moment, gtid = dropped[:25], dropped.split()[2]
    assert abs((datetime.now().astimezone() - datetime.fromisoformat(moment)).total_seconds()) < TIMEOUT
    async with (
        running_service() as service,
        cluster_from(
            backup, "--archive", str(archive), "--until", gtid, database=database_keys(service)
        ) as restored,
    ):
        [orders] = await run(restored, 2, ["SELECT * FROM kiosk.orders ORDER BY id"])
        assert orders == ((1, "tea", 1), (2, "Käse", 2), (3, "bread", 3))
        owners = await restored.run_on(await restored.wait_writable(), OWNERS)
        assert owners == [
            (("app@%", "changed", "ENABLED"),),
            (("app", "Y"),),
            ((TALK.partition("\n")[2].encode(),),),
        ]
        [users] = await restored.run_on(1, [USERS])
        assert ("keeper", "%") in users
        assert [users] == await cluster.run_on(other, [USERS])
        assert await restored.query(1, "SELECT @@datadir") == ((f"{service.data}/",),)
        assert service.data.stat().st_mode == service.data.with_name(f"data{ASIDE}").stat().st_mode
