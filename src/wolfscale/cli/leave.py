"""`wolfscale leave` removes this machine's node from its cluster."""

import trio

from wolfscale.api.client import fetch_status
from wolfscale.api.errors import ApiError
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import (
    AuthorityOption,
    EndpointOption,
    TokenFileOption,
    no_response,
    target,
)
from wolfscale.cli.remove import ask_removal, report


def command(
    endpoint: EndpointOption = None,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Remove the node that gets this request from its cluster, as `wolfscale remove` does."""
    url, credentials = target(endpoint, config, token_file, ca_file, right="admin")

    async def ask() -> str:
        return (await fetch_status(url, access=credentials)).id

    try:
        id = trio.run(ask)
    except ApiError as error:
        raise no_response(error) from error
    report(ask_removal(url, id, credentials))
