"""A node exchanges lines of JSON over pipes with the processes that keep its backups and follow an import.

Such a process gets its options as the first line, and ends with its input.
"""

import os
import subprocess
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import asynccontextmanager

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.host.child_messages import encoded
from wolfscale.host.children import Child
from wolfscale.host.watchdog.children import watched_child
from wolfscale.node.peers.dialer import Dialer
from wolfscale.node.peers.tls import CertificateFiles, Credentials

STOP_SECONDS = 5.0
HANG_SECONDS = 120.0
"""This limit is long, since no client waits for these processes, and a backup would have to start over."""


class ChildOptions(msgspec.Struct, frozen=True, kw_only=True):
    """With these options a child process logs like its node, and connects to the members.

    Attributes:
        name: the node's name.
        secret: the cluster secret.
        previous_secret: the secret that is being replaced, if any.
        certificates: the operator's certificate, key and CA files, if configured.
        log_format: the format of log lines.
        log_level: the lowest level that is logged.
    """

    name: str
    secret: bytes
    previous_secret: bytes | None = None
    certificates: CertificateFiles | None
    log_format: logs.LogFormat = msgspec.field(default_factory=logs.current_format)
    log_level: int = msgspec.field(default_factory=logs.current_level)


@asynccontextmanager
async def child_process(
    module: str, descriptors: Sequence[int] = ()
) -> AsyncIterator[tuple[Child, trio.abc.SendStream, trio.abc.ReceiveStream]]:
    """Run a module as a process, and yield it with its standard input and output.

    Raises:
        OSError: the process cannot be started.
    """
    async with watched_child(
        module, limit_seconds=HANG_SECONDS, stdout=subprocess.PIPE, descriptors=descriptors
    ) as child:
        assert child.stdin is not None
        assert child.stdout is not None
        try:
            async with (
                trio.lowlevel.FdStream(os.dup(child.stdin.fileno())) as to_child,
                trio.lowlevel.FdStream(os.dup(child.stdout.fileno())) as from_child,
            ):
                child.stdin.close()
                yield child, to_child, from_child
        finally:
            # With its input closed, the process ends its programs and removes its files.
            with trio.CancelScope(shield=True, deadline=trio.current_time() + STOP_SECONDS):
                await child.wait()


def set_up_child(options: ChildOptions) -> Dialer:
    """Configure the log of this child process, and return its dialer."""
    secret = options.secret.decode(errors="replace")
    logs.configure(format=options.log_format, level=options.log_level, secrets=[secret])
    return Dialer(
        Credentials.load(options.certificates, options.secret, options.name, options.previous_secret)
    )


async def send_line(stream: trio.abc.SendStream, message: msgspec.Struct) -> None:
    """Send a message as one line."""
    await stream.send_all(encoded(message) + b"\n")


async def lines_of(stream: trio.abc.ReceiveStream) -> AsyncGenerator[bytes]:
    """Yield the complete lines of a stream, until it ends."""
    rest = b""
    async for data in stream:
        *lines, rest = (rest + data).split(b"\n")
        for line in lines:
            yield line
