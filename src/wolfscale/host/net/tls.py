"""This module runs TLS over a non-blocking socket in cases that `ssl.SSLSocket` cannot handle."""

import contextlib
import socket
import ssl

from wolfscale.host.net.channels import Channel

RECEIVE_BYTES = 1 << 16


def has_unread(sock: socket.socket | Channel) -> bool:
    """Return whether the operating system holds received bytes for a socket, beneath any TLS."""
    assert isinstance(sock, socket.socket)
    try:
        return bool(socket.socket.recv(sock, 1, socket.MSG_PEEK))
    except OSError:
        return False


class TlsSocket:
    """This class runs TLS over a non-blocking socket from which some TLS bytes may already have been read.

    `ssl.SSLSocket` cannot take over such bytes, and a MySQL client sends its first TLS record right after its
    request for TLS. Otherwise this class behaves like `ssl.SSLSocket`. Its `recv` returns everything that can
    be decrypted, so that no data is left where epoll does not see it.
    """

    __slots__ = (
        "_ahead",
        "_encrypted",
        "_incoming",
        "_is_drained",
        "_object",
        "_outgoing",
        "_owed",
        "_socket",
    )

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
            sock: the socket, which no other code may use from now on.
            context: the TLS context, with the certificate and the requirements on the peer.
            server_side: whether this side is the TLS server.
            server_hostname: the name of the server that a client wants to reach.
            first: the bytes that have already been read from the socket.
        """
        self._socket = sock
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._object = context.wrap_bio(
            self._incoming, self._outgoing, server_side=server_side, server_hostname=server_hostname
        )
        self._incoming.write(first)
        self._encrypted = b""
        """These encrypted bytes did not fit into the socket's buffer."""
        self._ahead = b""
        """`read_ahead` has decrypted these bytes, and `recv` has yet to return them."""
        self._is_drained = False
        """This flag is set while OpenSSL is known to have nothing to return, not even the stream's end."""
        self._owed = 0
        """This many of the caller's bytes are encrypted, but `send` has not yet reported them as sent."""

    def setblocking(self, flag: bool) -> None:
        """Set the blocking mode of the underlying socket, which must be non-blocking."""
        self._socket.setblocking(flag)

    def fileno(self) -> int:
        """Return the file descriptor of the underlying socket."""
        return self._socket.fileno()

    @property
    def plain(self) -> socket.socket | Channel:
        """Return the underlying socket, for its addresses and options."""
        return self._socket

    def version(self) -> str | None:
        """Return the negotiated TLS version."""
        return self._object.version()

    def cipher(self) -> str:
        """Return the name of the negotiated cipher, or "" before the handshake has ended."""
        agreed = self._object.cipher()
        return "" if agreed is None else agreed[0]

    def do_handshake(self) -> None:
        """Continue the TLS handshake.

        Raises:
            ssl.SSLWantReadError: wait until the socket is readable, and call again.
            ssl.SSLWantWriteError: wait until the socket is writable, and call again.
            OSError: the handshake failed.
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
                # Send the TLS alert, so that the peer learns the reason.
                with contextlib.suppress(OSError):
                    self._flush()
                raise

    def recv(self, size: int) -> bytes:
        """Decrypt and return all available bytes, up to about `size`, or b"" at the end of the stream.

        Raises:
            OSError: the connection broke, or no data has arrived yet (`ssl.SSLWantReadError`).
        """
        if self._ahead:
            data, self._ahead = self._ahead, b""
            return data
        # OpenSSL reports that it has nothing by an exception, which costs more than decrypting a command.
        if self._is_drained:
            self._fill(size)
            self._is_drained = False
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
            if not (self._incoming.pending or self._object.pending()):
                self._is_drained = True
                break
        return b"".join(parts)

    def read_ahead(self) -> bool:
        """Return whether `recv` has bytes. Epoll does not see them, so the peer must have hung up."""
        # OpenSSL sends nothing more once it has read an end without close_notify.
        if not self._ahead and has_unread(self._socket):
            with contextlib.suppress(OSError):
                self._ahead = self.recv(RECEIVE_BYTES)
        return bool(self._ahead)

    def send(self, data: bytes | bytearray | memoryview) -> int:
        """Encrypt and send some of the bytes, and return how many were sent.

        Raises:
            ssl.SSLWantWriteError: the buffer is full; call again with the same bytes when it is writable.
            OSError: the connection broke.
        """
        if not self._owed:
            self._owed = self._object.write(data[:RECEIVE_BYTES])
        self._flush()
        sent, self._owed = self._owed, 0
        return sent

    def unwrap(self) -> None:
        """Send the TLS close_notify if there is buffer space, without waiting for the peer's close_notify."""
        with contextlib.suppress(ssl.SSLWantReadError):
            self._object.unwrap()
        self._flush()

    def close(self) -> None:
        """Close the underlying socket."""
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
        """Send the pending encrypted bytes.

        Raises:
            ssl.SSLWantWriteError: the socket's buffer cannot take all of them.
        """
        if self._outgoing.pending:
            self._encrypted += self._outgoing.read()
        while self._encrypted:
            try:
                sent = self._socket.send(self._encrypted)
            except BlockingIOError:
                raise ssl.SSLWantWriteError from None
            self._encrypted = self._encrypted[sent:]
