"""`wolfscale switch-over` performs a planned change of the leader."""

from typing import Annotated

import trio
import typer

from wolfscale.api.calls import Access
from wolfscale.api.client import switch_over
from wolfscale.api.switching import BUSY_SESSIONS, RETRY_SECONDS, TRANSIENT, SwitchedOver, SwitchOverFailed
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import AuthorityOption, EndpointOption, TokenFileOption, target
from wolfscale.cli.common.exits import CommandError
from wolfscale.cli.common.requests import run_request

TIMEOUT_SECONDS = 150.0
"""The switchover request times out after this long, which is more than any node takes to respond."""
SESSIONS_SECONDS = 600.0
"""With --wait, the command gives up once sessions alone have kept it waiting for this long in all."""


def command(
    to: Annotated[
        str | None,
        typer.Option("--to", metavar="NODE", help="The new leader. Default: the member that is best placed."),
    ] = None,
    wait: Annotated[
        bool,
        typer.Option(
            "--wait",
            help="Wait for schema changes, dumps and other long work, instead of ending them. Wait up to ten "
            "minutes for sessions with temporary tables or named locks.",
        ),
    ] = False,
    endpoint: EndpointOption = None,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Transfer leadership to another member, and return when that member takes writes.

    Most clients notice only a pause. Work that does not end within about five seconds is interrupted: a
    transaction is replayed or gets error 1213, and a procedure may get error 1317. A session that has a
    temporary table or a named lock ends with error 1927. --wait waits for all of these.

    Any node can be asked. Exits with 1 if the member cannot lead; the old leader then continues.
    """
    url, credentials = target(endpoint, config, token_file, ca_file, right="admin")
    done = _ask(url, to, credentials, wait=wait)
    verb = "is now the leader" if done.changed else "is already the leader"
    typer.echo(f"{done.leader} {verb} and accepts writes (term {done.term}, {done.seconds:.1f} s)")
    for work in done.running:
        typer.echo(f"  did not wait for {work}; use --wait to wait for such work")


def _ask(url: str, to: str | None, credentials: Access, *, wait: bool) -> SwitchedOver:
    async def ask() -> SwitchedOver:
        told, for_sessions_seconds = "", 0.0
        while True:
            asked_at = trio.current_time()
            try:
                # The waiting is done here, so that Ctrl-C ends it.
                return await switch_over(
                    url,
                    to,
                    access=credentials,
                    timeout_seconds=TIMEOUT_SECONDS,
                    wait_seconds=0 if wait else None,
                )
            except SwitchOverFailed as error:
                if not wait or error.word not in TRANSIENT:
                    raise
                if error.word == BUSY_SESSIONS:
                    for_sessions_seconds += trio.current_time() - asked_at + RETRY_SECONDS
                if for_sessions_seconds > SESSIONS_SECONDS:
                    raise CommandError(
                        f"the leader was not changed after a wait of {SESSIONS_SECONDS:g} s: {error}",
                        next_step="run it again to wait longer, KILL those sessions, or leave --wait out",
                    ) from error
                if str(error) != told:
                    told = str(error)
                    typer.echo(f"waiting: {told}", err=True)
            await trio.sleep(RETRY_SECONDS)

    return run_request(ask)
