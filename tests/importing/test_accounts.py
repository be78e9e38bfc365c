"""Accounts come along with their privileges in the imported databases, and with no others."""

import pymysql
import pytest

from tests.importing.pair import running_pair
from wolfscale.importing.accounts import account_findings, copy_accounts, drop_accounts, new_accounts
from wolfscale.importing.errors import ImportFailed

pytestmark = pytest.mark.mariadb

RESERVED = ["node"]
ACCOUNTS = "SELECT User, Host FROM mysql.global_priv ORDER BY 1, 2"


@pytest.fixture(scope="module")
def pair():
    with running_pair() as running:
        running.on_both("CREATE DATABASE other", "CREATE TABLE other.t (a INT)")
        yield running


async def findings(pair, database):
    async with await pair.source.connect() as source, await pair.target.connect() as cluster:
        return await account_findings(source, cluster, [database], reserved=RESERVED)


async def copy(pair, database, owned):
    """Copy as an import does, and make sure that doing so again changes nothing."""
    async with await pair.source.connect() as source, await pair.target.connect() as cluster:
        owned |= set(await new_accounts(source, cluster, [database], reserved=RESERVED))
        await copy_accounts(source, pair.target, [database], owned=owned, reserved=RESERVED)
        before = pair.logged()
        await copy_accounts(source, pair.target, [database], owned=owned, reserved=RESERVED)
        assert pair.logged() == before


def shown(server, name):
    """An account as the server shows it; columns are listed in any order."""
    queries = [f"SHOW GRANTS FOR {name}", *([f"SHOW CREATE USER {name}"] if "@" in name else [])]
    return sorted(sorted(line.split()) for query in queries for (line,) in server.execute(query))


def allowed(server, user, statement, password="p"):
    try:
        with server.pymysql(user=user, password=password, tcp=True) as connection:
            connection.cursor().execute(statement)
    except pymysql.OperationalError as error:
        if error.args[0] not in (1044, 1045, 1142, 1227):
            raise
        return False
    return True


async def test_owned_accounts_become_and_stay_what_they_are_on_the_source(pair):
    objects = (
        "CREATE DATABASE app",
        "CREATE TABLE app.t (a INT, `b c` INT)",
        "CREATE PROCEDURE app.p() DO 1",
    )
    odd = "`o'``x`@`10.%`"
    pair.old.execute(
        *objects,
        "CREATE ROLE reads_app, staff, unrelated",
        "GRANT SELECT ON app.* TO reads_app",
        "GRANT reads_app TO staff",
        "CREATE USER web, clerk, leaver, stranger IDENTIFIED BY 'p'",
        "ALTER USER web IDENTIFIED BY 'p' PASSWORD EXPIRE",
        "GRANT SELECT, SELECT (a), UPDATE (`b c`), DELETE HISTORY ON app.t TO web WITH GRANT OPTION",
        "GRANT EXECUTE ON PROCEDURE app.p TO web, leaver",
        "GRANT staff TO clerk WITH ADMIN OPTION",
        "SET DEFAULT ROLE staff FOR clerk",
        f"CREATE USER {odd} IDENTIFIED BY 'p' REQUIRE SUBJECT '/CN=a' AND ISSUER '/CN=b' "
        "WITH MAX_USER_CONNECTIONS 3 MAX_STATEMENT_TIME 1.5 ACCOUNT LOCK PASSWORD EXPIRE INTERVAL 9 DAY",
        f"GRANT ALL ON app.* TO {odd}",
        "CREATE USER author@localhost ACCOUNT LOCK",
        "CREATE DEFINER = author@localhost VIEW app.v AS SELECT 1",
    )
    pair.new.execute("GRANT ALL ON *.* TO owner IDENTIFIED BY 'p' WITH GRANT OPTION")
    before, owned = pair.new.execute(ACCOUNTS), set()
    [(problem, _, blocks)] = await findings(pair, "app")
    assert "the definer `root`@`localhost`" in problem
    assert not blocks
    await copy(pair, "app", owned)
    assert {user for user, _ in owned} == {"reads_app", "staff", "web", "clerk", "leaver", "o'`x", "author"}
    pair.new.execute(*objects)
    names = ["reads_app", "staff", "web@'%'", "clerk@'%'", odd, "author@localhost"]
    for changes in (
        [],
        [
            "DROP USER leaver",
            "ALTER USER web IDENTIFIED BY 'p'",
            "REVOKE SELECT, GRANT OPTION ON app.t FROM web",
            "GRANT SELECT (a) ON app.t TO web",
            "REVOKE EXECUTE ON PROCEDURE app.p FROM web",
            "REVOKE ADMIN OPTION FOR staff FROM clerk",
            "SET DEFAULT ROLE NONE FOR clerk",
            "REVOKE reads_app FROM staff",
            f"ALTER USER {odd} IDENTIFIED BY 'q' REQUIRE SSL WITH MAX_USER_CONNECTIONS 0 ACCOUNT UNLOCK",
            f"REVOKE DROP ON app.* FROM {odd}",
        ],
    ):
        pair.old.execute("DO 0", *changes)
        await copy(pair, "app", owned)
        assert [shown(pair.new, name) for name in names] == [shown(pair.old, name) for name in names]
    assert allowed(pair.new, "owner", "GRANT staff TO web")
    assert ("leaver", "%") not in pair.new.execute(ACCOUNTS)
    await drop_accounts(pair.target, owned)
    assert pair.new.execute(ACCOUNTS) == before


async def test_wide_grants_hold_in_the_imported_database_alone(pair):
    users = ["everywhere", "tenant", "narrowed", "plain", "two"]
    pair.on_both(*(f"CREATE DATABASE {name}" for name in ("my_shop", "myxshop")))
    pair.on_both(*(f"CREATE TABLE {name}.t (a INT)" for name in ("my_shop", "myxshop")))
    pair.old.execute(
        *(f"CREATE USER {user} IDENTIFIED BY 'p'" for user in users),
        "GRANT ALL ON *.* TO everywhere WITH GRANT OPTION",
        "GRANT ALL ON `my%`.* TO tenant",
        "GRANT ALL ON `%`.* TO narrowed",
        "GRANT SELECT ON `my\\_%`.* TO narrowed",
        "GRANT INSERT ON my_shop.* TO plain",
        "GRANT SELECT ON `my\\_shop`.* TO two",
        "GRANT ALL ON other.* TO two",
        "CREATE USER local IDENTIFIED VIA unix_socket",
        "CREATE USER root@'%'",
        "CREATE DEFINER = root@'%' VIEW my_shop.v AS SELECT * FROM my_shop.t",
        "CREATE USER node, ''@'elsewhere'",
        "GRANT SELECT ON my_shop.* TO local, node, ''@'elsewhere'",
    )
    notes = await findings(pair, "my_shop")
    assert not any(blocks for *_, blocks in notes)
    assert {problem.split("`")[1] for problem, *_ in notes} == {*users[:3], "local", "root", "node", ""}
    owned = set()
    await copy(pair, "my_shop", owned)
    assert {user for user, _ in owned} == {*users, "local", "root"}
    for user in users:
        for statement in ("SELECT * FROM my_shop.t", "INSERT INTO my_shop.t VALUES (1)"):
            assert allowed(pair.new, user, statement) == allowed(pair.old, user, statement)
        for table in ("other.t", "myxshop.t", "mysql.db", "wolfscale.import_state"):
            assert not allowed(pair.new, user, f"SELECT * FROM {table}")
    assert not allowed(pair.new, "local", "DO 1", password="")
    assert "IDENTIFIED BY PASSWORD" in pair.new.execute("SHOW CREATE USER root@'%'")[0][0]
    pair.new.execute("ALTER USER local IDENTIFIED BY 'p'", "GRANT SELECT ON other.* TO local")
    await copy(pair, "my_shop", owned)
    assert allowed(pair.new, "local", "SELECT * FROM my_shop.t, other.t")
    pair.old.execute(*(f"DROP USER {user}" for user in users))
    await drop_accounts(pair.target, owned)


async def test_accounts_that_the_cluster_has_are_not_changed_and_block_unless_their_hash_is_equal(pair):
    pair.on_both(
        "CREATE DATABASE crm",
        "CREATE TABLE crm.t (a INT)",
        "CREATE USER same IDENTIFIED BY 'p'",
        "CREATE ROLE team",
    )
    pair.new.execute(
        "CREATE USER dangling, namesake, differs IDENTIFIED BY 'q'",
        "GRANT INSERT ON `c%`.* TO same",
    )
    pair.old.execute(
        "ALTER USER same ACCOUNT LOCK",
        "CREATE USER differs, namesake@'127.%' IDENTIFIED BY 'p'",
        "GRANT SELECT ON crm.* TO same, differs, namesake@'127.%', team",
        "CREATE DEFINER = dangling@'%' VIEW crm.v AS SELECT 1",
        "CREATE DEFINER = node@localhost VIEW crm.w AS SELECT 1",
        "CREATE VIEW crm.of_root AS SELECT 1",
    )
    blocking = {problem.split("`")[1] for problem, _, blocks in await findings(pair, "crm") if blocks}
    assert blocking == {"differs", "namesake", "team", "dangling", "node"}
    before = pair.logged()
    with pytest.raises(ImportFailed, match="already has"):
        await copy(pair, "crm", set())
    assert pair.logged() == before
    pair.old.execute("DROP USER differs, namesake@'127.%'", "DROP ROLE team")
    await copy(pair, "crm", set())
    assert allowed(pair.new, "same", "INSERT INTO crm.t SELECT * FROM crm.t")
