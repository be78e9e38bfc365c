"""TLS over a non-blocking socket, where what `ssl` has for it does not do."""

import contextlib
import socket
import ssl

from wolfscale.net.channels import Channel

RECEIVE_BYTES = 1 << 16


class TlsSocket:
    """TLS over a non-blocking socket from which some bytes of it may have been read already.

    That is what `ssl.SSLSocket` cannot take up: a MySQL client sends its first TLS record right behind its
    request for TLS. Otherwise it behaves like one, and `recv` gives everything that can be decrypted, so that
    nothing is left behind where epoll does not see it.
    """

    __slots__ = ("_encrypted", "_incoming", "_object", "_outgoing", "_owed", "_socket")

    def __init__(
        self,
        sock: socket.socket | Channel,
        context: ssl.SSLContext,
        *,
        server_side: bool,
        server_hostname: str | None = None,
        first: bytes = b"",
    ) -> None:
        """Take over a connected socket.

        Args:
            sock: nobody else uses it from now on.
            context: the certificate, and what is asked of the other side.
            server_side: which side this is.
            server_hostname: whom a client wants to reach.
            first: what was read from the socket already.
        """
        self._socket = sock
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._object = context.wrap_bio(
            self._incoming, self._outgoing, server_side=server_side, server_hostname=server_hostname
        )
        self._incoming.write(first)
        self._encrypted = b""
        """What the socket had no room for."""
        self._owed = 0
        """So many bytes of the caller's are in it: `send` has not said yet that they are sent."""

    def setblocking(self, flag: bool) -> None:
        """As of the socket underneath, which must not block."""
        self._socket.setblocking(flag)

    def fileno(self) -> int:
        """As of the socket underneath."""
        return self._socket.fileno()

    @property
    def plain(self) -> socket.socket | Channel:
        """The socket underneath, for its addresses and options."""
        return self._socket

    def version(self) -> str | None:
        """The TLS version agreed on."""
        return self._object.version()

    def cipher(self) -> str:
        """The name of the cipher agreed on; empty before the handshake has ended."""
        agreed = self._object.cipher()
        return "" if agreed is None else agreed[0]

    def do_handshake(self) -> None:
        """Go on with the handshake.

        Raises:
            ssl.SSLWantReadError: wait until the socket is readable, and call again.
            ssl.SSLWantWriteError: likewise, writable.
            OSError: it failed.
        """
        while True:
            try:
                self._object.do_handshake()
                self._flush()
                return
            except ssl.SSLWantReadError:
                self._flush()
                self._fill(RECEIVE_BYTES)
            except ssl.SSLError:
                # The other side is to hear why.
                with contextlib.suppress(OSError):
                    self._flush()
                raise

    def recv(self, size: int) -> bytes:
        """Everything that can be read now, decrypted; about `size` bytes at most; none at the end.

        Raises:
            OSError: as of a non-blocking socket; `ssl.SSLWantReadError` when nothing is there yet.
        """
        parts: list[bytes] = []
        while True:
            try:
                data = self._object.read(size)
            except ssl.SSLWantReadError:
                if parts:
                    break
                self._fill(size)
                continue
            if not data:
                break
            parts.append(data)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def send(self, data: bytes | bytearray | memoryview) -> int:
        """Encrypt and send some of the bytes; how many.

        Raises:
            ssl.SSLWantWriteError: no room: call again with the same bytes when the socket is writable.
            OSError: the connection broke.
        """
        if not self._owed:
            with memoryview(data) as view:
                self._owed = self._object.write(view[:RECEIVE_BYTES])
        self._flush()
        sent, self._owed = self._owed, 0
        return sent

    def unwrap(self) -> None:
        """Say that nothing follows, if there is room for it; do not wait for the other side's word."""
        with contextlib.suppress(ssl.SSLWantReadError):
            self._object.unwrap()
        self._flush()

    def close(self) -> None:
        """Close the socket underneath."""
        self._socket.close()

    def _fill(self, size: int) -> None:
        try:
            data = self._socket.recv(size)
        except BlockingIOError:
            raise ssl.SSLWantReadError from None
        if data:
            self._incoming.write(data)
        else:
            self._incoming.write_eof()

    def _flush(self) -> None:
        """Send what is encrypted.

        Raises:
            ssl.SSLWantWriteError: there is no room for all of it.
        """
        if self._outgoing.pending:
            self._encrypted += self._outgoing.read()
        while self._encrypted:
            try:
                sent = self._socket.send(self._encrypted)
            except BlockingIOError:
                raise ssl.SSLWantWriteError from None
            self._encrypted = self._encrypted[sent:]
