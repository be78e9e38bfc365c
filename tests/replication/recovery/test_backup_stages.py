"""The relay for mariadb-backup ends quietly when its connection breaks before the greeting is complete."""

import socket
import tempfile
import threading
from pathlib import Path

import pytest

from wolfscale.replication.recovery.backup_stages import joined_stages


@pytest.mark.parametrize("received", [b"", b"\x50\0\0\0\x0a10.11"])
def test_connection_that_breaks_during_the_greeting_is_closed(received, monkeypatch):
    errors = []
    monkeypatch.setattr(threading, "excepthook", errors.append)
    with (
        tempfile.TemporaryDirectory() as directory,
        socket.create_server(f"{directory}/server", family=socket.AF_UNIX) as listener,
        joined_stages(f"{directory}/server", Path(directory, "relay"), None, None),
        socket.socket(socket.AF_UNIX) as program,
    ):
        before = set(threading.enumerate())
        program.connect(f"{directory}/relay")
        with listener.accept()[0] as accepted:
            [relay] = (new for new in set(threading.enumerate()) - before if new.name == "backup connection")
            accepted.sendall(received)
        assert program.recv(1) == b""
        relay.join()
    assert errors == []
