"""`wolfscale account` heeds the server's rules for passwords, and gives the log only hashes."""

from pathlib import Path

import pytest
import trio

from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.proxy import rows
from tests.support.cluster.under_test import ClusterUnderTest
from wolfscale.cli.common.exits import Exit
from wolfscale.replication.lifecycle.first_database import password_hash

pytestmark = pytest.mark.cluster

RULES = {"digits": 15, "letters_same_case": 1, "other_characters": 1, "minimal_length": 50}
SETTINGS = {
    "database": {
        "options": [
            "--plugin-load-add=simple_password_check;password_reuse_check",
            # The test's own account needs lax rules.
            *(f"--simple-password-check-{rule}=0" for rule in RULES),
            "--general-log",
            "--general-log-file=general.log",
        ]
    },
    "wal": {"compression": False},
}
FIRST, SECOND = (f"{word}-it's-\\-é-" + "1234567890" * 4 for word in ("First", "Second"))


async def account(
    cluster: ClusterUnderTest, tmp_path: Path, password: str, *arguments: str
) -> tuple[int, str]:
    (tmp_path / "word").write_text(password)
    options = "--password-file", str(tmp_path / "word"), *config_of(cluster, 2)
    code, _, words = await wolfscale("account", *arguments, *options)
    return code, " ".join(words.split())


async def test_only_a_password_that_passes_the_rules_is_taken(
    cluster: ClusterUnderTest, tmp_path: Path
) -> None:
    async def logs_in(password: str) -> None:
        def ask() -> None:
            with cluster.clients.connect(3, user="ann", password=password.encode(), database="shop") as ann:
                assert list(rows(ann, "SELECT CURRENT_USER()")) == [("ann@%",)]

        await cluster.wait_level()
        await trio.to_thread.run_sync(ask)

    for number in cluster.numbers:
        await cluster.run_on(
            number, [f"SET GLOBAL simple_password_check_{k} = {v}" for k, v in RULES.items()]
        )
    general_log = cluster.node(await cluster.wait_writable()).data_dir / "mysql" / "general.log"
    create = "create", "ann", "--database", "shop", "--administrator", "--superuser", "--replica"
    code, words = await account(cluster, tmp_path, "Too-short-1", *create)
    assert code == Exit.FAILED
    assert "rules for passwords refuse this one" in words
    assert "simple_password_check_minimal_length = 50" in words
    assert "Too-short" not in words
    left = await cluster.on_writable(
        ["SELECT 1 FROM mysql.user WHERE User = 'ann'", "SHOW SCHEMAS LIKE 'shop'"]
    )
    assert left == [(), ()]
    assert await account(cluster, tmp_path, FIRST, *create) == (Exit.OK, "")
    await logs_in(FIRST)
    for refused in ("Too-short-1", FIRST):
        code, words = await account(cluster, tmp_path, refused, "password", "ann")
        assert (code, "rules for passwords" in words) == (Exit.FAILED, True)
    assert await account(cluster, tmp_path, SECOND, "password", "ann") == (Exit.OK, "")
    await logs_in(SECOND)
    await assert_identical(cluster)
    logged = b"".join(path.read_bytes() for path in (cluster.node(3).data_dir / "wal").iterdir())
    assert password_hash(SECOND).encode() in logged
    assert [word for word in (b"First-", b"Second-", b"Too-short") if word in logged] == []
    assert [
        line for line in general_log.read_bytes().splitlines() if b"GLOBAL" in line and b"'ann'" in line
    ] == []
    code, words = await account(cluster, tmp_path, FIRST, "create", "o'brien", "--replica")
    assert (code, "has a quote or a backslash" in words) == (Exit.FAILED, True)
