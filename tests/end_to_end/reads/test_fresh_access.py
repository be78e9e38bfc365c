"""Logins, USE and SET ROLE on a follower see the account statements that another node has acknowledged."""

import itertools
from contextlib import closing, contextmanager

import pymysql
import pytest
import trio
from pymysql.constants import COMMAND

from tests.support.cluster.proxy import rows
from tests.support.waiting import until_blocking

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 1}}
NUMBERS = itertools.count()


class Tenant:
    """A tenant has an account without a password, a role and a database, and connects to a follower."""

    def __init__(self, cluster, leader, owner):
        self.cluster, self.leader, self.owner = cluster, leader, owner
        self.follower = cluster.followers(leader)[0]
        self.name = f"tenant{next(NUMBERS)}"

    def change(self, *statements):
        """Run statements through the leader, with the tenant's name for each `$`."""
        for sql in statements:
            rows(self.owner, sql.replace("$", self.name))

    def connect(self, **options):
        options = {"user": self.name, "password": "", "database": None, "ssl_disabled": True} | options
        return self.cluster.clients.connect(self.follower, **options)

    @property
    def on_leader(self):
        """Return how many connections the account has on the leader's MariaDB."""
        sql = f"SELECT id FROM information_schema.PROCESSLIST WHERE user = '{self.name}'"
        return len(trio.run(self.cluster.query, self.leader, sql))

    @contextmanager
    def held(self):
        """Keep the follower from applying anything, by locking a row that it must change first."""
        trio.run(self.cluster.wait_level)
        with closing(trio.run(self.cluster.admin, self.follower)) as admin:
            rows(admin, "BEGIN")
            rows(admin, f"SELECT n FROM {self.name}.brake FOR UPDATE")
            self.change("UPDATE $.brake SET n = n + 1")
            yield
            assert rows(admin, f"SELECT n FROM {self.name}.brake FOR UPDATE") == [(0,)]
        trio.run(self.cluster.wait_level)


@pytest.fixture
def tenant(cluster):
    leader = trio.run(cluster.wait_writable)
    with cluster.clients.connect(leader) as owner:
        found = Tenant(cluster, leader, owner)
        found.change(
            "CREATE DATABASE $",
            "CREATE TABLE $.brake (id INT PRIMARY KEY, n INT) SELECT 1 id, 0 n",
            "CREATE TABLE $.orders (id INT PRIMARY KEY) SELECT 1 id",
            "CREATE USER $",
            "CREATE ROLE $role",
            "GRANT $role TO $",
            "GRANT SELECT, INSERT ON $.* TO $",
        )
        trio.run(cluster.wait_level)
        yield found


def refused(errno):
    return pytest.raises(pymysql.MySQLError, match=rf"^\(({errno}),")


def change_user(client, name):
    """Send COM_CHANGE_USER for an account without a password."""
    client._execute_command(COMMAND.COM_CHANGE_USER, name.encode() + b"\0\0\0\x2d\0mysql_native_password\0\0")
    if client._read_packet().is_auth_switch_request():
        client.write_packet(b"")
        client._read_packet()


@pytest.mark.parametrize(
    ("change", "errno"),
    [
        ("DROP USER $", "1045|1698"),
        ("ALTER USER $ IDENTIFIED BY 'new'", 1045),
        ("ALTER USER $ ACCOUNT LOCK", 4151),
    ],
)
def test_login_after_an_account_statement_is_refused(tenant, change, errno):
    with tenant.cluster.clients.connect(tenant.follower) as other, tenant.connect() as pooled, tenant.held():
        pooled._execute_command(COMMAND.COM_QUIT, b"")
        tenant.change(change)
        with refused(errno):
            tenant.connect()
        with refused(errno):
            change_user(other, tenant.name)


def test_new_password_account_and_database_work_at_once(tenant):
    with tenant.cluster.clients.connect(tenant.follower) as other, tenant.held():
        tenant.change("ALTER USER $ IDENTIFIED BY 'new'", "CREATE USER $new")
        tenant.change("CREATE DATABASE $new", "GRANT SELECT ON $new.* TO $")
        tenant.connect(password="new", database=f"{tenant.name}new").close()
        change_user(other, f"{tenant.name}new")
        assert rows(other, "SELECT CURRENT_USER()") == [(f"{tenant.name}new@%",)]


def test_use_and_set_role_follow_grants_and_revokes(tenant):
    connect, name = tenant.connect, tenant.name
    with connect() as a, connect() as b, connect() as c, connect() as d, connect() as report:
        rows(report, "START TRANSACTION READ ONLY")
        with tenant.held():
            tenant.change("REVOKE ALL ON $.* FROM $", "REVOKE $role FROM $")
            tenant.change("CREATE DATABASE $new", "GRANT SELECT ON $new.* TO $")
            with refused(1044):
                a.select_db(name)
            for client in (b, report):
                with refused(1044):
                    rows(client, f"USE {name}")
            with refused(1959):
                rows(c, f"SET ROLE {name}role")
            for client in (d, report):
                rows(client, f"USE {name}new")
            rows(report, "COMMIT")
            assert rows(report, "SELECT DATABASE()") == [(f"{name}new",)]


def test_local_connection_that_opens_later_keeps_no_revoked_privilege(tenant):
    tenant.change("GRANT SELECT ON *.* TO $", "REVOKE ALL ON $.* FROM $")
    with tenant.held():
        tenant.change("REVOKE SELECT ON *.* FROM $")
        client = tenant.connect()
        rows(client, "SELECT 1")
    with client, refused(1142):
        rows(client, f"SELECT * FROM {tenant.name}.orders")


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("SELECT 1", "SELECT 1"),
        ("SELECT 1", "SELECT FOUND_ROWS()"),
        ("START TRANSACTION READ ONLY", "SELECT 1"),
    ],
)
def test_restored_use_keeps_no_revoked_privilege(tenant, before, after):
    with tenant.connect() as client:
        rows(client, before)
        with tenant.held():
            tenant.change("REVOKE SELECT ON $.* FROM $")
            client.select_db(tenant.name)
            assert rows(client, after) == [(1,)]
        with refused(1142):
            rows(client, "SELECT * FROM orders")


def test_changes_of_other_tables_send_nothing_to_the_leader(tenant):
    def stays_local():
        with tenant.connect() as client:
            client.select_db(tenant.name)
            rows(client, f"SET ROLE {tenant.name}role")
            client._execute_command(COMMAND.COM_FIELD_LIST, b"orders\0")
            assert [client._read_packet().is_eof_packet() for _ in range(2)] == [False, True]
            client._execute_command(COMMAND.COM_STMT_PREPARE, f"SELECT id FROM orders t{next(NUMBERS)}")
            client._read_packet()
            return not tenant.on_leader

    until_blocking(stays_local)
    with tenant.held():
        tenant.change("CREATE TABLE $.other (id INT PRIMARY KEY)")
        until_blocking(stays_local)
