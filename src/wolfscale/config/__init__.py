"""This package defines the keys of wolfscale.toml and their defaults, and loads and validates the file.

The package knows every key and every rule between keys, expands `${NAME}`, and reports the line and the
likely intended key for each error. It knows which keys a reload can change, but not how the values are used.
It reads no files other than the configuration and the secrets that it names.
"""

from wolfscale.config.addresses import (
    Address,
    advertised_address,
    is_elsewhere,
    outward_addresses,
    parse_address,
)
from wolfscale.config.document import commented_document, toml_value
from wolfscale.config.errors import ConfigError, InvalidConfigError, SecretMissingError
from wolfscale.config.models import (
    ApiConfig,
    ClusterConfig,
    Config,
    DatabaseConfig,
    DatabaseMode,
    Durability,
    NodeConfig,
    ProxyConfig,
    WalConfig,
    is_remote,
)
from wolfscale.config.reading import find_config, load, parse
from wolfscale.config.reference import configuration_reference
from wolfscale.config.relations import misleading_address
from wolfscale.config.secret import find_secret, make_secret, previous_secret, secret_path

__all__ = [
    "Address",
    "ApiConfig",
    "ClusterConfig",
    "Config",
    "ConfigError",
    "DatabaseConfig",
    "DatabaseMode",
    "Durability",
    "InvalidConfigError",
    "NodeConfig",
    "ProxyConfig",
    "SecretMissingError",
    "WalConfig",
    "advertised_address",
    "commented_document",
    "configuration_reference",
    "find_config",
    "find_secret",
    "is_elsewhere",
    "is_remote",
    "load",
    "make_secret",
    "misleading_address",
    "outward_addresses",
    "parse",
    "parse_address",
    "previous_secret",
    "secret_path",
    "toml_value",
]
