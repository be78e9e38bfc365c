"""Commands run their requests to a node's HTTP API under trio here."""

from collections.abc import Awaitable, Callable

import trio

from wolfscale.api.errors import ApiError
from wolfscale.api.switching import ClusterChangeFailed
from wolfscale.cli.common.endpoint import no_response
from wolfscale.cli.common.exits import CommandError


def run_request[Response](ask: Callable[[], Awaitable[Response]]) -> Response:
    """Run an HTTP request to a node, and return its result.

    Raises:
        CommandError: no node responded, or a change of the cluster failed or has an unknown outcome.
    """
    try:
        return trio.run(ask)
    except ClusterChangeFailed as error:
        raise CommandError(str(error), next_step="see `wolfscale status`") from error
    except ApiError as error:
        raise no_response(error) from error
