"""A proxy's settings are the keys of `[proxy]` that its listener and its sessions act on."""

import msgspec

from wolfscale.proxy.cluster.consistency import Level


class ProxySettings(msgspec.Struct, frozen=True, kw_only=True):
    """A listener gets these settings when it starts, and again after each reload.

    Each field has the name and the meaning of a key in `config.models.ProxyConfig`, so `of` fills them all.
    """

    max_connections: int = 2000
    server_connections: int = 0
    reuse_connections: bool = True
    proxy_protocol_networks: tuple[str, ...] = ()
    require_tls: bool = False
    write_wait_ms: int = 30_000
    read_wait_ms: int = 5000
    transaction_replay: bool = True
    # 0.7.0: such a node gives None to a worker that it starts from an upgraded package.
    consistency: Level | None = None
    user_consistency: dict[str, Level] = {}
    users_without_fallback: tuple[str, ...] = ()
    local_transaction_reads: bool = True
    max_lag: int = 0
    max_staleness_seconds: int = 0

    @classmethod
    def of(cls, section: object) -> ProxySettings:
        """Return the settings among the attributes of the configuration's section `[proxy]`."""
        return msgspec.convert(section, cls, from_attributes=True)
