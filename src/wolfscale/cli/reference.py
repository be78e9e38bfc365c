"""The hidden command `wolfscale reference` prints the pages of docs/ that are generated from the code."""

from enum import StrEnum
from typing import Annotated

import typer

from wolfscale.cli.pages.alerts_page import alerts_page
from wolfscale.cli.pages.errors_page import errors_page
from wolfscale.cli.pages.page import command_line_page
from wolfscale.cluster.metrics.page import metrics_page
from wolfscale.config import configuration_reference


class Page(StrEnum):
    """`wolfscale reference` can print these documentation pages."""

    CONFIGURATION = "configuration"
    METRICS = "metrics"
    COMMAND_LINE = "command-line"
    ERRORS = "errors"
    ALERTS = "alerts"


_PAGES = {
    Page.CONFIGURATION: configuration_reference,
    Page.METRICS: metrics_page,
    Page.COMMAND_LINE: command_line_page,
    Page.ERRORS: errors_page,
    Page.ALERTS: alerts_page,
}


def command(page: Annotated[Page, typer.Argument(help="Which page.")] = Page.CONFIGURATION) -> None:
    """Print a page of the manual as Markdown: all configuration keys, metrics, commands, errors or alerts."""
    typer.echo(_PAGES[page](), nl=False)
