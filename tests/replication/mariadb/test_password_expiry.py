"""The node's account outlives `default_password_lifetime`, even if it was created without an exemption."""

from dataclasses import replace

import pytest

from tests.support.external_service import external_service
from tests.support.single_server import OPTIONS, fresh_node
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.settings import Boot

pytestmark = pytest.mark.mariadb


async def assert_exempt_after_restart(database: Database, *, age_days: int) -> None:
    await database.query(
        "SET STATEMENT sql_log_bin=0 FOR UPDATE mysql.global_priv SET Priv = JSON_SET(Priv, "
        f"'$.password_lifetime', -1, '$.password_last_changed', UNIX_TIMESTAMP() - {age_days} * 86400) "
        "WHERE User = 'wolfscale'"
    )
    assert await database.stop()
    await database.start(Boot())
    assert "PASSWORD EXPIRE NEVER" in (await database.value("SHOW CREATE USER") or "")
    assert await database.binlog_position() is None


async def test_account_on_a_managed_server_is_exempted_before_and_after_it_expires() -> None:
    async with fresh_node() as node:
        node.server.options = replace(OPTIONS, extra=(*OPTIONS.extra, "--default-password-lifetime=60"))
        await node.database.start(Boot())
        await assert_exempt_after_restart(node.database, age_days=59)
        await assert_exempt_after_restart(node.database, age_days=61)


async def test_expired_account_on_an_external_server_with_password_rules_is_renewed() -> None:
    async with external_service() as service:
        service.configure_rightly(
            "default_password_lifetime = 60",
            "disconnect_on_expired_password = ON",
            "plugin_load_add = simple_password_check",
        )
        await service.database.start(Boot())
        await assert_exempt_after_restart(service.database, age_days=61)
