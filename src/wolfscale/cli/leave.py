"""`wolfscale leave` removes this machine's node from its cluster."""

from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.confirmation import is_interactive
from wolfscale.cli.common.endpoint import AuthorityOption, EndpointOption, TokenFileOption, target
from wolfscale.cli.remove import YesOption, ask_removal, confirm_if_up, node_status, report


def command(
    yes: YesOption = False,
    endpoint: EndpointOption = None,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Remove the node that gets this request from its cluster, as `wolfscale remove` does."""
    url, credentials = target(endpoint, config, token_file, ca_file, right="admin")
    status = node_status(url, credentials)
    if not yes and is_interactive():
        confirm_if_up(status, status.id)
    report(ask_removal(url, status.id, credentials))
