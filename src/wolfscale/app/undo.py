"""`wolfscale undo` reaches the leader and the log with what a node's configuration holds."""

from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from functools import partial

from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.undo.log import LogReader
from wolfscale.backup.undo.undo import Cluster
from wolfscale.cluster.client.addresses import known_addresses
from wolfscale.cluster.client.leader_sessions import open_leader_sessions
from wolfscale.cluster.identity import node_account, peer_dialer
from wolfscale.cluster.links.leader_session import open_log
from wolfscale.config import Config, find_secret
from wolfscale.importing.node.target import ClusterTarget

NAME = "undo"


@asynccontextmanager
async def open_cluster(config: Config) -> AsyncIterator[Cluster]:
    """Yield the cluster of the node with this configuration."""
    secret, backup = find_secret(config), config.backup
    dialer, known = peer_dialer(config, secret, NAME), known_addresses(config)
    store = Remote(target=backup.target, config=backup.rclone_config) if backup.target else None
    async with open_leader_sessions(dialer, known) as sessions:
        views = sessions.cluster.views

        async def pace(written: Collection[int]) -> None:
            await views.changes.wait_until(
                lambda: (
                    not (
                        views.current.writable
                        and any(each in written for each in views.current.pacing.writers)
                    )
                )
            )

        yield Cluster(
            target=ClusterTarget(sessions, node_account(config, secret)),
            log=LogReader(
                partial(open_log, dialer),
                members=lambda: [*known, *views.current.peers],
                leader=lambda: views.current.leader_address,
                store=store,
            ),
            closed=lambda: views.current.closed,
            pace=pace,
        )
