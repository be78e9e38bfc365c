"""`wolfscale verify` compares the data of all members, and repairs the differences on request."""

from collections.abc import Callable
from typing import Annotated

import typer
from pydantic import ValidationError
from rich.console import Console
from rich.progress import BarColumn, Progress, TaskProgressColumn, TextColumn, TimeRemainingColumn

from wolfscale.api.findings.wording import names
from wolfscale.api.verification import DataDifference, Named, VerifyReport, VerifyRequest
from wolfscale.api.verify_client import VerifyClient, repair_plan
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import AuthorityOption, EndpointOption, TokenFileOption, target
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.requests import run_request
from wolfscale.cli.common.table_names import not_a_name, parse_name
from wolfscale.cli.common.transfer import printable


def command(
    what: Annotated[
        str | None, typer.Argument(metavar="[DATABASE[.TABLE]]", help="What to compare. Default: everything.")
    ] = None,
    repair: Annotated[
        bool, typer.Option("--repair", help="Make the minority equal to the majority.")
    ] = False,
    source: Annotated[
        str | None,
        typer.Option("--from", metavar="MEMBER", help="With --repair: the member whose data is right."),
    ] = None,
    percent: Annotated[
        int,
        typer.Option(
            "--percent", min=1, max=100, help="The share of the time in which the servers are read."
        ),
    ] = 50,
    as_json: Annotated[bool, typer.Option("--json", help="Print the report as JSON.")] = False,
    endpoint: EndpointOption = None,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Compare rows, indexes, definitions, stored programs and accounts of all members, while clients write.

    A repair first saves the rows that it replaces in a file. Exits with 1 if a difference remains, or if
    something could not be compared.
    """
    if source is not None and not repair:
        raise CommandError("--from needs --repair", exit_code=Exit.USAGE, next_step="add --repair")
    request = _request(what, percent)
    client = VerifyClient(*target(endpoint, config, token_file, ca_file, right="admin"))

    def say(line: str) -> None:
        typer.echo(printable(line), err=as_json)

    async def run() -> VerifyReport:
        report = await _compare(client, request)
        if not (repair and report.differences) or report.error:
            return report
        return await _repair(client, report, source, percent, say)

    report = run_request(run)
    if as_json:
        typer.echo(report.model_dump_json(indent=2))
    else:
        for line in (*map(str, report.differences), *(f"not compared: {each}" for each in report.left_out)):
            say(line)
        for index in report.partial_indexes:
            say(f"note: the index {index} was not read whole; CHECK TABLE ... EXTENDED reads all of it")
    if report.error:
        raise CommandError(
            printable(f"the comparison did not finish: {report.error}"),
            next_step="see `wolfscale status`",
        )
    if report.differences:
        raise CommandError("the members' data differs", next_step="make it equal with --repair")
    if report.left_out:
        raise CommandError("the rest is equal", next_step="run it again for what was not compared")
    if not as_json:
        say(f"equal on {names(report.members)} (objects: {report.objects}, rows: {report.rows})")


def _request(what: str | None, percent: int) -> VerifyRequest:
    if what is None:
        return VerifyRequest(percent=percent)
    database, table = parse_name(what)
    try:
        return VerifyRequest(database=database, table=table, percent=percent)
    except ValidationError as error:
        raise not_a_name(what) from error


async def _compare(client: VerifyClient, request: VerifyRequest) -> VerifyReport:
    console = Console(stderr=True)
    columns = (
        BarColumn(),
        TaskProgressColumn(),
        TimeRemainingColumn(),
        TextColumn("{task.description}", markup=False),
    )
    with Progress(*columns, console=console, transient=True, disable=not console.is_terminal) as bar:
        task = bar.add_task("", total=None)

        def show(report: VerifyReport) -> None:
            total = max(report.rows, report.estimated_rows) + report.total_objects
            bar.update(
                task,
                completed=report.rows + report.objects,
                total=total or None,
                description=printable(report.current),
            )

        return await client.compare(request, show)


async def _repair(
    client: VerifyClient, first: VerifyReport, source: str | None, percent: int, say: Callable[[str], None]
) -> VerifyReport:
    """Repair what a comparison has found, and return its report with the differences that remain."""
    for found in first.differences:
        say(str(found))
    repaired = await client.repair(repair_plan(first, source), say)
    report = await _compare_again(client, first, percent)
    # A member that has checked an index against its rows is right about it, even against a majority.
    checked = {Named(database=each.database, table=each.table) for each in first.differences if each.index}
    remaining: dict[str, list[DataDifference]] = {}
    for found in report.differences:
        name = Named(database=found.database, table=found.table)
        if found.index and name in checked and name in repaired and not report.error:
            say(f"{found}; {repaired[name]} has the index that fits the rows")
            remaining.setdefault(repaired[name], []).append(found)
    for member, differences in remaining.items():
        await client.repair(repair_plan(report.model_copy(update={"differences": differences}), member), say)
    return await _compare_again(client, report, percent) if remaining else report


async def _compare_again(client: VerifyClient, first: VerifyReport, percent: int) -> VerifyReport:
    """Compare only what was repaired, and return the first report with the differences that remain."""
    reports = [
        await _compare(client, VerifyRequest(database=database, table=table, percent=percent))
        for database, table in dict.fromkeys((found.database, found.table) for found in first.differences)
    ]
    # The repair may have dropped a table that the majority does not have.
    errors = [each.error for each in reports if each.error and (each.total_objects or len(each.members) < 2)]
    return first.model_copy(
        update={
            "error": "; ".join(errors),
            "differences": tuple(found for each in reports for found in each.differences),
            "left_out": tuple(dict.fromkeys(line for each in (first, *reports) for line in each.left_out)),
        }
    )
