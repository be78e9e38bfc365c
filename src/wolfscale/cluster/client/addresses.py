"""A command finds the cluster's peer ports in a node's configuration."""

from wolfscale.config import Config, parse_address


def known_addresses(config: Config) -> tuple[str, ...]:
    """Return the peer addresses in a node's configuration, beginning with the node's own."""
    return own_address(config), *config.cluster.peers


def own_address(config: Config) -> str:
    """Return the address at which a command reaches the peer port of this machine's node."""
    address = parse_address(config.node.bind_address)
    if not address.is_wildcard:
        return config.node.bind_address
    return f"[::1]:{address.port}" if address.host == "::" else f"127.0.0.1:{address.port}"
