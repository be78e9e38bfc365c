"""`wolfscale proxy` accepts MySQL clients on a machine without a node; each client reads from a follower.

The proxy discovers all nodes of the cluster from the given peers and follows them. It needs nothing but the
cluster secret.
"""

import functools
import signal
from pathlib import Path

import trio

from wolfscale.app.node.database import allow_connections
from wolfscale.app.proxies.tls_settings import tls_options
from wolfscale.app.proxies.workers import bind_clients
from wolfscale.cluster.identity import peer_dialer
from wolfscale.cluster.links.followed_cluster import FollowedCluster
from wolfscale.cluster.links.session_backends import SessionBackends, session_backends
from wolfscale.common import logs
from wolfscale.config import Config, find_secret, previous_secret
from wolfscale.config.reloader import Reloader, ignore_hangups
from wolfscale.host.security.expiry import CertificateWatch
from wolfscale.host.watchdog.service import as_service
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.limits import DRAIN_SECONDS
from wolfscale.proxy.cluster.reader_choice import DELAY_SECONDS, Limits
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.listener import Listener
from wolfscale.proxy.login.tls_options import client_tls, prepare
from wolfscale.proxy.session.draining import END_SECONDS

log = logs.logger("wolfscale.app.standalone")

NAME = "proxy"


def run_proxy(config: Config, listen: str, peers: tuple[str, ...], source: Path | None = None) -> int:
    """Run a proxy without a local MariaDB until SIGTERM or SIGINT, and return the exit code.

    Args:
        config: the proxy's configuration.
        listen: the address at which it accepts clients.
        peers: the addresses of some nodes.
        source: the file that the configuration was read from, which a reload reads again.

    Raises:
        SecretMissingError: the cluster secret cannot be found.
        CertificateUnusable: the certificate for clients cannot be used.
        OSError: the proxy cannot listen on the address.
    """
    ignore_hangups()
    return trio.run(as_service, _run, Reloader(config, source, f"the proxy at {listen}"), listen, peers)


async def _run(reloader: Reloader, listen: str, peers: tuple[str, ...]) -> int:
    config = reloader.current
    secret = find_secret(config)
    logs.hide(secret.decode(errors="replace"))
    dialer = peer_dialer(config, secret, NAME)
    allow_connections(config)
    clients = bind_clients(listen)
    cluster = FollowedCluster(dialer, peers)
    options, previous = tls_options(config, node=NAME, listen=listen), previous_secret(config, secret)
    if options is not None:
        prepare(options, secret, None, previous)
    tls = client_tls(options, secret, previous)
    certificates = CertificateWatch([dialer.credentials, *([tls.given] if tls and tls.given else [])])
    proxy = Listener(
        SessionBackends(cluster),
        ProxySettings.of(config.proxy),
        tls=tls,
        acknowledged=Acknowledged(cluster.numbers),
        of_session=functools.partial(session_backends, cluster),
    )

    async def configure(config: Config) -> None:
        settings, drain_seconds = ProxySettings.of(config.proxy), config.proxy.drain_seconds
        proxy.configure(settings)
        proxy.drain_seconds = DRAIN_SECONDS if drain_seconds is None else drain_seconds
        # At a greater lag than a read waits for, another follower is better.
        lag = Limits(transactions=settings.max_lag, seconds=max(DELAY_SECONDS, settings.read_wait_ms / 1000))
        cluster.set_limits(lag, write_wait_seconds=settings.write_wait_ms / 1000)

    await configure(config)
    cluster.handler = proxy.respond
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as received:
        async with trio.open_nursery() as nursery:

            async def serve() -> None:
                await proxy.serve([clients])
                nursery.cancel_scope.cancel()

            nursery.start_soon(cluster.watch)
            nursery.start_soon(reloader.run, configure)
            nursery.start_soon(certificates.run)
            nursery.start_soon(serve)
            log.info("taking MySQL clients", address=listen)
            async for number in received:
                log.info("told to stop", signal=signal.Signals(number).name)
                break
            proxy.drain()
            with trio.move_on_after(proxy.drain_seconds):
                await anext(received)
            proxy.end_drain()
            await trio.sleep(END_SECONDS)  # `serve` cancels this wait when the last session has ended
            nursery.cancel_scope.cancel()
    return 0
