"""This module starts the servers that WolfScale is compared with: a single MariaDB, and Galera's nodes."""

import contextlib
import shutil
import subprocess
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import pymysql

from bench.sysbench import DATABASE, HOST, PASSWORD, USER, Endpoint, prepare

START_TIMEOUT_SECONDS = 120
GALERA_LIBRARY = "/usr/lib/galera/libgalera_smm.so"


@dataclass(slots=True)
class Server:
    """A server is one mariadbd that a benchmark starts."""

    directory: Path
    port: int
    arguments: list[str]
    process: subprocess.Popen[bytes] | None = None

    @property
    def socket_path(self) -> Path:
        """Return the path of the server's unix socket."""
        return self.directory.with_suffix(".sock")

    @property
    def temporary_directory(self) -> Path:
        """Return the server's own tmpdir; a server that starts deletes all temporary tables in its tmpdir."""
        return self.directory.with_suffix(".tmp")

    def start(self) -> None:
        """Create the data directory, start the server, and wait until it takes statements."""
        self.directory.mkdir(parents=True)
        self.temporary_directory.mkdir(exist_ok=True)
        # The socket is made in the parent.
        for owned in (self.directory, self.temporary_directory, self.directory.parent):
            shutil.chown(owned, "mysql")
        install = ["mariadb-install-db", "--no-defaults", "--user=mysql", f"--datadir={self.directory}"]
        options = ["--auth-root-authentication-method=normal", "--skip-test-db"]
        options.append(f"--tmpdir={self.temporary_directory}")
        subprocess.run([*install, *options], check=True, stdout=subprocess.DEVNULL)
        self._launch()

    def restart(self) -> None:
        """Shut the server down, and start it again."""
        if self.process is not None:
            self.process.terminate()
            self.process.wait()
        self._launch()

    def _launch(self) -> None:
        self.process = subprocess.Popen(
            [
                "mariadbd",
                "--no-defaults",
                "--user=mysql",
                f"--datadir={self.directory}",
                f"--tmpdir={self.temporary_directory}",
                f"--port={self.port}",
                f"--socket={self.socket_path}",
                f"--pid-file={self.directory}/pid",
                f"--log-error={self.directory}/error.log",
                f"--bind-address={HOST}",
                "--skip-name-resolve",
                "--innodb-buffer-pool-size=128M",
                "--performance-schema=OFF",
                "--character-set-server=utf8mb4",  # as WolfScale's servers have it
                *self.arguments,
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.wait_for("SELECT 1", 1)

    def wait_for(self, sql: str, value: object) -> None:
        """Repeat a query until its first row ends with a value.

        Raises:
            RuntimeError: The server has ended, or the timeout has passed.
        """
        assert self.process is not None
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        while time.monotonic() < deadline and self.process.poll() is None:
            with contextlib.suppress(pymysql.Error):
                if (rows := self.query(sql)) and rows[0][-1] == value:
                    return
            time.sleep(0.1)
        raise RuntimeError(f"{sql} did not return {value}; see {self.directory}/error.log")

    def query(self, sql: str) -> list[tuple[object, ...]]:
        """Run one statement as root over the socket."""
        connection = pymysql.connect(
            unix_socket=str(self.socket_path), user="root", autocommit=True, read_timeout=60
        )
        with connection, connection.cursor() as cursor:
            cursor.execute(sql)
            return list(cursor.fetchall())

    def create_data(self) -> None:
        """Create the clients' account, their database and sysbench's tables."""
        self.query(f"CREATE DATABASE {DATABASE}")
        self.query(f"GRANT ALL ON *.* TO {USER}@'%' IDENTIFIED BY '{PASSWORD}'")
        prepare(Endpoint(self.directory.name, (self.port,)))

    def signal(self, number: int) -> None:
        """Send a signal to the server."""
        if self.process is not None:
            self.process.send_signal(number)

    def kill(self) -> None:
        """Kill the server; benchmarks never need its data again."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()


def plan_single(directory: Path, port: int) -> Server:
    """Return the baseline, not yet started: one MariaDB that syncs both of its logs at each commit."""
    arguments = ["--log-bin=bin", "--binlog-format=ROW", "--server-id=1"]
    return Server(
        directory / "data", port, [*arguments, "--innodb-flush-log-at-trx-commit=1", "--sync-binlog=1"]
    )


def start_single(server: Server) -> None:
    """Start the baseline and fill it."""
    server.start()
    server.create_data()


def plan_galera(directory: Path, ports: Iterator[int]) -> list[Server]:
    """Return three Galera nodes, not yet started; each takes four of the ports."""
    listen = [next(ports) for _ in range(3)]
    cluster = ",".join(f"{HOST}:{port}" for port in listen)
    servers = []
    for number, port in enumerate(listen, 1):
        provider = (
            f"gmcast.listen_addr=tcp://{HOST}:{port};ist.recv_addr={HOST}:{next(ports)};base_port={port}"
        )
        arguments = [
            f"--server-id={number}",
            "--binlog-format=ROW",
            "--innodb-autoinc-lock-mode=2",
            "--wsrep-on=ON",
            f"--wsrep-provider={GALERA_LIBRARY}",
            f"--wsrep-cluster-address=gcomm://{'' if number == 1 else cluster}",
            "--wsrep-cluster-name=peer",
            f"--wsrep-node-address={HOST}",
            f"--wsrep-node-name=galera{number}",
            f"--wsrep-provider-options={provider}",
            "--wsrep-sst-method=rsync",
            f"--wsrep-sst-receive-address={HOST}:{next(ports)}",
            "--wsrep-slave-threads=4",
        ]
        servers.append(Server(directory / f"node-{number}", next(ports), arguments))
    return servers


def start_galera(servers: Sequence[Server]) -> None:
    """Start Galera's nodes one after another, and fill them."""
    for count, server in enumerate(servers, 1):
        server.start()
        wait_synced(servers[:count])
        if count == 1:
            # Three nodes would step AUTO_INCREMENT by three, and sysbench would miss two rows of three.
            server.create_data()


def wait_synced(servers: Sequence[Server]) -> None:
    """Wait until these Galera nodes form one cluster and each of them is current."""
    for server in servers:
        server.wait_for("SHOW STATUS LIKE 'wsrep_cluster_size'", str(len(servers)))
    for server in servers:
        server.wait_for("SHOW STATUS LIKE 'wsrep_local_state_comment'", "Synced")
