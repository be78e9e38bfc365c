"""This program keeps a network namespace alive, and relays connections to ports of its loopback.

Its arguments are descriptors of sockets that listen outside the namespace. Each connection to one of them is
relayed to the same address inside. It ends when its standard input does, so it never outlives its parent.
"""

import contextlib
import socket
import sys
import threading

_CHUNK_BYTES = 1 << 16


def main() -> None:
    """Relay until the standard input ends."""
    for descriptor in sys.argv[1:]:
        threading.Thread(target=_accept, args=(socket.socket(fileno=int(descriptor)),), daemon=True).start()
    print("ready", flush=True)
    sys.stdin.read()


def _accept(listener: socket.socket) -> None:
    while True:
        threading.Thread(target=_relay, args=(listener.accept()[0],), daemon=True).start()


def _relay(client: socket.socket) -> None:
    with client, contextlib.suppress(OSError), socket.create_connection(client.getsockname()) as server:
        for end in (client, server):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        requests = threading.Thread(target=_copy, args=(client, server), daemon=True)
        requests.start()
        _copy(server, client)
        requests.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(_CHUNK_BYTES):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


if __name__ == "__main__":
    main()
