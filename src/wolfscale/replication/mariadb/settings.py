"""One table lists the MariaDB settings that WolfScale depends on, each with its reason.

A managed server gets the settings as arguments. An external server's settings are compared with the table:
dynamic variables are set at runtime, and for the others the node reports the exact lines that the
configuration lacks. The module does no I/O. SQL modes and everything else that belongs to applications are
left alone; only a managed server's character set is chosen, as Debian's own package chooses it.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from wolfscale.mysql.mariadb_versions import NOT_EVERYWHERE, OLDEST, Version, parse_version, shown
from wolfscale.replication.log.file_names import BINLOG_BASE
from wolfscale.replication.mariadb.ddl_log import DDL_LOG
from wolfscale.replication.server_errors import ServerUnsupported, SettingsRefused

RESERVED_SERVER_ID = 0x80000000
"""A server that is not primary uses this server id plus its member number; no such id ever writes."""

SNAPSHOT_ISOLATION = "innodb_snapshot_isolation"
TWO_PHASE_ALTER = "binlog_alter_two_phase"

RELAY_LOG = "relay-wolfscale"

_GIBIBYTE = 1 << 30


class Durability(Enum):
    """The durability mode selects which of its own logs MariaDB syncs at each commit."""

    WAL = "wal"
    """MariaDB syncs nothing; a power cut loses a second or two, which the node's Raft log restores."""
    FULL = "full"
    """MariaDB syncs InnoDB's redo log and the binlog, as a standalone server would."""


class Applies(Enum):
    """A setting applies either to every server or only to managed servers."""

    ALWAYS = "always"
    MANAGED = "managed"
    """The setting applies only to a managed server; an external server's owner chooses the value."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Setting:
    """A setting is the value that WolfScale needs for one MariaDB system variable.

    Attributes:
        name: the system variable.
        value: the required value, as it is written in my.cnf.
        reason: a description of what breaks with another value.
        dynamic: whether `SET GLOBAL` can change the variable on a running server.
        shown: the correct values as `SHOW GLOBAL VARIABLES` may show them; `value` when empty.
        applies: the kinds of server to which the setting applies.
    """

    name: str
    value: str
    reason: str
    dynamic: bool = True
    shown: tuple[str, ...] = ()
    applies: Applies = Applies.ALWAYS

    @property
    def known_everywhere(self) -> bool:
        """Return whether every supported MariaDB version has the variable; if not, it may be absent."""
        return self.name not in NOT_EVERYWHERE

    @property
    def argument(self) -> str:
        """Return the setting as an argument of `mariadbd`, with `--loose` if some versions lack it."""
        loose = "" if self.known_everywhere else "loose-"
        return f"--{loose}{self.name.replace('_', '-')}={self.value}"

    @property
    def line(self) -> str:
        """Return the setting as a line of my.cnf."""
        return f"{self.name} = {self.value}"

    def holds(self, shown: str) -> bool:
        """Return whether a value that the server shows is the required one."""
        wanted = self.shown or (self.value,)
        return shown.strip().upper() in {value.upper() for value in wanted}


def _on(name: str, reason: str, *, dynamic: bool = True) -> Setting:
    return Setting(
        name=name,
        value="ON",
        shown=("ON", "1"),
        reason=reason,
        dynamic=dynamic,
    )


def _off(name: str, reason: str, *, dynamic: bool = True) -> Setting:
    return Setting(
        name=name,
        value="OFF",
        shown=("OFF", "0"),
        reason=reason,
        dynamic=dynamic,
    )


TRACKED_VARIABLES = (
    "autocommit,character_set_client,character_set_connection,character_set_results,time_zone,last_gtid"
)
"""Sessions track MariaDB's default list of system variables, plus `last_gtid`."""

SETTINGS: tuple[Setting, ...] = (
    Setting(
        name="character_set_server",
        value="utf8mb4",
        reason="MariaDB's built-in latin1 refuses most of the world's text",
        applies=Applies.MANAGED,
    ),
    Setting(
        name="collation_server",
        value="utf8mb4_general_ci",
        reason="the collation that Debian's package gives that character set",
        applies=Applies.MANAGED,
    ),
    Setting(name="binlog_format", value="ROW", reason="statements would not give the same rows elsewhere"),
    Setting(
        name="binlog_row_image", value="FULL", reason="a row without a key is found by all of its columns"
    ),
    Setting(name="binlog_checksum", value="CRC32", reason="capture and feed check every event"),
    _on(
        "binlog_legacy_event_pos", "the log changes the length of some events, so each must say where it ends"
    ),
    _off("log_bin_compress", "the node's log compresses whole batches, which is better and done once"),
    _off("encrypt_binlog", "the node reads the end of the binlog after a crash", dynamic=False),
    _off(TWO_PHASE_ALTER, "the node switches it on while all members can run an ALTER beside the leader"),
    Setting(name="expire_logs_days", value="0", shown=("0", "0.000000"), reason="the node purges binlogs"),
    _off(
        "log_slave_updates",
        "a replica that logs what it applies has a binlog that disagrees with its data after a power cut; "
        "without one mysql.gtid_slave_pos is exact",
        dynamic=False,
    ),
    _on("gtid_strict_mode", "a sequence number out of order must be an error, not a silent fork"),
    Setting(name="gtid_domain_id", value="0", reason="the log is one sequence, so there is one domain"),
    _off("gtid_ignore_duplicates", "what a replica is given twice is an error to be seen"),
    Setting(
        name="rpl_semi_sync_master_wait_point",
        value="AFTER_SYNC",
        reason="a commit must wait before the engine shows it to anybody, not after",
    ),
    _off(
        "rpl_semi_sync_slave_enabled",
        "a replica that asks the feed for semi-synchronous replication stops with error 1593",
    ),
    Setting(
        name="slave_exec_mode",
        value="STRICT",
        reason="idempotent replay diverges silently on tables without a key, changed keys and cascades",
    ),
    Setting(
        name="slave_skip_errors",
        value="OFF",
        shown=("OFF", ""),
        reason="an error that is skipped is a difference",
        dynamic=False,
    ),
    Setting(
        name="slave_parallel_threads",
        value="0",
        reason="only plain transactions may be applied in parallel, so the node starts the worker threads",
    ),
    Setting(
        name="relay_log",
        value=RELAY_LOG,
        reason="a power cut can tear the relay logs, so recovery deletes them and must know their name",
        dynamic=False,
    ),
    Setting(
        name="max_delayed_threads",
        value="0",
        reason="INSERT DELAYED would be acknowledged before it is logged, and logged by another connection",
    ),
    _on("log_bin_trust_function_creators", "ordinary users could not create functions (error 1418)"),
    Setting(
        name="session_track_system_variables",
        value=TRACKED_VARIABLES,
        shown=(
            TRACKED_VARIABLES,
            ",".join(sorted(TRACKED_VARIABLES.split(","))),
            "*",
        ),
        reason="each OK carries the GTID of its commit, so that a session sees its own writes",
    ),
    _on("session_track_schema", "a session's servers would have different default databases after a USE"),
    Setting(
        name="proxy_protocol_networks",
        value="localhost,127.0.0.1/32",
        shown=("localhost,127.0.0.1/32", "127.0.0.1/32,localhost"),
        reason="grants by host need the client's address, which the proxy sends ahead",
    ),
    Setting(
        name="max_allowed_packet",
        value="1G",
        shown=(str(_GIBIBYTE),),
        reason="a row event can be as large as the largest row",
    ),
    Setting(
        name="slave_max_allowed_packet",
        value="1G",
        shown=(str(_GIBIBYTE),),
        reason="a row event can be as large as the largest row",
    ),
    Setting(
        name="binlog_storage_engine",
        value="",
        shown=("", "NONE"),
        reason="capture and recovery read the binary log's own files, which MariaDB 12.3 can do without",
        dynamic=False,
    ),
    _off("wsrep_on", "Galera and WolfScale cannot both order the commits"),
    *(
        Setting(
            name=name,
            value="",
            reason="a replica that leaves something out is not a copy",
        )
        for name in (
            "replicate_do_db",
            "replicate_ignore_db",
            "replicate_do_table",
            "replicate_ignore_table",
            "replicate_wild_do_table",
            "replicate_wild_ignore_table",
        )
    ),
    Setting(
        name="performance_schema",
        value="OFF",
        shown=("OFF", "0"),
        dynamic=False,
        applies=Applies.MANAGED,
        reason="it costs memory and some speed; give `--performance-schema=ON` as an option to have it",
    ),
)
"""The table has all settings except those that vary with the boot (`boot_arguments`) or configuration."""

_SECURE_TIMESTAMP = Setting(
    name="secure_timestamp",
    value="REPLICATION",
    shown=("NO", "SUPER", "REPLICATION", "0", "1", "2"),
    reason="with YES a replica would store its own times, not the primary's",
    dynamic=False,
)
"""A managed server gets this setting only in place of a stricter one, since it restricts clients."""

LOGIN_PLUGINS = ("auth_ed25519",)
"""These authentication plugins ship with MariaDB; a missing one only costs a line in the error log."""

LOCKS_PLUGIN = "metadata_lock_info"
"""This plugin, which ships with MariaDB, identifies the session whose lock writers are waiting for."""

_ONLY_CHECKED = frozenset(
    {"wsrep_on", "binlog_storage_engine"} | {s.name for s in SETTINGS if s.name.startswith("replicate_")}
)
"""These variables are right by default, so a managed server gets no argument for them."""


def durability_settings(durability: Durability) -> tuple[Setting, ...]:
    """Return the settings that decide which logs MariaDB syncs at each commit."""
    if durability is Durability.FULL:
        reason = 'durability = "full": MariaDB keeps its own promise too'
        flush, sync = "1", "1"
    else:
        reason = "the node's log is the promise; one fsync there serves many commits"
        flush, sync = "2", "0"
    return (
        Setting(name="innodb_flush_log_at_trx_commit", value=flush, reason=reason),
        Setting(name="sync_binlog", value=sync, reason=reason),
    )


def isolation_settings(snapshot_isolation: bool | None) -> tuple[Setting, ...]:
    """Return the setting that decides what a transaction sees of rows changed since its snapshot.

    If `snapshot_isolation` is None, nothing is set; see `GlobalSettings.follow_versions`.
    """
    if snapshot_isolation is None:
        return ()
    setting = _on if snapshot_isolation else _off
    return (setting(SNAPSHOT_ISOLATION, "[database] snapshot_isolation says so"),)


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerOptions:
    """The configuration gives a managed server these options.

    Attributes:
        buffer_pool_mb: InnoDB's buffer pool in MiB.
        durability: the logs that MariaDB syncs at each commit.
        snapshot_isolation: the value for `innodb_snapshot_isolation`; None if it is not configured.
        max_connections: the server's connection limit; the leader serves the clients of all nodes.
        port: the TCP port on 127.0.0.1; None for the unix socket only.
        extra: further arguments, which override everything except the settings that WolfScale depends on.
    """

    buffer_pool_mb: int = 128
    durability: Durability = Durability.WAL
    snapshot_isolation: bool | None = None
    max_connections: int = 500
    port: int | None = None
    extra: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Boot:
    """The boot settings are those that may differ at each start of a server.

    Attributes:
        server_id: the reserved id under which the server starts.
        ddl_log: the name of the DDL log, which the server deletes when it exits.
    """

    server_id: int = RESERVED_SERVER_ID
    ddl_log: str = DDL_LOG


def boot_settings(boot: Boot) -> tuple[tuple[str, str | None], ...]:
    """Return the option names and values for one start, as a read-only replica with its threads stopped."""
    return (
        ("log-bin", BINLOG_BASE),
        ("log-ddl-recovery", boot.ddl_log),
        ("server-id", str(boot.server_id)),
        ("read-only", "1"),
        ("skip-slave-start", None),
        ("event-scheduler", "OFF"),
        ("plugin-load-add", LOCKS_PLUGIN),
    )


_DEFAULT_POOL_MB, _MAX_LOG_MB = 128, 1024
"""Above the default buffer pool size, InnoDB's redo log grows with the pool, up to this maximum.

The log has 96 MiB by default, which an ALTER TABLE can fill in a second. A running clone then fails, because
mariadb-backup must read each change before it is overwritten.
"""


def boot_arguments(boot: Boot) -> list[str]:
    """Return the command-line arguments for one start of a server."""
    return [f"--{name}" if value is None else f"--{name}={value}" for name, value in boot_settings(boot)]


def boot_file(boot: Boot) -> str:
    """Return the options for one start as a file that an external server's my.cnf includes."""
    lines = ["# Written by wolfscale at each start of this server.", "[mariadbd]"]
    lines += [name if value is None else f"{name} = {value}" for name, value in boot_settings(boot)]
    return "\n".join(lines) + "\n"


def managed_arguments(options: ServerOptions) -> list[str]:
    """Return the arguments of a managed server, except for its paths and its boot settings."""
    settings = [
        *(s for s in SETTINGS if s.applies is Applies.MANAGED),
        *durability_settings(options.durability),
        *isolation_settings(options.snapshot_isolation),
    ]
    arguments = [setting.argument for setting in settings]
    arguments.append(f"--innodb-buffer-pool-size={options.buffer_pool_mb}M")
    if options.buffer_pool_mb > _DEFAULT_POOL_MB:
        arguments.append(f"--innodb-log-file-size={min(options.buffer_pool_mb, _MAX_LOG_MB)}M")
    arguments.append(f"--max-connections={options.max_connections}")
    # Accounts are the same on every node, so their authentication plugins must be loaded on every node.
    arguments += [f"--plugin-load-add={library}" for library in LOGIN_PLUGINS]
    if options.port is None:
        arguments.append("--skip-networking")
    else:
        arguments += ["--bind-address=127.0.0.1", f"--port={options.port}"]
    needed = dict.fromkeys([*needed_settings(), *(setting for _, setting in overruled(options.extra))])
    # The last argument wins, so the required ones come last: with another binlog_format, say, the servers'
    # data would differ.
    return [*arguments, *options.extra, *(setting.argument for setting in needed)]


def overruled(extra: Sequence[str]) -> list[tuple[str, Setting]]:
    """Return the extra arguments that have no effect, each with the setting that overrides it."""
    needed = {setting.name: setting for setting in (*needed_settings(), _SECURE_TIMESTAMP)}
    found = []
    for argument in extra:
        name, value = variable_of(argument), argument.partition("=")[2] or "ON"
        if name not in needed and name.startswith(("skip_", "disable_")):
            name, value = name.partition("_")[2], "OFF"
        setting = needed.get(name)
        if setting is not None and not setting.holds(value) and value.upper() != setting.value.upper():
            found.append((argument, setting))
    return found


def variable_of(argument: str) -> str:
    """Return the name of the variable that an argument of mariadbd sets."""
    return argument.lstrip("-").partition("=")[0].replace("-", "_").removeprefix("loose_")


def needed_settings() -> list[Setting]:
    """Return the settings that a managed server must get, whatever the configuration says."""
    return [s for s in SETTINGS if s.applies is Applies.ALWAYS and s.name not in _ONLY_CHECKED]


def statements_for(
    variables: Mapping[str, str], durability: Durability, snapshot_isolation: bool | None = None
) -> list[str]:
    """Return the SET GLOBAL statements that correct a running server's settings.

    Args:
        variables: the result of `SHOW GLOBAL VARIABLES`, with names in lower case.
        durability: the logs that MariaDB syncs at each commit.
        snapshot_isolation: the value for `innodb_snapshot_isolation`; None leaves it unchanged.

    Raises:
        SettingsRefused: settings that need a restart are wrong; the error names the lines to add.
    """
    statements = []
    missing = []
    for setting in (*SETTINGS, *durability_settings(durability), *isolation_settings(snapshot_isolation)):
        shown = variables.get(setting.name)
        if setting.applies is Applies.MANAGED or (shown is None and not setting.known_everywhere):
            continue
        if shown is not None and setting.holds(shown):
            continue
        if setting.dynamic:
            statements.append(f"SET GLOBAL {setting.name} = {_literal(setting.value)}")
        else:
            missing.append(setting)
    if missing:
        raise SettingsRefused([(setting.line, setting.reason) for setting in missing])
    return statements


def _literal(value: str) -> str:
    if value.isdigit():
        return value
    if value == "1G":
        return str(_GIBIBYTE)
    return f"'{value}'"


def check_version(text: str, program: str) -> Version:
    """Parse a server's version, and refuse a server that is not MariaDB or is too old.

    Args:
        text: the output of `SELECT VERSION()` or `mariadbd --version`.
        program: the name of the server for the error message.

    Raises:
        ServerUnsupported: the server is not MariaDB, or is older than 10.6.
    """
    version = parse_version(text)
    if version is None or "mariadb" not in text.lower():
        raise ServerUnsupported(
            f"{program} is not MariaDB (it says {text.strip()!r}). WolfScale needs MariaDB 10.6 or later: it "
            "relies on MariaDB's GTIDs and semi-synchronous replication. Install mariadb-server."
        )
    if version < OLDEST:
        raise ServerUnsupported(
            f"{program} is MariaDB {shown(version)}; WolfScale needs {shown(OLDEST)} or later, the first "
            "series whose DDL is atomic when the server is killed. Upgrade mariadb-server."
        )
    return version


def missing_include(path: str) -> Sequence[tuple[str, str]]:
    """Return the line, with its reason, that lets the node give an external server its boot settings."""
    return [
        (
            f"!include {path}",
            "the node names the binlog and starts the server as a read-only replica",
        )
    ]
