"""Readers outside a cluster follow its log with this account, and begin with this copy."""

import os
import subprocess

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.mariadb import ScratchMariaDB
from wolfscale.demo.accounts import PASSWORD as APP_PASSWORD
from wolfscale.replication.lifecycle.first_database import password_hash, replica_statement

PASSWORD = "secret"
ACCOUNT = (replica_statement("outside", password_hash(PASSWORD)),)
"""As `wolfscale account create outside --replica` makes it."""


def copy(cluster: ClusterUnderTest, number: int, replica: ScratchMariaDB) -> None:
    """As documented: the accounts, to whom views belong, a dump that names its GTID position, the events.

    Rights on tables that are not there yet are errors at first. The second dump has them too.
    """
    client = ["mariadb", "--no-defaults", f"-S{replica.socket_path}", "-uroot"]
    dump = ["mariadb-dump", "--no-defaults", "--skip-ssl", "-h127.0.0.1", "-uoutside"]
    dump.append(f"-P{cluster.node(number).mysql_port}")
    everything = ["--all-databases", "--single-transaction", "--skip-add-locks", "--gtid", "--master-data=1"]
    with cluster.clients.connect(number) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT event_schema FROM information_schema.events UNION SELECT 'demo'")
        schemas = [schema for (schema,) in cursor.fetchall()]
    events = [
        "-uapp",
        "--events",
        "--no-data",
        "--no-create-info",
        "--skip-triggers",
        "--databases",
        *schemas,
    ]
    for what, force in ((["--system=users", "--insert-ignore"], ["--force"]), (everything, []), (events, [])):
        environment = os.environ | {"MYSQL_PWD": APP_PASSWORD if what is events else PASSWORD}
        with subprocess.Popen([*dump, *what], stdout=subprocess.PIPE, env=environment) as dumping:
            subprocess.run(
                [*client, *force], stdin=dumping.stdout, check=not force, capture_output=bool(force)
            )
        assert dumping.returncode == 0
