"""This module connects the comparison of the members' settings to a node."""

from collections.abc import Callable
from functools import partial

from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.cluster import NodeCluster
from wolfscale.config import Config
from wolfscale.config.agreement import agreeing_keys
from wolfscale.host.security.keys import fingerprint
from wolfscale.node.node import Node
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.members.settings_watch import RPC, SettingsWatch


def build_settings_watch(
    node: Node,
    config: Callable[[], Config],
    lifecycle: Lifecycle | None,
    announcement: Announcement,
    secret: bytes,
) -> SettingsWatch:
    """Build the watch and register its RPC; `config` returns the configuration that is in effect."""
    cluster, comparable = NodeCluster(node), ("", fingerprint(secret))

    def announce(digest: str) -> None:
        announcement.settings_digest = digest

    watch = SettingsWatch(
        node.name,
        keys=lambda: agreeing_keys(config()),
        server=lambda: lifecycle.settings.variables if lifecycle and lifecycle.serving else None,
        secret=secret,
        peers=lambda: {
            peer.name: (peer.address, peer.notice.settings_digest)
            for peer in cluster.peers()
            # Another secret gives other hashes of equal values.
            if peer.notice.host.secret_fingerprint in comparable
        },
        fetch=partial(node.call, name=RPC),
        announce=announce,
    )
    node.handle_rpc(RPC, watch.respond)
    return watch
