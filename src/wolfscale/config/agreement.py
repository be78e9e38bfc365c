"""Some keys must agree between members, because clients would otherwise notice which node they use.

A key is compared unless it is listed here, so a new key must either agree or get an entry.
"""

import json
from collections.abc import Iterator
from fnmatch import fnmatchcase

from wolfscale.config.models import Config

_OWN_KEYS = {
    "node": "*",
    # MariaDB's variables are compared instead, and `two_phase_alter` is meant to be set on any one member.
    "database": "*",
    "cluster": "peers avoid_slow_members clone_mb_per_second *secret* tls_*",
    # `fsync` has a finding of its own, like `target` of [backup].
    "wal": "*",
    "proxy": "enabled bind_address workers *_connections proxy_protocol_networks drain_seconds read_wait_ms "
    "tls_*",
    "api": "enabled bind_address require_token_on_loopback admin_users tokens_file tls* max_connections",
    "backup": "target rclone_config",
}
"""These keys describe one machine, or only tune it; * stands for any text."""
_OF_RAFT = ("heartbeat_interval_ms", "election_timeout_ms")


def agreeing_keys(config: Config) -> dict[str, str]:
    """Return the values, by `[section] key`, that other members should share; unused keys are left out."""
    document = config.model_dump(mode="json")
    return {
        f"[{section}] {key}": _comparable(value)
        for section in _sections_in_use(config)
        for key, value in document[section].items()
        if not any(fnmatchcase(key, pattern) for pattern in _OWN_KEYS[section].split())
        and (key in _OF_RAFT or not config.node.witness)
    }


def _comparable(value: object) -> str:
    # The order of a list means nothing in any key that is compared.
    return json.dumps(sorted(value) if isinstance(value, list) else value, sort_keys=True, ensure_ascii=False)


def _sections_in_use(config: Config) -> Iterator[str]:
    # A member without a vote often serves another site or only reports, with rules of its own for clients.
    is_used = {
        "proxy": config.proxy.enabled and config.node.voter,
        "api": config.api.enabled and config.node.voter,
        "backup": config.backup.target is not None,
    }
    return (section for section in _OWN_KEYS if is_used.get(section, True))
