"""Somebody's MariaDB server with a configuration file and commands of its own, on scratch directories."""

import os
import pwd
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import trio

from tests.support.places import roomy_place
from tests.support.single_server import ACCOUNT
from wolfscale.host.children import kill_servers_on
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.server.external import BOOT_FILE, ExternalServer
from wolfscale.replication.mariadb.server.service import ServiceCommands, shell_commands
from wolfscale.replication.mariadb.settings import SETTINGS, Applies


@dataclass(slots=True, kw_only=True)
class Service:
    """Somebody's server with a configuration file, and a record beside it.

    Attributes:
        directory: all of it.
        server: as a node uses it.
        database: likewise.
        configuration: the server's option file.
    """

    directory: Path
    server: ExternalServer
    database: Database
    configuration: Path

    @property
    def data(self) -> Path:
        """The data directory."""
        return self.directory / "data"

    def configure(self, *lines: str) -> None:
        """Write the option file as its owner had it before there was a node."""
        owner = ["user = mysql"] if os.geteuid() == 0 else []
        self.configuration.write_text(
            "\n".join(
                [
                    "[mariadbd]",
                    *owner,
                    f"datadir = {self.data}",
                    f"socket = {self.directory / 'sock'}",
                    f"pid_file = {self.directory / 'pid'}",
                    f"log_error = {self.directory / 'err'}",
                    f"tmpdir = {self.directory}",
                    "skip_networking",
                    "innodb_buffer_pool_size = 32M",
                    "innodb_log_file_size = 16M",
                    "innodb_use_native_aio = OFF",
                    *lines,
                ]
            )
            + "\n"
        )

    def configure_rightly(self, *more: str) -> None:
        """Write the option file with all that a node needs."""
        always = [s for s in SETTINGS if s.applies is Applies.ALWAYS and s.known_everywhere]
        lines = [s.line for s in always if not s.dynamic]
        self.configure(*more, *lines, f"!include {self.data / BOOT_FILE}")


@asynccontextmanager
async def external_service(
    commands: ServiceCommands | None = None, *, used: bool = True
) -> AsyncIterator[Service]:
    """Give a server that does not run, and remove it afterwards.

    Args:
        commands: how it is started, stopped and killed; None: by a shell.
        used: whether it has a database and the node's account, or nothing yet.
    """
    directory = Path(tempfile.mkdtemp(prefix="ws-ext-", dir=roomy_place()))
    service: Service | None = None
    try:
        await trio.to_thread.run_sync(_install, directory, used)
        configuration = directory / "my.cnf"
        start = f"mariadbd --defaults-file={shlex.quote(str(configuration))} >/dev/null 2>&1 &"
        pid = f"cat {directory / 'pid'}"
        stop = f"p=$({pid}) && kill -TERM $p && while kill -0 $p 2>/dev/null; do sleep 0.02; done"
        server = ExternalServer(
            data_directory=directory / "data",
            socket_path=str(directory / "sock"),
            account=ACCOUNT,
            commands=commands or shell_commands(start, stop, f"kill -KILL $({pid})"),
            options=(f"--defaults-file={configuration}",),
            error_log=directory / "err.err",
        )
        service = Service(
            directory=directory, server=server, database=Database(server), configuration=configuration
        )
        service.configure_rightly()
        yield service
    finally:
        if service is not None:
            await service.database.kill()
            # Which leaves a server alone that was not taken over.
            await trio.to_thread.run_sync(kill_servers_on, service.data)
        shutil.rmtree(directory, ignore_errors=True)


def _install(directory: Path, used: bool) -> None:
    directory.chmod(0o755)
    user = []
    if os.geteuid() == 0:
        entry = pwd.getpwnam("mysql")
        os.chown(directory, entry.pw_uid, entry.pw_gid)
        user = ["--user=mysql"]
    password = ACCOUNT.password.replace("'", "''")
    accounts = directory / "accounts.sql"
    accounts.write_text(
        "FLUSH PRIVILEGES;\n"
        f"CREATE USER wolfscale@localhost IDENTIFIED BY '{password}';\n"
        "GRANT ALL PRIVILEGES ON *.* TO wolfscale@localhost WITH GRANT OPTION;\n"
        "CREATE DATABASE shop;\nCREATE TABLE shop.item (id INT PRIMARY KEY) ENGINE=InnoDB;\n"
        "INSERT INTO shop.item VALUES (1);\n"
    )
    subprocess.run(
        [
            "mariadb-install-db", "--no-defaults", f"--datadir={directory / 'data'}", f"--tmpdir={directory}",
            "--auth-root-authentication-method=normal", "--skip-test-db", "--innodb-log-file-size=16M",
            "--innodb-use-native-aio=OFF", *([f"--extra-file={accounts}"] if used else []), *user,
        ],
        check=True, capture_output=True,
    )  # fmt: skip
