"""`wolfscale top` shows the statements that load the cluster most."""

import json
from collections.abc import Awaitable, Callable
from dataclasses import asdict
from functools import partial
from typing import Annotated

import trio
import typer
from rich import box
from rich.console import Console, Group
from rich.live import Live
from rich.table import Table
from rich.text import Text

from wolfscale.api.client import fetch_statements
from wolfscale.api.errors import ApiError
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import (
    AuthorityOption,
    EndpointOption,
    TokenFileOption,
    no_response,
    target,
)
from wolfscale.cli.common.exits import is_interrupt
from wolfscale.cli.common.tables import wide_console
from wolfscale.cli.common.transfer import printable
from wolfscale.common.reports.statements import MAX_ROWS, StatementOrder, StatementReport, StatementRow

_REFRESH_SECONDS = 1.0
_LIVE_CHARACTERS = 160


def command(
    endpoint: EndpointOption = None,
    sort: Annotated[
        StatementOrder,
        typer.Option(metavar="COLUMN", help=f"Put the greatest first: {', '.join(StatementOrder)}."),
    ] = StatementOrder.LOAD,
    limit: Annotated[int, typer.Option(min=1, max=MAX_ROWS, help="Show this many statements.")] = 20,
    once: Annotated[bool, typer.Option("--once", help="Print one table, as for a pipe, and exit.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print one report as JSON, and exit.")] = False,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Show the statements of all nodes by digest, each second until Ctrl-C.

    The load is how many calls of a statement ran at a time in about the last minute.
    """
    url, access = target(endpoint, config, token_file, ca_file)
    fetch = partial(fetch_statements, url, sort, limit, access=access)
    console = wide_console()
    try:
        report = trio.run(fetch)
    except ApiError as error:
        raise no_response(error) from error
    if as_json:
        typer.echo(json.dumps(asdict(report), indent=2))
    elif once or not console.is_terminal:
        console.print(_shown(report, brief=False))
    else:
        try:
            trio.run(_watch, console, fetch)
        except (KeyboardInterrupt, BaseExceptionGroup) as error:
            if not is_interrupt(error):
                raise


async def _watch(console: Console, fetch: Callable[[], Awaitable[StatementReport]]) -> None:
    with Live(console=console, auto_refresh=False) as live:
        while True:
            try:
                live.update(_shown(await fetch(), brief=True), refresh=True)
            except ApiError as error:
                live.update(Text(str(error), style="red"), refresh=True)
            await trio.sleep(_REFRESH_SECONDS)


def _shown(report: StatementReport, *, brief: bool) -> Group:
    table = Table(box=box.SIMPLE_HEAD, pad_edge=False, collapse_padding=True)
    for heading in ("load", "calls/s", "calls", "total s", "p95 ms", "max s", "rows", "errors"):
        table.add_column(heading, justify="right", no_wrap=True)
    table.add_column("statement", overflow="fold")
    for row in report.statements:
        table.add_row(
            f"{row.load:.2f}",
            f"{row.calls_per_second:.1f}",
            str(row.calls),
            f"{row.total_seconds:.2f}",
            f"{1000 * row.p95_seconds:.1f}" if row.calls else "-",
            f"{row.max_seconds:.3f}",
            str(row.rows),
            str(row.errors),
            _statement(row, brief=brief),
        )
    body = table if report.statements else Text("No client has sent a statement yet.")
    return Group(Text(report.warning, style="yellow"), body) if report.warning else Group(body)


def _statement(row: StatementRow, *, brief: bool) -> Text:
    """Return a statement, and below it its running calls, schema, servers and, unless `brief`, reasons."""
    text, half = row.text, _LIVE_CHARACTERS // 2
    if brief and len(text) > _LIVE_CHARACTERS:
        text = f"{text[:half]} ... {text[-half:]}"
    details = [row.schema, row.listed(row.ran_on), "" if brief else row.listed(row.because)]
    running = f"{row.running} running, for up to {row.running_seconds:.1f} s\n" if row.running else ""
    below = printable(" | ".join(filter(None, details)))
    return Text.assemble(printable(text), "\n", (running, "yellow"), (below, "dim"))
