"""Finding the servers of this machine by what the kernel says, while they work."""

import subprocess
import sys
from pathlib import Path

from wolfscale.replication.mariadb.server.running_servers import running_servers

BUSY = """
import os, socket
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
while True:
    for descriptor in [os.open(os.devnull, os.O_RDONLY) for _ in range(50)]:
        os.close(descriptor)
"""


def test_server_is_found_while_it_opens_and_closes_files(tmp_path: Path) -> None:
    program = tmp_path / "mariadbd"
    program.symlink_to(sys.executable)
    with subprocess.Popen([program, "-c", BUSY], stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            port = int(server.stdout.readline())
            for _ in range(20):
                assert port in {port for found in running_servers() for port in found.ports}
        finally:
            server.kill()
