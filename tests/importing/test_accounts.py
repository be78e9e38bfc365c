"""Accounts come along with their privileges in the imported databases, and with no others."""

import itertools
import re

import pymysql
import pytest
from msgspec.structs import replace

from tests.importing.pair import running_pair
from wolfscale.importing.accounts import account_findings, copy_accounts, drop_accounts, new_accounts
from wolfscale.importing.commands.account_history import name_restrictions, read_history
from wolfscale.importing.commands.cluster import Cluster
from wolfscale.importing.commands.start import refresh_accounts
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.grant_patterns import deciding
from wolfscale.importing.grant_tables import named
from wolfscale.importing.records import TABLE, Phase, Plan, storing

pytestmark = pytest.mark.mariadb

RESERVED = ["node"]
ACCOUNTS = "SELECT User, Host FROM mysql.global_priv ORDER BY 1, 2"


@pytest.fixture(scope="module")
def pair():
    with running_pair() as running:
        running.on_both("CREATE DATABASE other", "CREATE TABLE other.t (a INT)")
        yield running


@pytest.fixture(autouse=True)
def _without_earlier_accounts(pair):
    before = pair.on_both(ACCOUNTS)
    yield
    for server, kept in zip((pair.old, pair.new), before, strict=True):
        for user, host in set(server.execute(ACCOUNTS)) - set(kept):
            server.execute(f"DROP {'USER' if host else 'ROLE'} {named((user, host))}")


class Import:
    """The steps of the commands that concern accounts."""

    def __init__(self, pair, *databases):
        self.pair = pair
        self.cluster = Cluster(
            target=pair.target,
            owner=pair.target,
            secret=b"s" * 32,
            reserved=RESERVED,
            check_closable=None,
            wait_closed=None,
        )
        self.plan = Plan(id="1", phase=Phase.COPYING, address="", databases=databases, sealed=b"")

    async def start(self):
        self.pair.new.execute(f"DELETE FROM {TABLE}", storing(self.plan))
        assert await self.refresh() == ""
        self.plan = replace(self.plan, phase=Phase.FOLLOWING)
        self.pair.new.execute(storing(self.plan))
        return self

    async def refresh(self):
        """Return what a finish would say afterwards."""
        async with await self.pair.source.connect() as source:
            self.plan = await refresh_accounts(self.cluster, self.plan, source)
        said = []
        await name_restrictions(self.cluster, self.plan, said.append)
        return "\n".join(said)

    async def cancel(self):
        await drop_accounts(self.pair.target, self.plan.accounts, await read_history(self.cluster))


def make_databases(pair, *names):
    for name in names:
        pair.on_both(f"CREATE DATABASE {name}", f"CREATE TABLE {name}.t (a INT)")


def run_printed(server, text):
    server.execute(*(each for line in re.findall(r"(?m)^    (.*);$", text) for each in line.split("; ")))


def listed(notes, words):
    [problem] = [problem for problem, *_ in notes if words in problem.splitlines()[0]]
    return [line.strip() for line in problem.splitlines()[1:]]


def users_in(notes, words):
    return set(re.findall(r"`(\w*)`@", " ".join(listed(notes, words))))


def everything(server):
    return {name: shown(server, named(name)) for name in server.execute(ACCOUNTS) if name[0] != "root"}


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
    notes = await findings(pair, "app")
    assert listed(notes, "the definer `root`@`localhost`") == []
    assert listed(notes, "certificate") == [f"{odd}: REQUIRE ISSUER '/CN=b' AND SUBJECT '/CN=a'"]
    assert users_in(notes, "roles will not be imported") >= {"stranger", "root"}
    assert users_in(notes, "locked") >= {"web", "author"}
    assert "author" in users_in(notes, "have conditions")
    assert not any(blocks for *_, blocks in notes)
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
    assert users_in(notes, "rewritten") == {"everywhere", "tenant", "plain", "local"}
    assert "new: GRANT INSERT ON `my\\_shop`.* TO `plain`@`%`" in listed(notes, "rewritten")
    assert "GRANT ALL PRIVILEGES ON *.* TO `everywhere`@`%` WITH GRANT OPTION" in listed(notes, "rewritten")
    assert "GRANT ALL PRIVILEGES ON `other`.* TO `two`@`%`" in listed(notes, "grants will not")
    assert users_in(notes, "no usable password") == {"local", "root"}
    assert users_in(notes, "grants will not") >= {"node", ""}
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
        "GRANT team TO dangling",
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


def test_deciding_pattern_is_the_one_that_the_server_takes(pair):
    make_databases(pair, "ab_cd")
    patterns = [
        "ab_cd",
        r"ab\_cd",
        r"ab\_cd%",
        r"a_\_cd",
        "ab___",
        "ab%",
        "%cd",
        "ab_%",
        "a%c%",
        r"ab\_%",
        "%",
    ]
    for reads, other in itertools.combinations(patterns, 2):
        pair.old.execute(
            "CREATE OR REPLACE USER ranked IDENTIFIED BY 'p'",
            f"GRANT SELECT ON `{reads}`.* TO ranked",
            f"GRANT INSERT ON `{other}`.* TO ranked",
        )
        taken = reads if allowed(pair.old, "ranked", "SELECT * FROM ab_cd.t") else other
        assert deciding([reads, other], "ab_cd") == taken, (reads, other)


async def test_later_grants_and_revokes_have_the_effect_that_they_have_on_the_source(pair):
    make_databases(pair, "web_one", "web_two")
    patterns = ["web_one", r"web\_one", r"web\_%", "web%"]
    users = {f"u{number}": each for number, each in enumerate(itertools.product(patterns, repeat=2))}
    for user, (first, _) in users.items():
        pair.old.execute(f"GRANT SELECT ON `{first}`.* TO {user} IDENTIFIED BY 'p'")
    await Import(pair, "web_one", "web_two").start()
    for user, (first, later) in users.items():
        for change in (f"GRANT INSERT ON `{later}`.* TO {user}", f"REVOKE ALL ON `{first}`.* FROM {user}"):
            pair.on_both(change)
            for use in (
                "SELECT * FROM web_one.t",
                "INSERT INTO web_one.t VALUES (1)",
                "SELECT * FROM web_two.t",
            ):
                assert allowed(pair.new, user, use) == allowed(pair.old, user, use), (change, use)


async def test_grant_that_an_older_release_has_escaped_is_respelled_without_a_word(pair):
    make_databases(pair, "half_way")
    pair.old.execute("GRANT SELECT ON half_way.* TO web IDENTIFIED BY 'p'")
    begun = await Import(pair, "half_way").start()
    pair.new.execute(
        "REVOKE ALL ON half_way.* FROM web",
        r"GRANT SELECT ON `half\_way`.* TO web",
        f"DELETE FROM {TABLE} WHERE name = 'accounts'",
    )
    assert await begun.refresh() == ""
    assert shown(pair.new, "web") == shown(pair.old, "web")


async def test_second_import_extends_the_accounts_of_the_first_and_its_cancel_restores_them(pair):
    make_databases(pair, "first", "second")
    pair.old.execute(
        "CREATE ROLE readers, writers",
        *(f"CREATE USER {user} IDENTIFIED BY 'p'" for user in ("web", "clerk", "rotated")),
        "GRANT ALL ON *.* TO mysql@'10.0.0.1' IDENTIFIED BY 'p'",
        "GRANT SELECT ON first.* TO web, readers, rotated",
        "GRANT SELECT ON second.t TO web, readers, rotated",
        "GRANT INSERT ON second.* TO writers",
        "GRANT readers TO clerk",
        "SET DEFAULT ROLE readers FOR clerk",
        "GRANT writers TO web",
        "SET DEFAULT ROLE writers FOR web",
    )
    for name in ("first", "second"):
        pair.on_both(f"CREATE DEFINER = mysql@'10.0.0.1' VIEW {name}.v AS SELECT * FROM {name}.t")
    await Import(pair, "first").start()
    pair.old.execute("GRANT readers TO late IDENTIFIED BY 'p'", "SET DEFAULT ROLE readers FOR late")
    pair.new.execute("ALTER USER rotated IDENTIFIED BY 'q'", "GRANT SELECT ON other.* TO readers")
    late, rotated = [each for each in await findings(pair, "second") if each[2]]
    assert "`late`@`%` would get the cluster's role" in late[0]
    pair.new.execute("REVOKE SELECT ON other.* FROM readers")
    with pytest.raises(ImportFailed, match="another password hash"):
        await Import(pair, "second").start()
    run_printed(pair.new, rotated[1])
    notes = await findings(pair, "second")
    assert not any(blocks for *_, blocks in notes)
    assert users_in(notes, "already has") == {"web", "clerk", "rotated", "mysql"}
    before = everything(pair.new)

    second = await Import(pair, "second").start()
    assert pair.new.execute("SELECT * FROM first.v, second.v") == ()
    assert all(
        allowed(pair.new, user, "SELECT * FROM first.t, second.t") for user in ("web", "clerk", "late")
    )
    assert allowed(pair.new, "web", "INSERT INTO second.t VALUES (1)")
    pair.old.execute("DROP USER web")
    said = await second.refresh()
    assert not allowed(pair.new, "web", "SELECT * FROM second.t")
    assert allowed(pair.new, "web", "SELECT * FROM first.t")
    run_printed(pair.new, said)
    assert allowed(pair.new, "web", "INSERT INTO second.t SELECT * FROM second.t")
    await second.cancel()
    assert everything(pair.new) == before


async def test_restrictions_after_the_copy_are_taken_over_and_named_with_what_undoes_them(pair):
    make_databases(pair, "till_db")
    pair.on_both("SET sql_mode = ORACLE", "CREATE PACKAGE till_db.k AS PROCEDURE b; END")
    fences = [
        "ALTER USER {} ACCOUNT LOCK",
        "ALTER USER {} PASSWORD EXPIRE",
        "ALTER USER {} PASSWORD EXPIRE INTERVAL 1 DAY",
        "ALTER USER {} IDENTIFIED BY 'q'",
        "ALTER USER {} IDENTIFIED VIA unix_socket",
        "ALTER USER {} REQUIRE X509",
        "ALTER USER {} WITH MAX_USER_CONNECTIONS -1",
        "REVOKE INSERT ON till_db.* FROM {}",
        "REVOKE ALL, GRANT OPTION FROM {}",
        "REVOKE cashier FROM {}",
        "SET DEFAULT ROLE NONE FOR {}",
        "DROP USER {}",
    ]
    users = [f"u{number}" for number in range(len(fences))]
    pair.old.execute("CREATE ROLE cashier", "GRANT DELETE ON till_db.* TO cashier")
    for user in (*users, "released"):
        pair.old.execute(
            f"GRANT SELECT, INSERT ON till_db.* TO {user} IDENTIFIED BY 'p'",
            f"GRANT UPDATE (a) ON till_db.t TO {user}",
            f"GRANT cashier TO {user}",
            f"SET DEFAULT ROLE cashier FOR {user}",
            "SET sql_mode = ORACLE",
            f"GRANT EXECUTE ON PACKAGE till_db.k TO {user}",
        )
    pair.old.execute("CREATE USER retired ACCOUNT LOCK", "GRANT SELECT ON till_db.* TO retired")
    begun = await Import(pair, "till_db").start()
    before = everything(pair.new)
    pair.old.execute(
        *map(str.format, fences, users, strict=False),
        "GRANT SELECT ON till_db.* TO late IDENTIFIED BY 'p'",
        "ALTER USER late, released ACCOUNT LOCK",
    )
    assert "`released`@`%` is locked" in await begun.refresh()
    pair.old.execute("ALTER USER released ACCOUNT UNLOCK")
    said = await begun.refresh()
    assert set(re.findall(r"-- `(\w+)`", said)) == {*users, "late"}
    after = everything(pair.new)
    assert {name[0] for name in before if after.get(name) != before[name]} == set(users)
    run_printed(pair.new, said)
    assert allowed(pair.new, "late", "SELECT * FROM till_db.t")
    pair.new.execute("DROP USER late")
    assert everything(pair.new) == before
