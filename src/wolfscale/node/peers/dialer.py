"""Opens streams to other nodes; works in any process that holds the cluster secret."""

import contextlib
import os
import socket
import ssl
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field
from typing import TypeVar

import trio

from wolfscale.net.frames import FrameError, build_frame, read_frame
from wolfscale.net.streams import NonblockingStream, over_tls
from wolfscale.node.errors import SecretMismatch, StreamRefused, Unreachable
from wolfscale.node.peers.hello import Hello, decode_response, encode_hello
from wolfscale.node.peers.tls import HOSTNAME, Credentials

_StreamT = TypeVar("_StreamT", trio.SSLStream[trio.SocketStream], NonblockingStream)

SESSION_NAME = b"-session." + HOSTNAME.encode()
"""Stands in the first message of a proxy's connection for a session on a node's MariaDB. TLS tells there,
before anything is proved, whom the client wants to reach: the stream's kind, so that another of the node's
processes can take the connection. Plain `session`s are the node's: commands open them, and older proxies."""

OPEN_TIMEOUT = 5.0
"""Seconds for connecting, proving the secret and having the stream taken."""

AT_ONCE = 16
"""Streams of one kind that are being opened to one node. Each costs milliseconds of computing at both ends:
hundreds together would all take longer than the timeout, and begin anew without end."""

KEEPALIVE_IDLE_S, KEEPALIVE_INTERVAL_S, KEEPALIVE_PROBES = 3, 1, 3
"""A machine that went silent is noticed on an idle stream after about 6 seconds."""

USER_TIMEOUTS_MS = {"raft": 3_000, "rpc": 10_000}
"""How long sent bytes may stay unacknowledged, by kind of stream. Raft sends everything again, so its
streams are given up early. The others have no bound: Linux counts a reader that does not read, and the
client of a session may well pause in the middle of a long result."""

_OUT_OF_DATE = {9: "is not valid yet", 10: "has expired"}
"""What OpenSSL's numbers say of a given certificate; the cluster's own are always valid (x509_vfy.h)."""


def parse_address(address: str) -> tuple[str, int]:
    """Split `host:port` or `[v6]:port`.

    Raises:
        ValueError: it is neither.
    """
    host, colon, port = address.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        raise ValueError(f"{address!r}: an IPv6 address must stand in brackets, as in [::1]:7400")
    if not colon or not host or not port.isdecimal() or not 0 <= int(port) <= 65535:
        raise ValueError(f"{address!r} is not host:port")
    return host, int(port)


def format_address(host: str, port: int) -> str:
    """The inverse of `parse_address`."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def tune(sock: socket.socket | trio.socket.SocketType, kind: str) -> None:
    """Set the socket options that let a silent machine be noticed."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_IDLE_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, KEEPALIVE_PROBES)
    if kind in USER_TIMEOUTS_MS:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, USER_TIMEOUTS_MS[kind])


@dataclass(frozen=True, slots=True)
class Dialer:
    """Opens authenticated streams to other nodes' peer ports."""

    credentials: Credentials
    _turns: defaultdict[tuple[str, str], trio.CapacityLimiter] = field(
        default_factory=lambda: defaultdict(lambda: trio.CapacityLimiter(AT_ONCE)), repr=False, compare=False
    )
    _reached: dict[tuple[str, str], float] = field(default_factory=dict, repr=False, compare=False)
    """When the newest of them was opened."""

    @classmethod
    def from_secret(cls, secret: bytes, name: str) -> "Dialer":
        """A dialer with a certificate of its own; `name` shows up in it."""
        return cls(Credentials.from_secret(secret, name))

    async def open_stream(
        self, address: str, kind: str, header: bytes = b"", *, timeout: float = OPEN_TIMEOUT
    ) -> trio.SSLStream[trio.SocketStream]:
        """Open a stream of a kind; it has been taken by the other node when this returns.

        The stream ends cleanly (`receive_some` returns `b""`) only when the other side closed it on
        purpose; a process that died raises `trio.BrokenResourceError`. A checkpoint; cancelling it
        leaves nothing open.

        Args:
            address: `host:port` of the peer port.
            kind: what the stream is for, as registered by the other node.
            header: bytes that belong to the kind.
            timeout: seconds for everything.

        Raises:
            Unreachable: nobody there, or not in time.
            SecretMismatch: the node there belongs to another cluster.
            StreamRefused: the node there does not take it; says why.
        """
        with _bounded(address, timeout):
            transport = await _connect(address)
            tune(transport.socket, kind)
            stream = trio.SSLStream(transport, self.credentials.client, server_hostname=f"{kind}.{HOSTNAME}")
            return await self._greet(stream, address, Hello(kind=kind, header=header))

    async def open_nonblocking_stream(
        self,
        address: str,
        kind: str,
        header: bytes = b"",
        *,
        timeout: float = OPEN_TIMEOUT,
    ) -> NonblockingStream:
        """Like `open_stream`, but of a socket that the proxy's relay engine can use.

        Where many are opened at once each waits for its turn first, which the timeout does not bound as long
        as others get theirs.

        Raises: as `open_stream`.
        """
        async with self.turn(address, kind, timeout):
            with _bounded(address, timeout):
                transport = await _connect(address)
                tune(transport.socket, kind)
                plain = socket.socket(fileno=transport.socket.detach())
                try:
                    stream = over_tls(plain, self.credentials.client, server_hostname=f"{kind}.{HOSTNAME}")
                except trio.BrokenResourceError as error:
                    raise _lost(address, error) from error
                return await self._greet(stream, address, Hello(kind=kind, header=header))

    @contextlib.asynccontextmanager
    async def turn(self, address: str, kind: str, timeout: float = OPEN_TIMEOUT) -> AsyncIterator[None]:
        """Wait for the turn to open something that may take so many seconds, and have it.

        Raises:
            Unreachable: there is no time left for it, or those before have all failed for as long.
        """
        began = trio.current_time()
        async with self._turns[address, kind]:
            waited = trio.current_time() - began
            if trio.current_effective_deadline() - trio.current_time() < min(waited, timeout):
                # Its caller would give up in the middle. Where all have waited so long, none would succeed.
                raise Unreachable(address, "too many connections are being opened to it at once")
            if waited >= timeout and self._reached.get((address, kind), began) <= began:
                raise Unreachable(address, f"no connection to it could be opened for {waited:.0f} s")
            yield
            self._reached[address, kind] = trio.current_time()

    async def _greet(self, stream: _StreamT, address: str, hello: Hello) -> _StreamT:
        taken = False
        try:
            if isinstance(stream, NonblockingStream):
                await stream.do_handshake()
            await stream.send_all(build_frame(encode_hello(hello)))
            refusal = decode_response(await read_frame(stream))
            if refusal is not None:
                raise StreamRefused(address, refusal)
            taken = True
            return stream
        except trio.BrokenResourceError as error:
            if is_secret_mismatch(error):
                raise SecretMismatch(address, "the node there has another cluster secret") from error
            raise _lost(address, error) from error
        except FrameError as error:
            raise Unreachable(address, str(error)) from error
        except OSError as error:
            raise Unreachable(address, str(error)) from error
        finally:
            if not taken:
                await trio.aclose_forcefully(stream)


@contextlib.contextmanager
def _bounded(address: str, seconds: float) -> Iterator[None]:
    try:
        with trio.fail_after(seconds):
            yield
    except trio.TooSlowError:
        raise Unreachable(address, f"no answer within {seconds:g} s") from None


async def _connect(address: str) -> trio.SocketStream:
    try:
        host, port = parse_address(address)
        return await trio.open_tcp_stream(host, port)
    except (OSError, ValueError) as error:
        # Trio's own words say that all attempts failed, not why.
        raise Unreachable(address, describe(error)) from error


def _lost(address: str, error: trio.BrokenResourceError) -> Unreachable:
    cause = error.__cause__
    if isinstance(cause, ssl.SSLError) and cause.reason == "WRONG_VERSION_NUMBER":
        return Unreachable(
            address, "no node's peer port: write the port of its [node] bind_address, 7400 by default"
        )
    if problem := _out_of_date(cause):
        return Unreachable(address, problem)
    return Unreachable(address, f"the connection was lost ({describe(error)})")


def _out_of_date(cause: BaseException | None) -> str:
    """Which of two given certificates is not valid now; empty when that is not the cause."""
    if isinstance(cause, ssl.SSLCertVerificationError) and cause.verify_code in _OUT_OF_DATE:
        return f"the certificate of the node there {_OUT_OF_DATE[cause.verify_code]}"
    if isinstance(cause, ssl.SSLError) and "CERTIFICATE_EXPIRED" in str(cause.reason):
        return "the node there says that this one's certificate has expired"
    return ""


def is_secret_mismatch(error: BaseException) -> bool:
    """Whether a lost connection was lost because the two ends hold different secrets."""
    cause = error.__cause__
    if isinstance(cause, ssl.SSLCertVerificationError):
        return cause.verify_code not in _OUT_OF_DATE
    return isinstance(cause, ssl.SSLError) and "UNKNOWN_CA" in str(cause.reason)


def describe(error: BaseException) -> str:
    """One line about why a connection was lost, in the system's words where it has some."""
    if problem := _out_of_date(error):
        return problem
    if isinstance(error, OSError) and error.errno and error.strerror:
        # Trio puts the address before the system's words; TLS and name resolution have numbers of their own.
        system = error.errno > 0 and not isinstance(error, ssl.SSLError)
        return os.strerror(error.errno) if system else error.strerror
    if isinstance(error, BaseExceptionGroup):
        return describe(error.exceptions[0])
    if error.__cause__ is not None:
        return describe(error.__cause__)
    return str(error) or type(error).__name__
