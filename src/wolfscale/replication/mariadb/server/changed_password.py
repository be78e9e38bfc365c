"""The node resets its own account's password if the server's data has a former or expired one.

The password changes with the configuration or with the cluster's secret. Nobody else could set it, since the
server runs only together with its node.
"""

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.replication.mariadb.binlog_files import BINLOG_FILES, delete_files
from wolfscale.replication.mariadb.schema import own_account_statements
from wolfscale.replication.mariadb.server.data_directory import password_hash
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.server_errors import AccountRefused

log = logs.logger("wolfscale.replication.account")


async def start_with_present_password(
    start: Callable[[], Awaitable[None]],
    edit: Callable[[Sequence[str]], Awaitable[None]],
    *,
    account: Account,
    data_directory: Path,
) -> None:
    """Start a server; if it refuses the node's account, reset the password and start it again.

    Args:
        start: starts the server, and leaves none running when it fails.
        edit: runs statements on the data while no server runs on it.
        account: the node's own account.
        data_directory: the server's data directory.

    Raises: the errors of `start` and `edit`.
    """
    try:
        await start()
    except AccountRefused:
        log.info(
            "MariaDB refused the node's login, so the node resets its account's password", user=account.user
        )
        await edit(own_account_statements(account.user, password_hash(account)))
        # Delete the binlog of the failed start, because every boot begins without one.
        await trio.to_thread.run_sync(delete_files, data_directory, BINLOG_FILES)
        await start()
