"""`wolfscale proxy` accepts MySQL clients on a machine without a node; each client reads from a follower.

The proxy discovers all nodes of the cluster from the given peers and follows them. It needs nothing but the
cluster secret.
"""

import functools
import signal

import trio

from wolfscale import logs
from wolfscale.app.node.database import allow_connections
from wolfscale.app.node.identity import given_certificates, peer_dialer
from wolfscale.app.proxies.client_tls import client_tls, prepare
from wolfscale.app.proxies.tls_settings import tls_options
from wolfscale.app.proxies.workers import bind_clients
from wolfscale.app.standalone_proxy.followed_cluster import FollowedCluster
from wolfscale.app.standalone_proxy.session_backends import SessionBackends, session_backends
from wolfscale.app.watchdog.service import as_service
from wolfscale.config import Config, find_secret
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.reader_choice import DELAY_SECONDS, Limits
from wolfscale.proxy.cluster.staleness import Staleness
from wolfscale.proxy.listener import Listener
from wolfscale.security.expiry import ExpiryWatch

log = logs.logger("wolfscale.app.standalone")

NAME = "proxy"


def run_proxy(config: Config, listen: str, peers: tuple[str, ...]) -> int:
    """Run a proxy without a local MariaDB until SIGTERM or SIGINT, and return the exit code.

    Raises:
        SecretMissingError: the cluster secret cannot be found.
        CertificateUnusable: the certificate for clients cannot be used.
        OSError: the proxy cannot listen on the address.
    """
    return trio.run(as_service, _run, config, listen, peers)


async def _run(config: Config, listen: str, peers: tuple[str, ...]) -> int:
    secret = find_secret(config)
    logs.hide(secret.decode(errors="replace"))
    dialer = peer_dialer(config, secret, NAME)
    allow_connections(config)
    clients = bind_clients(listen)
    limits = SessionLimits(
        replica_seconds=config.proxy.read_wait_ms / 1000,
        leader_seconds=config.proxy.write_wait_ms / 1000,
        transaction_replay=config.proxy.transaction_replay,
        consistency=Level(config.proxy.consistency or Level.NODE),
        local_transaction_reads=config.proxy.local_transaction_reads,
        max_lag=config.proxy.max_lag,
        staleness=Staleness(config.proxy.max_staleness_seconds),
    )
    # A read waits this long before it falls back to the leader; at a greater lag another follower is better.
    seconds = max(DELAY_SECONDS, limits.replica_seconds)
    cluster = FollowedCluster(
        dialer,
        peers,
        Limits(transactions=limits.max_lag, seconds=seconds),
        write_wait_seconds=limits.leader_seconds,
    )
    tls = tls_options(config, node=NAME, listen=listen)
    if tls is not None:
        prepare(tls, secret, None)
    proxy = Listener(
        SessionBackends(cluster),
        limits=limits,
        max_sessions=config.proxy.max_connections,
        server_connections=config.proxy.server_connections,
        reuse_connections=config.proxy.reuse_connections,
        tls=client_tls(tls, secret),
        proxy_protocol_networks=config.proxy.proxy_protocol_networks,
        acknowledged=Acknowledged(cluster.numbers),
        of_session=functools.partial(session_backends, cluster),
    )
    if config.proxy.drain_seconds is not None:
        proxy.drain_seconds = config.proxy.drain_seconds
    cluster.handler = proxy.answer
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as received:
        async with trio.open_nursery() as nursery:

            async def serve() -> None:
                await proxy.serve([clients])
                nursery.cancel_scope.cancel()

            nursery.start_soon(cluster.watch)
            nursery.start_soon(ExpiryWatch(given_certificates(config)).run)
            nursery.start_soon(serve)
            log.info("taking MySQL clients", address=listen)
            async for number in received:
                log.info("told to stop", signal=signal.Signals(number).name)
                break
            proxy.drain()
            with trio.move_on_after(proxy.drain_seconds):
                await anext(received)
            nursery.cancel_scope.cancel()
    return 0
