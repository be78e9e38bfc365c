"""A node announces the options of its MariaDB that act otherwise in a cluster; `validate` names them too."""

from collections.abc import Mapping, Sequence

from wolfscale.config import Config, parse_address
from wolfscale.config.addresses import is_loopback
from wolfscale.replication.mariadb.option_effects import Port, Ports, option_effects
from wolfscale.replication.members.notice import OptionEffect


def configured_effects(
    config: Config, hardening: Mapping[str, str], in_files: Sequence[str] = ()
) -> tuple[OptionEffect, ...]:
    """Return the options of this node's server that act otherwise than on a single server.

    Args:
        config: the node's configuration.
        hardening: the server's watched variables, from `hardening_of`.
        in_files: the options in the option files of an external server, if they have been read.
    """
    is_plain = config.api.allow_unencrypted_tokens and config.api.serve_data
    proxy, api = (
        Port(
            is_public=not is_loopback(parse_address(section.bind_address).host),
            offers_tls=section is config.api or section.tls,
            has_certificate=section.tls_cert is not None,
            allows_plain_data=section is config.api and is_plain,
        )
        if section.enabled
        else None
        for section in (config.proxy, config.api)
    )
    is_managed = config.database.is_managed
    arguments = config.database.options if is_managed else in_files
    return tuple(option_effects(Ports(proxy=proxy, api=api), hardening, arguments, is_managed=is_managed))
