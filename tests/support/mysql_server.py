"""A real MySQL 8 in a scratch directory, as the source of an import."""

import os
import subprocess

import msgspec
import pytest

from tests.support import importing
from tests.support.mariadb import ScratchMariaDB, ScratchMariaDBError, server_user
from wolfscale.importing.source import Tls

MYSQLD = os.environ.get("WOLFSCALE_TEST_MYSQLD", "")
needs_mysql = pytest.mark.skipif(not MYSQLD, reason="WOLFSCALE_TEST_MYSQLD names no mysqld of MySQL")


class ScratchMySQL(ScratchMariaDB):
    """MySQL with its defaults, which include a binary log of rows and TLS; use `execute`, not `connect`."""

    def __init__(self, *arguments):
        super().__init__(arguments=["--loose-mysqlx=OFF", "--performance-schema=OFF", *arguments], tcp=True)

    def command(self, *extra):
        user = server_user()
        return [
            MYSQLD,
            "--no-defaults",
            "--skip-name-resolve",
            "--innodb-buffer-pool-size=32M",
            "--innodb-redo-log-capacity=16M",
            "--innodb-use-native-aio=OFF",
            "--character-set-server=utf8mb4",  # as in Oracle's builds; conda-forge's has utf8mb3
            "--collation-server=utf8mb4_0900_ai_ci",
            *([f"--user={user}"] if user else []),
            f"--datadir={self.data_directory}",
            f"--tmpdir={self.directory}",
            f"--socket={self.socket_path}",
            f"--pid-file={self.directory / 'mysql.pid'}",
            f"--log-error={self.error_log}",
            "--bind-address=127.0.0.1",
            f"--port={self.port}",
            *self.arguments,
            *extra,
        ]

    def start(self, *extra):
        if not self.data_directory.exists():
            command = self.command("--initialize-insecure")
            if subprocess.run(command, check=False, capture_output=True).returncode:
                raise ScratchMariaDBError(f"mysqld --initialize failed:\n{self.log_tail()}")
        super().start(*extra)


def as_source(server):
    """Make the account that the manual asks for on MySQL, and return the settings that lead to it."""
    source = importing.as_source(server)
    server.execute(f"GRANT RELOAD ON *.* TO {source.user}")
    return msgspec.structs.replace(source, tls=Tls.UNVERIFIED)
