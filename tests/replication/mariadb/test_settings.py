"""The table of settings: arguments for a managed server, a check list for an external one."""

import pytest

from wolfscale.replication.mariadb.settings import (
    SETTINGS,
    Boot,
    Durability,
    ServerOptions,
    Setting,
    boot_arguments,
    boot_file,
    check_version,
    durability_settings,
    managed_arguments,
    overruled,
    statements_for,
)
from wolfscale.replication.server_errors import ServerUnsupported, SettingsRefused


def _right(durability: Durability = Durability.WAL) -> dict[str, str]:
    settings = (*SETTINGS, *durability_settings(durability))
    return {setting.name: (setting.shown or (setting.value,))[0] for setting in settings}


def _setting(name: str) -> Setting:
    return next(setting for setting in SETTINGS if setting.name == name)


def test_each_setting_has_a_reason_and_stands_once() -> None:
    names = [setting.name for setting in SETTINGS]
    assert len(names) == len(set(names))
    assert all(len(setting.reason) > 20 for setting in SETTINGS)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("binlog_format", "ROW"),
        ("binlog_row_image", "FULL"),
        ("log_slave_updates", "OFF"),
        ("gtid_strict_mode", "ON"),
        ("rpl_semi_sync_master_wait_point", "AFTER_SYNC"),
        ("slave_exec_mode", "STRICT"),  # fact 11: idempotent apply diverges silently
        ("slave_parallel_threads", "0"),
        ("log_bin_trust_function_creators", "ON"),  # fact 29.1
        ("rpl_semi_sync_slave_enabled", "OFF"),  # fact 2
        ("slave_skip_errors", "OFF"),
    ],
)
def test_settings_that_the_design_rests_on_are_what_it_says(name: str, value: str) -> None:
    assert _setting(name).value == value
    assert _setting(name).argument in managed_arguments(ServerOptions())


def test_fact_28_tracked_variables_include_last_gtid() -> None:
    assert "last_gtid" in _setting("session_track_system_variables").value.split(",")


def test_fact_33_proxy_headers_are_honoured_from_this_machine_only() -> None:
    assert _setting("proxy_protocol_networks").value == "localhost,127.0.0.1/32"


@pytest.mark.parametrize(("buffer_pool_mb", "log_mb"), [(128, None), (512, 512), (16384, 1024)])
def test_log_of_a_larger_buffer_pool_is_larger_too(buffer_pool_mb: int, log_mb: int | None) -> None:
    arguments = managed_arguments(ServerOptions(buffer_pool_mb=buffer_pool_mb))
    given = [argument for argument in arguments if argument.startswith("--innodb-log-file-size")]
    assert given == ([f"--innodb-log-file-size={log_mb}M"] if log_mb else [])


def test_managed_arguments_without_port_allow_no_network() -> None:
    assert "--skip-networking" in managed_arguments(ServerOptions())
    with_port = managed_arguments(ServerOptions(port=3399))
    assert "--skip-networking" not in with_port
    assert {"--bind-address=127.0.0.1", "--port=3399"} <= set(with_port)


def test_users_own_arguments_win_over_defaults_and_not_over_what_the_cluster_needs() -> None:
    extra = ("--max-connections=7", "--binlog-format=MIXED")
    arguments = managed_arguments(ServerOptions(extra=extra))
    assert arguments.index("--max-connections=7") > arguments.index("--max-connections=500")
    assert arguments.index("--binlog-format=MIXED") < arguments.index("--binlog-format=ROW")


def test_arguments_without_effect_are_known_however_they_are_written() -> None:
    without_effect = ("--binlog-format=MIXED", "--loose_log_slave_updates", "expire-logs-days=7")
    with_effect = (
        "--binlog_format=row",
        "--gtid-strict-mode",
        "--sort-buffer-size=1M",
        "--performance-schema",
    )
    assert [option for option, _ in overruled((*without_effect, *with_effect))] == list(without_effect)


@pytest.mark.parametrize(
    ("durability", "expected"),
    [
        (Durability.WAL, {"--innodb-flush-log-at-trx-commit=2", "--sync-binlog=0"}),
        (Durability.FULL, {"--innodb-flush-log-at-trx-commit=1", "--sync-binlog=1"}),
    ],
)
def test_managed_arguments_follow_the_durability(durability: Durability, expected: set[str]) -> None:
    assert expected <= set(managed_arguments(ServerOptions(durability=durability)))


def test_boot_arguments_start_a_silent_replica() -> None:
    arguments = boot_arguments(Boot(server_id=0x80000003))
    assert arguments == [
        "--log-bin=binlog-cluster",
        "--log-ddl-recovery=ddl_recovery.log",
        "--server-id=2147483651",
        "--read-only=1",
        "--skip-slave-start",
        "--event-scheduler=OFF",
        "--plugin-load-add=metadata_lock_info",
    ]


def test_boot_file_says_the_same() -> None:
    lines = boot_file(Boot()).splitlines()
    assert lines[1:] == [
        "[mariadbd]",
        "log-bin = binlog-cluster",
        "log-ddl-recovery = ddl_recovery.log",
        "server-id = 2147483648",
        "read-only = 1",
        "skip-slave-start",
        "event-scheduler = OFF",
        "plugin-load-add = metadata_lock_info",
    ]


def test_check_of_a_right_server_asks_for_nothing() -> None:
    for durability in Durability:
        assert statements_for(_right(durability), durability) == []


def test_check_sets_what_can_be_set() -> None:
    variables = _right() | {"binlog_format": "MIXED", "sync_binlog": "1", "max_allowed_packet": "16777216"}
    assert statements_for(variables, Durability.WAL) == [
        "SET GLOBAL binlog_format = 'ROW'",
        "SET GLOBAL max_allowed_packet = 1073741824",
        "SET GLOBAL sync_binlog = 0",
    ]


def test_check_refuses_what_only_a_restart_changes_and_names_the_lines() -> None:
    variables = _right() | {"log_slave_updates": "ON", "relay_log": "", "binlog_format": "MIXED"}
    with pytest.raises(SettingsRefused) as refused:
        statements_for(variables, Durability.WAL)
    assert [line for line, _ in refused.value.missing] == [
        "log_slave_updates = OFF",
        "relay_log = relay-wolfscale",
    ]
    assert "\n    log_slave_updates = OFF    # " in str(refused.value)


def test_check_does_not_miss_a_variable_that_the_version_does_not_know() -> None:
    assert statements_for(_right(), Durability.WAL, snapshot_isolation=True) == []


@pytest.mark.parametrize(("wanted", "value"), [(True, "ON"), (False, "OFF")])
def test_isolation_is_mariadbs_own_unless_it_is_configured(wanted: bool, value: str) -> None:
    name = "innodb-snapshot-isolation"
    assert not any(name in argument for argument in managed_arguments(ServerOptions()))
    assert f"--loose-{name}={value}" in managed_arguments(ServerOptions(snapshot_isolation=wanted))
    shown = _right() | {"innodb_snapshot_isolation": "OFF" if wanted else "ON"}
    assert statements_for(shown, Durability.WAL) == []
    assert statements_for(shown, Durability.WAL, wanted) == [
        f"SET GLOBAL innodb_snapshot_isolation = '{value}'"
    ]


@pytest.mark.parametrize(
    ("text", "version"),
    [
        ("10.11.19-MariaDB-0+deb12u1-log", (10, 11, 19)),
        ("mariadbd  Ver 10.6.0-MariaDB for Linux on x86_64 (Source distribution)", (10, 6, 0)),
        ("11.8.2-MariaDB-ubu2404", (11, 8, 2)),
    ],
)
def test_version_of_mariadb_from_10_6_is_accepted(text: str, version: tuple[int, ...]) -> None:
    assert check_version(text, "mariadbd") == version


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("10.5.28-MariaDB", "10.6 or later"),
        ("mysqld  Ver 8.0.36 for Linux on x86_64 (MySQL Community Server - GPL)", "is not MariaDB"),
        ("", "is not MariaDB"),
    ],
)
def test_version_of_another_or_older_server_is_refused_with_the_reason(text: str, reason: str) -> None:
    with pytest.raises(ServerUnsupported, match=reason):
        check_version(text, "/usr/sbin/mysqld")
