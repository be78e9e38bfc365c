"""This module lists a node's side tasks, which are the tasks whose failure does not end the node."""

from functools import partial

import trio

from wolfscale.app.database_parts import DatabaseParts
from wolfscale.app.member_parts import MemberParts
from wolfscale.app.node.database_access import keep_database_access
from wolfscale.app.proxies.witness import keep_witness_worker
from wolfscale.cluster.bootstrap import keep_note
from wolfscale.cluster.cluster import NodeCluster
from wolfscale.cluster.command_log import CommandLog
from wolfscale.cluster.http_sql.api_account import keep_account
from wolfscale.cluster.leadership.preferred_leader import keep_preferred_leader
from wolfscale.cluster.leadership.slow_member import SlowMember
from wolfscale.cluster.proxy_calls.full_machine import watch_fullness
from wolfscale.cluster.retention import Retention
from wolfscale.cluster.scans.helper_columns import HelperColumns
from wolfscale.cluster.scans.stored_programs import watch_programs
from wolfscale.cluster.scans.zone_setters import watch_zone_setters
from wolfscale.cluster.status.delays import DelayMeter
from wolfscale.host.processors import ProcessorMeter
from wolfscale.replication.lifecycle.witness import run_witness
from wolfscale.replication.mariadb.server.error_log import keep_error_log_short


def start_side_tasks(nursery: trio.Nursery, member: MemberParts) -> None:
    """Start the side tasks that need no running MariaDB."""
    node, start = member.node, partial(member.side_tasks.start, nursery)
    start("log of long waits", member.waits.watch)
    start("log of commands", CommandLog(node, member.config.data_dir).run)
    start("history of leaders", node.leader_history.run)
    start("watch on certificates", member.keys.run)
    start("lease on ids", member.ids.run)
    start("search for partitions", member.partitions.run, after_failure=member.partitions.forget)
    start("comparison of settings", member.settings_watch.run, after_failure=member.settings_watch.forget)
    meter = DelayMeter(
        member.storage.statistics.fsync_seconds, member.process_ids, member.sizes.resources.cores
    )
    slow_member = SlowMember(
        node,
        meter.measure,
        member.announcement,
        member.switch_overs,
        is_enabled=lambda: member.config.cluster.avoid_slow_members,
    )
    start("comparison of delays", slow_member.run)
    start("automatic backups", member.backups.run, after_failure=member.backups.resign)
    start("note against a second bootstrap", partial(keep_note, node, member.note))
    need = member.database_parts.lifecycle.log_need if member.database_parts is not None else None
    retention = Retention(
        node, member.storage, lambda: member.config.wal, member.announcement, member.notice, need
    )
    start("purge of the log", retention.run)
    if member.database_parts is None and member.data is not None:
        start("data API", partial(keep_witness_worker, member.data, member.witness_options, member.reloads))
    if member.database_parts is None:
        start(
            "witness's status", partial(run_witness, NodeCluster(node), member.waits, member.publish_notice)
        )


def start_database_side_tasks(nursery: trio.Nursery, member: MemberParts, parts: DatabaseParts) -> None:
    """Start the side tasks of a node that has a MariaDB."""
    config, database, lifecycle = member.config, parts.database, parts.lifecycle
    start = partial(member.side_tasks.start, nursery)
    start(
        "access file for tools",
        partial(keep_database_access, config.data_dir, database, lifecycle.changes),
    )
    start("room for a clone", partial(member.announcement.watch_clone_room, database.data_directory))
    start(
        "preferred leader",
        partial(
            keep_preferred_leader,
            member.node,
            lifecycle,
            member.switch_overs,
            priority=lambda: member.config.node.priority,
        ),
    )
    sample = ProcessorMeter(member.process_ids).sample
    start(
        "use of the processors",
        partial(watch_fullness, sample, member.numbers, member.announcement, member.publish_notice),
    )
    start(
        "removal of helper columns",
        HelperColumns(database, lifecycle, member.ddl_markers, member.api_account).run,
    )
    start(
        "scan for programs that set the time zone",
        partial(
            watch_zone_setters,
            database,
            lifecycle,
            member.publisher.views.progress,
            member.publisher.note_zone_setters,
        ),
    )
    start("rotation of the error log", partial(keep_error_log_short, database))
    start("account for HTTP", partial(keep_account, database, lifecycle, member.api_account))
    start(
        "scan of stored programs",
        partial(watch_programs, database, lifecycle, member.zones, config.database.user),
    )
