"""This module decides which changes of the file a running node or proxy can take; it does no I/O."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from wolfscale.config.models import Config
from wolfscale.config.relations import Key
from wolfscale.config.shape import SECTIONS

_RELOADABLE: Final = {
    "node": "priority",
    "cluster": "flow_control_lag_ms avoid_slow_members clone_mb_per_second verify_percent "
    "verify_interval_seconds",
    "wal": "retention_hours max_size_mb",
    "proxy": "server_connections proxy_protocol_networks write_wait_ms drain_seconds read_wait_ms "
    "consistency user_consistency users_without_fallback local_transaction_reads max_lag "
    "max_staleness_seconds require_tls",
    "backup": "every_hours at_utc keep_days keep_weeks keep_months archive_every_seconds",
}
RELOADABLE: Final = tuple((section, key) for section, keys in _RELOADABLE.items() for key in keys.split())
"""A reload applies these keys. Their users must look them up in `Reloader.current`, or follow it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reloaded:
    """A reload leaves a process with this configuration.

    Attributes:
        config: the running configuration with the keys that were applied.
        applied: the keys that have changed.
        need_restart: the keys that differ in the file, and keep their running values.
    """

    config: Config
    applied: tuple[Key, ...]
    need_restart: tuple[Key, ...]


def reloaded(running: Config, read: Config) -> Reloaded:
    """Return what a running configuration becomes when the file holds another one."""
    keys = ((section, key) for section, model in SECTIONS.items() for key in model.model_fields)
    changed = [key for key in keys if _value(running, key) != _value(read, key)]
    applied = tuple(key for key in changed if key in RELOADABLE and _can_take(running, key))
    return Reloaded(
        config=_with(running, read, applied),
        applied=applied,
        need_restart=tuple(key for key in changed if key not in applied),
    )


def _can_take(running: Config, key: Key) -> bool:
    # A proxy that offers no TLS until its restart would refuse every client.
    return running.proxy.tls or key != ("proxy", "require_tls")


def _value(config: Config, key: Key) -> object:
    return getattr(getattr(config, key[0]), key[1])


def _with(config: Config, source: Config, keys: Iterable[Key]) -> Config:
    for section, key in keys:
        values = getattr(config, section).model_copy(update={key: _value(source, (section, key))})
        config = config.model_copy(update={section: values})
    return config
