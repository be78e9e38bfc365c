"""`wolfscale switch-over` performs a planned change of the leader."""

from typing import Annotated

import trio
import typer

from wolfscale.api.client import Access, switch_over
from wolfscale.api.switching import RETRY_SECONDS, TRANSIENT, SwitchedOver, SwitchOverFailed
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import (
    AuthorityOption,
    EndpointOption,
    TokenFileOption,
    run_request,
    target,
)

TIMEOUT_SECONDS = 150.0
"""The switchover request times out after this long, which is more than any node takes to respond."""


def command(
    to: Annotated[
        str | None,
        typer.Option("--to", metavar="NODE", help="The new leader. Default: the member that is best placed."),
    ] = None,
    wait: Annotated[
        bool,
        typer.Option(
            "--wait", help="Wait for schema changes, dumps and other long work, instead of ending them."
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
    temporary table or a named lock ends with error 1927.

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
        told = ""
        while True:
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
                if str(error) != told:
                    told = str(error)
                    typer.echo(f"waiting: {told}", err=True)
            await trio.sleep(RETRY_SECONDS)

    return run_request(ask)
