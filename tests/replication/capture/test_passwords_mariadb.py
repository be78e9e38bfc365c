"""The log has hashes for passwords, and a replica gets the same accounts from it as the primary has."""

import contextlib
import random
from collections.abc import Iterator

import pytest

from tests.support.mariadb import ScratchMariaDB
from tests.support.replication.memory_log import MemoryLog
from tests.support.replication.servers import (
    PRIMARY,
    TERM,
    applied,
    capturing,
    follow,
    replica_arguments,
    run,
    serving_binlog,
)
from wolfscale.mysql.errors import ServerError

pytestmark = pytest.mark.mariadb

SECRET = b"Secret-1"
"""Every password that a validation plugin should accept begins with this."""
ENDINGS = (b"", b"''", b'""', b"\\\\", b"\\n\\%", b"\\0", b"\xc3\xa9", b"\x95\\", b" */ ", b"x" * 70)
CREDENTIALS = (
    b"IDENTIFIED BY %b",
    b"identified/**/by%b",
    b"/*!100000 IDENTIFIED BY */ %b",
    b"IDENTIFIED VIA mysql_native_password USING PASSWORD(%b)",
    b"IDENTIFIED WITH 'ed25519' AS /*! PASSWORD */ (%b)",
    b"IDENTIFIED VIA unix_socket OR ED25519 USING PASSWORD(%b)",
)
STATEMENTS = (
    b"CREATE USER %b",
    b"CREATE OR REPLACE USER %b PASSWORD EXPIRE NEVER",
    b"CREATE USER IF NOT EXISTS %b",
    b"ALTER USER %b",
    b"ALTER USER IF EXISTS %b ACCOUNT LOCK",
    b"GRANT SELECT ON *.* TO %b",
    b"SET STATEMENT max_statement_time = 99 FOR GRANT INSERT ON test.* TO %b WITH GRANT OPTION",
)
ACCOUNTS = (
    "SELECT GROUP_CONCAT(User, JSON_REMOVE(Priv, '$.password_last_changed') ORDER BY User) "
    "FROM mysql.global_priv WHERE User LIKE 'u_'"
)


def generated(chance: random.Random) -> Iterator[bytes]:
    """Yield the settings of a session, and a statement about accounts in one of the ways to send it."""
    mode = chance.choice([b"", b"", b"NO_BACKSLASH_ESCAPES", b"ANSI_QUOTES"])
    yield b"SET NAMES %b, sql_mode = '%b'" % (chance.choice([b"utf8mb4", b"latin1", b"sjis"]), mode)

    def account() -> bytes:
        password = chance.choice([SECRET + chance.choice(ENDINGS)] * 4 + [b"weak", b""])
        quote = chance.choice([b"'", b"'", b'"'])
        return b"u%d " % chance.randrange(4) + chance.choice(CREDENTIALS) % (quote + password + quote)

    sql = chance.choice(STATEMENTS) % b", ".join(account() for _ in range(chance.choice([1, 1, 2])))
    built = b"EXECUTE IMMEDIATE x'%b'" % sql.hex().encode()
    others = [b"DROP USER u%d" % chance.randrange(4), b"SET PASSWORD FOR u1 = PASSWORD('%b')" % SECRET]
    yield chance.choice([sql, sql, sql, built, b"BEGIN NOT ATOMIC %b; END" % sql, chance.choice(others)])


@pytest.mark.parametrize("validation", ["", "simple_password_check", "password_reuse_check"])
async def test_replica_gets_the_primarys_accounts_without_their_passwords(validation: str) -> None:
    plugins = [f"--plugin-load-add={name}" for name in ("auth_ed25519", validation) if name]
    log, chance, hashed = MemoryLog(term=TERM), random.Random(7), 0
    async with (
        ScratchMariaDB(arguments=[*PRIMARY, *plugins]) as primary,
        ScratchMariaDB(arguments=[*replica_arguments(), *plugins]) as replica,
        capturing(primary, log) as capture,
        serving_binlog(log) as binlog_server,
        await primary.connect() as client,
    ):
        await follow(replica, binlog_server)
        for _ in range(40 if validation == "password_reuse_check" else 200):
            settings, sql = generated(chance)
            before, has_failed = log.commit_index, True
            await client.query(settings)
            with contextlib.suppress(ServerError):
                has_failed = bool((await client.query(sql)).warnings)
            if log.commit_index == before:
                # MariaDB does not log a statement that a refused password has ended halfway.
                if await run(replica, ACCOUNTS) != await run(primary, ACCOUNTS):
                    assert has_failed
                    await client.query("DROP USER IF EXISTS u0, u1, u2, u3")
                    await applied(replica, capture.captured.sequence)
                continue
            logged = b"".join(entry.data for entry in log.read(before + 1, log.commit_index, 1 << 20))
            may_be_refused = validation and (has_failed or b"IF EXISTS" in logged)
            if validation != "password_reuse_check" and not may_be_refused:
                assert SECRET not in logged, (settings, sql)
            hashed += b" PASSWORD '*" in logged
            await applied(replica, capture.captured.sequence)
            assert await run(replica, ACCOUNTS) == await run(primary, ACCOUNTS), (settings, sql)
    assert hashed == 0 if validation == "password_reuse_check" else hashed > 20
