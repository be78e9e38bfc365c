"""A node's database parts are the MariaDB server, its binlog server and the task that manages both."""

import math
import secrets
from dataclasses import dataclass

from wolfscale.app.node.database import build_server
from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.bootstrap import creates_first_data
from wolfscale.cluster.cluster import NodeCluster
from wolfscale.cluster.http_sql.api_account import USER as API_USER
from wolfscale.config import Config
from wolfscale.config.reloader import Reloader
from wolfscale.config.sizes import Sizes
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.mariadb_versions import is_newer
from wolfscale.node.node import Node
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.comparison.verifier import Background
from wolfscale.replication.lifecycle.first_database import Application
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.lifecycle.tuning import Tuning
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.recovery.durable_ddl_marker import DurableDdlMarker
from wolfscale.replication.recovery.node_record import RECORD_FILE, RecordStore

BINLOG_SERVER_USER = "wolfscale_feed"


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseParts:
    """A node with a MariaDB server has these parts; a witness has none of them."""

    database: Database
    binlog_server: BinlogServer
    lifecycle: Lifecycle


def build_database_parts(
    reloader: Reloader, sizes: Sizes, node: Node, account: Account, announcement: Announcement, secret: bytes
) -> DatabaseParts | None:
    """Build a node's database parts without starting them; return None for a witness.

    Args:
        reloader: the owner of the node's configuration.
        sizes: the node's sizes, with that of the buffer pool.
        node: the Raft node, which has the log and the peers.
        account: the account with which the node logs in to its MariaDB.
        announcement: the object that adds the node's own status to the database's notice.
        secret: the cluster secret.

    Raises:
        ServerUnsupported: MariaDB is not installed, or cannot be run as required.
        RecordDamaged, OSError: the node's record of its database cannot be read.
    """
    config = reloader.current
    server = build_server(config, sizes, account, secret)
    if server is None:
        return None
    announcement.add_directory(server.data_directory)
    database = Database(
        server, apply_threads=config.database.apply_threads, two_phase_alter=config.database.two_phase_alter
    )
    records = RecordStore.open(config.data_dir / RECORD_FILE)
    login = Account(user=BINLOG_SERVER_USER, password=secrets.token_hex(16))

    async def before_non_transactional(gtid: Gtid, index: int) -> None:
        await lifecycle.binlog_server_barriers.before_non_transactional(gtid, index)

    async def after_non_transactional(gtid: Gtid, index: int) -> None:
        await lifecycle.binlog_server_barriers.after_non_transactional(gtid, index)
        lifecycle.report_checkpoint()

    binlog_server = BinlogServer(
        node.log,
        user=login.user,
        password=login.password,
        before_non_transactional=before_non_transactional,
        after_non_transactional=after_non_transactional,
        applies=lambda version: not is_newer(version, database.version),
    )
    lifecycle = Lifecycle(
        cluster=NodeCluster(node, complete=announcement.complete, wants_vote=config.node.voter),
        database=database,
        records=records,
        binlog_server=binlog_server,
        binlog_server_login=login,
        ddl_marker=DurableDdlMarker(records),
        application=_application(config),
        probe_seconds=config.cluster.election_timeout_ms / 1000,
        tuning=lambda: tuning_of(reloader.current),
        is_full=lambda: announcement.is_full,
        side_tasks=announcement.side_tasks,
        bootstraps=lambda: creates_first_data(node),
    )
    return DatabaseParts(database=database, binlog_server=binlog_server, lifecycle=lifecycle)


def tuning_of(config: Config) -> Tuning:
    """Return the limits that a configuration sets on the work of a member's database."""
    cluster = config.cluster
    return Tuning(
        max_lag_seconds=cluster.flow_control_lag_ms / 1000 or math.inf,
        clone_bytes_per_second=cluster.clone_mb_per_second << 20,
        background=Background(
            share=cluster.verify_percent / 100, interval_seconds=cluster.verify_interval_seconds
        ),
        statement_text_bytes=cluster.statement_text_bytes,
    )


def _application(config: Config) -> Application:
    database = config.database
    password = database.application_password
    return Application(
        database=database.database,
        user=database.application_user,
        password=password.get_secret_value() if password is not None else "",
        cluster_accounts=(API_USER,),
    )
