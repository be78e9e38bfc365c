"""What the steps and the roles of a database's lifecycle have in common."""

from dataclasses import dataclass

from wolfscale.replication.feed.barriers import FeedBarriers
from wolfscale.replication.feed.feed import Feed
from wolfscale.replication.lifecycle.ddl_throttle import DdlThrottle
from wolfscale.replication.lifecycle.first_database import Application
from wolfscale.replication.lifecycle.global_settings import GlobalSettings
from wolfscale.replication.lifecycle.lost_rows import EmptiedTables
from wolfscale.replication.lifecycle.statistics import LifecycleStatistics
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.demand import Demand
from wolfscale.replication.mariadb.held_up import HeldUp
from wolfscale.replication.mariadb.process import Account
from wolfscale.replication.members.cluster import Cluster
from wolfscale.replication.recovery.durable_intent_mark import DurableIntentMark
from wolfscale.replication.recovery.node_record import RecordStore
from wolfscale.replication.recovery.open_intents import OpenIntents


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseContext:
    """One member's database and what it is embedded in.

    Attributes:
        cluster: the node and its peers.
        database: the server.
        records: the node's durable record of it.
        feed: what the server replicates from.
        feed_login: the account that the feed asks for.
        barriers: what the feed waits for.
        intent_mark: the one on the disk.
        intents: which sessions they stand for.
        definitions: has such statements wait for the followers.
        emptied_tables: those whose rows were lost when the server was started.
        settings: global variables that clients have set for the cluster.
        application: what the primary creates when it does not exist.
        statistics: what is counted.
        applied_demand: renewed by who waits until the server has applied something.
        held_up: whose lock keeps the server from writing.
        probe_seconds: silence after which a primary must prove that it makes progress, and the time it has.
        max_lag_seconds: the best follower's backlog above which a primary's commits are slowed.
    """

    cluster: Cluster
    database: Database
    records: RecordStore
    feed: Feed
    feed_login: Account
    barriers: FeedBarriers
    intent_mark: DurableIntentMark
    intents: OpenIntents
    definitions: DdlThrottle
    emptied_tables: EmptiedTables
    settings: GlobalSettings
    application: Application
    statistics: LifecycleStatistics
    applied_demand: Demand
    held_up: HeldUp
    probe_seconds: float
    max_lag_seconds: float
