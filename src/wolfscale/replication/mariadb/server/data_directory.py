"""The node creates a managed server's data directory, with the system tables, its account and its schema."""

import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO

import trio

from wolfscale.host.children import Owner, kill_servers_on, run_to_end
from wolfscale.host.durability import sync_directory
from wolfscale.host.system_calls import memfd_create
from wolfscale.mysql.auth import double_sha1, sha1_of_password, stored_hash
from wolfscale.replication.mariadb.data_files import move_entries, remove_data
from wolfscale.replication.mariadb.filesystem import remove_entry
from wolfscale.replication.mariadb.schema import account_statements, schema_statements
from wolfscale.replication.mariadb.server.process import Account, excerpt
from wolfscale.replication.server_errors import DataDirectoryUnusable


async def create_data_directory(
    target: Path,
    *,
    installer: Path,
    program: Path,
    options: Sequence[str],
    temporary_directory: Path,
    owner: Owner | None,
    account: Account,
) -> None:
    """Create a data directory beside the target and move it there when complete, in place of any old data.

    The installation's default accounts are dropped, except `mariadb.sys`, which owns views. This takes a
    second `--bootstrap` run after the installer's, since mariadb-install-db accepts no statements before
    10.8. Neither run writes a binlog.

    Args:
        target: the data directory.
        installer: mariadb-install-db.
        program: mariadbd.
        options: the options for both programs; they must contain no spaces.
        temporary_directory: the tmpdir for both programs; it may contain spaces.
        owner: the system account that owns the data.
        account: the node's own account on the server.

    Raises:
        DataDirectoryUnusable: the directory cannot be created.
    """
    unfinished = target.with_name(target.name + ".new")
    statements = [*account_statements(account.user, password_hash(account)), *schema_statements()]
    try:
        # The installer's own server outlives an installer that was killed.
        await trio.to_thread.run_sync(kill_servers_on, unfinished)
        await trio.to_thread.run_sync(remove_entry, unfinished)
        await _run(
            target,
            [
                str(installer),
                "--no-defaults",
                # The installer splits arguments at spaces, so this path is relative and tmpdir is passed in
                # the environment.
                f"--datadir=./{unfinished.name}",
                *options,
                "--auth-root-authentication-method=normal",
                "--skip-test-db",
                "--skip-name-resolve",
                *([f"--user={owner.name}"] if owner else []),
            ],
            working_directory=unfinished.parent,
            variables={"TMPDIR": str(temporary_directory)},
        )
        options = [f"--tmpdir={temporary_directory}", *options]
        await run_statements(unfinished, statements, program=program, options=options, owner=owner)
        await trio.to_thread.run_sync(_finish, unfinished, target)
    except OSError as error:
        raise DataDirectoryUnusable(f"cannot create {target}: {error}") from error


def password_hash(account: Account) -> str:
    """Return the password hash of the node's account, as the server stores it."""
    return stored_hash(double_sha1(sha1_of_password(account.password)))


async def run_statements(
    directory: Path,
    statements: Sequence[str],
    *,
    program: Path,
    options: Sequence[str],
    owner: Owner | None,
    option_files: Sequence[str] = ("--no-defaults",),
) -> None:
    """Run statements in bootstrap mode on a data directory that no server uses, without a binlog.

    Args:
        directory: the data directory.
        statements: the statements, each a single line that ends with a semicolon.
        program: mariadbd.
        options: the options for mariadbd.
        owner: the system account that owns the data.
        option_files: the options that select which option files are read.

    Raises:
        DataDirectoryUnusable: the server does not start on the data, or refuses a statement.
        OSError: the program cannot be started.
    """
    with os.fdopen(memfd_create("statements"), "w+b") as text:
        text.write("\n".join([*statements, ""]).encode())
        text.seek(0)
        command = [str(program), *option_files, f"--datadir={directory}", *options, "--bootstrap"]
        await _run(directory, command, owner=owner, stdin=text)


async def _run(
    target: Path,
    command: Sequence[str],
    *,
    owner: Owner | None = None,
    stdin: int | IO[bytes] = subprocess.DEVNULL,
    working_directory: Path = Path("/"),
    variables: Mapping[str, str] | None = None,
) -> None:
    code, output = await run_to_end(
        command, owner=owner, stdin=stdin, working_directory=str(working_directory), variables=variables
    )
    if code != 0:
        raise DataDirectoryUnusable(
            f"{command[0]} could not prepare {target} (exit code {code}):\n{excerpt(output)}"
        )


def _finish(unfinished: Path, target: Path) -> None:
    subprocess.run(["sync", "--file-system", str(unfinished)], check=True)
    if target.exists():
        remove_data(target, unfinished)
        move_entries(unfinished, target)
    else:
        unfinished.rename(target)
    sync_directory(target.parent)
