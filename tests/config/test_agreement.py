"""Members compare the keys that clients would notice, and no others."""

from pathlib import Path

from wolfscale.config import Config, parse
from wolfscale.config.agreement import agreeing_keys

BACKUP = '[backup]\ntarget = "/backups"\n'


def keys_of(more: str = "") -> dict[str, str]:
    return agreeing_keys(parse(f'[node]\nid = "a"\n{more}', path=Path("wolfscale.toml"), environment={}))


def test_compared_keys_are_chosen_in_every_section() -> None:
    """A new key is compared by default. If it describes one machine, list it in `agreement.py`."""
    compared: dict[str, set[str]] = {section: set() for section in Config.model_fields}
    for name in keys_of(BACKUP):
        section, key = name[1:].split("] ")
        compared[section].add(key)
    assert not compared["node"] | compared["database"] | compared["wal"]
    assert compared["cluster"] == {
        "heartbeat_interval_ms",
        "election_timeout_ms",
        "flow_control_lag_ms",
        "statement_text_bytes",
        "verify_percent",
        "verify_interval_seconds",
    }
    assert compared["proxy"] >= {"consistency", "transaction_replay", "max_staleness_seconds", "require_tls"}
    assert compared["proxy"] >= {"user_consistency", "users_without_fallback"}
    assert compared["api"] == {"allowed_origins", "max_body_kb", "serve_data", "allow_unencrypted_tokens"}
    assert compared["backup"] == {
        "every_hours",
        "at_utc",
        "keep_days",
        "keep_weeks",
        "keep_months",
        "archive_every_seconds",
    }


def test_machine_of_another_size_with_its_own_secrets_agrees() -> None:
    larger = keys_of(
        'cores = 8\n[database]\nbuffer_pool_mb = 4096\npassword = "one"\n'
        '[cluster]\nsecret = "sixteen characters"\npeers = ["b:7400"]\n'
        '[proxy]\nworkers = 4\nmax_connections = 9000\nbind_address = "10.0.0.1:3306"\ntls_names = ["a"]\n'
    )
    assert larger == keys_of()


def test_default_level_equals_the_level_that_it_stands_for() -> None:
    assert keys_of('[proxy]\nconsistency = "cluster"') == keys_of()
    assert keys_of('[proxy]\nconsistency = "node"')["[proxy] consistency"] == '"node"'


def test_order_of_a_list_is_no_difference() -> None:
    one = keys_of('[api]\nallowed_origins = ["https://a", "https://b"]')
    assert one == keys_of('[api]\nallowed_origins = ["https://b", "https://a"]') != keys_of()


def test_keys_that_a_member_does_not_use_are_left_out() -> None:
    assert set(keys_of("witness = true")) == {
        "[cluster] heartbeat_interval_ms",
        "[cluster] election_timeout_ms",
    }
    for more in ("voter = false", "[proxy]\nenabled = false"):
        assert not any(name.startswith(("[proxy]", "[backup]")) for name in keys_of(more))
