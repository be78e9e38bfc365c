"""A proxy in a process of its own, whose memory can be measured: `python proxy_process.py SOCKET [tls]`.

Stands on a follower whose MariaDB is behind the socket. Prints its port, and serves until it is killed.
"""

import socket
import sys
from collections.abc import Mapping, Sequence

import trio

from tests.support.proxy.pair import PASSWORD, LeadersLease, link_to_leader
from wolfscale.common.reports.deadly_statements import Ending
from wolfscale.host.net.streams import open_unix_stream
from wolfscale.host.security.certificates import ServerCertificate
from wolfscale.mysql.auth import double_sha1, sha1_of_password, stored_hash
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.proxy.cluster.accounts import Account, Method
from wolfscale.proxy.cluster.confirmed_socket import ConfirmedChannel
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.processes import Processes
from wolfscale.proxy.cluster.replica_safe_names import ReplicaSafety
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.cluster.stored_programs import StoredPrograms
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.listener import Listener
from wolfscale.proxy.login.client_tls import ClientTls


class OneServer:
    """`Backends` and `NodeLink` of a proxy that knows one server."""

    def __init__(self, path: str) -> None:
        self.views = Views()
        self.views.update(View(term=1, writable=True, database_ready=True, time_zone="SYSTEM"))
        self._path = path
        self.programs = StoredPrograms(self.state_uses)

    @property
    def node(self) -> OneServer:
        return self

    reading_node = node

    def reselect_reader(self) -> bool:
        return False

    def reject_reader(self) -> bool:
        return False

    async def open_local(self, proxy_header: bytes) -> trio.abc.Stream:
        stream = await open_unix_stream(self._path)
        await stream.send_all(proxy_header)
        return stream

    open_leader = open_primary = open_local

    async def request_login(self, request: bytes, *, pipelined: bool) -> trio.abc.Stream:
        stream = self.link.open(b"", ConfirmedChannel)
        await stream.send_all(request)
        return stream

    async def open_log(self, request: LogRequest) -> trio.abc.Stream:
        raise OSError("no node has a log here")

    async def accounts(self, user: str, *, on_leader: bool = False) -> Sequence[Account]:
        stored = stored_hash(double_sha1(sha1_of_password(PASSWORD)))
        return [Account(user=user, host="%", methods=(Method(NATIVE_PASSWORD, stored),))]

    async def intent_begin(self, connection_id: int, *, term: int, tables=None, is_program=False) -> None:
        pass

    async def intent_end(self, connection_id: int, *, term: int, finished: bool) -> None:
        pass

    async def report_write_locks(self, *, term: int, holder: int, holds: bool, **_details: object) -> None:
        pass

    async def report_table_locks(self, *, term: int, begins: bool) -> None:
        pass

    async def plain_names(self, names, since) -> ReplicaSafety:
        return ReplicaSafety(rebound=0, plain=[True] * len(names))

    async def state_uses(self, *, term: int, names):
        return []

    async def members(self) -> Sequence[Mapping[str, str]]:
        return []

    async def read_position(self) -> int:
        return 0

    async def is_written(self, *, term: int, sequence: int) -> bool:
        return False

    async def groups_written(
        self, *, term: int, thread_id: int, after: int, definition: bool, marked: bool
    ) -> None:
        return None

    async def spread_settings(
        self, *, term: int, names: Sequence[str], defaults: Sequence[str], user: str
    ) -> None:
        pass

    async def settings(self) -> Sequence[Mapping[str, str]]:
        return []

    async def kill(self, call: KillCall) -> Killed:
        return Killed()

    async def interrupt(
        self, connection_id: int, *, leader: bool, term: int, connection: bool, unasked: bool = False
    ) -> bool:
        return True

    async def ending_of(self, connection_id: int, *, leader: bool, term: int, seconds: float) -> Ending:
        return Ending.LINK

    async def report_error(self, report) -> None:
        """There is no node that would check the data."""

    async def is_applying_blocked(self) -> bool:
        return False

    async def sessions(self) -> list[dict[str, str]]:
        return []

    async def process_list(self, *, described: bool = False) -> Processes:
        return Processes(rows=[])

    async def take_ids(self, count: int) -> list[int]:
        return list(range(count))


async def main(path: str, tls: ClientTls | None = None) -> None:
    listening = socket.create_server(("127.0.0.1", 0), backlog=1000)
    server = OneServer(path)
    listener = Listener(server, ProxySettings(), limits=SessionLimits(login_seconds=60), tls=tls)
    async with trio.open_nursery() as nursery:
        server.link = link_to_leader(nursery, server, LeadersLease())
        await nursery.start(listener.serve, [listening])
        print(listening.getsockname()[1], flush=True)


if __name__ == "__main__":
    certificate = ServerCertificate.from_secret(b"a secret of sixteen", "n", ("127.0.0.1",))
    trio.run(main, sys.argv[1], ClientTls(context=certificate.context()) if sys.argv[2:] == ["tls"] else None)
