"""These models define each key of wolfscale.toml with its type, limits, default and meaning.

The rules between keys are in `relations`. The descriptions become docs/configuration.md.
"""

import ipaddress
import os
import pwd
import re
from enum import Enum, StrEnum
from pathlib import Path
from typing import Annotated, Literal

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    SecretStr,
    ValidationInfo,
    field_validator,
)
from pydantic_core import PydanticKnownError

from wolfscale.config.addresses import Address, advertised_address, parse_address, reachable_address
from wolfscale.config.keywords import as_keyword

MINIMUM_SECRET_CHARACTERS = 16
SECRET_KEYS = (
    ("database", "password"),
    ("database", "application_password"),
    ("cluster", "secret"),
    ("cluster", "previous_secret"),
)
"""These keys hold a secret, and each has a `_file` variant that names a file instead."""
_ORIGIN = re.compile(r"https?://(\[[0-9a-f:.]+\]|[a-z0-9._-]+)(:[0-9]{1,5})?", re.IGNORECASE)
_REMOTE = re.compile(r"\w[\w .+@-]*:(?!//)[^\x00-\x1f]*")
_TIME_OF_DAY = re.compile(r"([01]?[0-9]|2[0-3]):[0-5][0-9]")
_ACCOUNT = re.compile(r"[%*'`]|@(localhost|[0-9a-f]*[.:][0-9a-f.:/]*)$", re.IGNORECASE)
_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?")


def _address(text: str) -> str:
    parse_address(text)
    return text


def _node_name(text: str) -> str:
    if not _NAME.fullmatch(text):
        raise ValueError(
            "must be 1 to 63 letters, digits, '.', '_' or '-', beginning and ending with a letter or digit"
        )
    return text


def _absolute(path: Path) -> Path:
    expanded = path.expanduser()
    if not expanded.is_absolute():
        raise ValueError(f"must be an absolute path, not {str(path)!r}")
    return expanded


def _not_blank(text: str) -> str:
    if not text.strip():
        raise ValueError("must not be empty")
    return text


def _origin(text: str) -> str:
    if not _ORIGIN.fullmatch(text):
        raise ValueError("is not an origin: write scheme and host, as in 'https://intranet.example:8443'")
    return text


def _host(text: str) -> str:
    address = f"[{text}]:1" if ":" in text else f"{text}:1"
    try:
        parse_address(address)
    except ValueError:
        raise ValueError("is neither a name nor an address") from None
    return text


def is_remote(text: str) -> bool:
    """Return whether a text has the form of rclone's `remote:path`, without options that may be secret."""
    return _REMOTE.fullmatch(text) is not None


def _target(text: str) -> str:
    if is_remote(text):
        return text
    if text.startswith(("/", "~/")) and text.isprintable():
        return str(_absolute(Path(text)))
    raise ValueError(
        "must be an absolute path, or a remote of rclone's configuration, as in 'store:bucket/db'"
    )


def _time_of_day(text: str) -> str:
    if not _TIME_OF_DAY.fullmatch(text):
        raise ValueError("is not a time of day: write hours and minutes, as in '03:00'")
    return text


def _network(text: str) -> str:
    try:
        if text != "*":
            ipaddress.ip_network(text, strict=False)
    except ValueError:
        raise ValueError("is not a network: write an address or a network, as in '10.0.0.0/24'") from None
    return text


def _user_name(text: str) -> str:
    if not text or _ACCOUNT.search(text):
        raise ValueError("is not a user name: write the name alone, without a host, quotes or wildcards")
    return text


def _auto_or_between(least: int, most: int) -> BeforeValidator:
    """Return a check that reports one error, where a union would report one for each of its types."""

    def check(value: object) -> object:
        if type(value) is not int:
            if value != "auto":
                raise ValueError('is neither a whole number nor "auto"')
        elif value < least:
            raise PydanticKnownError("greater_than_equal", {"ge": least})
        elif value > most:
            raise PydanticKnownError("less_than_equal", {"le": most})
        return value

    return BeforeValidator(check)


OriginText = Annotated[str, AfterValidator(_origin)]
HostText = Annotated[str, AfterValidator(_host)]
NetworkText = Annotated[str, AfterValidator(_network)]
UserName = Annotated[str, AfterValidator(_user_name)]
AddressText = Annotated[str, AfterValidator(_address)]
AbsolutePath = Annotated[Path, Field(strict=False), AfterValidator(_absolute)]
Text = Annotated[str, AfterValidator(_not_blank)]
Port = Annotated[int, Field(ge=1, le=65535)]
# SecretStr refuses plain strings in strict mode, and a configuration file has nothing else.
Secret = Annotated[SecretStr, Field(strict=False)]


class Durability(StrEnum):
    """The durability setting chooses whether only the node's log fsyncs a commit, or MariaDB does too."""

    WAL = "wal"
    FULL = "full"


class Consistency(StrEnum):
    """The consistency level determines which earlier writes a read must see."""

    CLUSTER = "cluster"
    NODE = "node"
    SESSION = "session"
    EVENTUAL = "eventual"
    STRONG = "strong"
    LEADER = "leader"


class DatabaseMode(Enum):
    """A node either manages its own MariaDB server, uses an external one, or has none."""

    MANAGED = "managed"
    EXTERNAL = "external"
    NONE = "none"


class Section(BaseModel):
    """Every configuration section is immutable, and rejects unknown keys and wrong types."""

    model_config = ConfigDict(frozen=True, extra="forbid", strict=True, defer_build=True)

    @field_validator("*", mode="before")
    @classmethod
    def _take_keywords_in_any_case(cls, value: object, info: ValidationInfo) -> object:
        assert info.field_name is not None
        return as_keyword(value, cls.model_fields[info.field_name].annotation)


class NodeConfig(Section):
    """These keys set the node's name, addresses, data directory and role."""

    id: Annotated[str, AfterValidator(_node_name)] = Field(
        description="The node's name, different on each node. Required."
    )
    bind_address: AddressText = Field(
        default="0.0.0.0:7400", description="Where this node listens for the other nodes (always encrypted)."
    )
    advertise_address: AddressText | None = Field(
        default=None,
        description="The address that the other nodes use to reach this one. Default: `bind_address`, or, "
        "where that is every address, the one this machine uses towards its first peer.",
    )
    data_dir: AbsolutePath | None = Field(
        default=None,
        description="Where the node keeps its log, its identity, the cluster's secret and the managed "
        "server's data. Default: `/var/lib/wolfscale/<id>` for root, else `~/.local/share/wolfscale/<id>`.",
    )
    witness: bool = Field(
        default=False,
        description="A witness votes and keeps the log but has no MariaDB and never leads for long.",
    )
    voter: bool = Field(
        default=True,
        description="`false`: the node serves reads, but never leads, and no commit waits for it. Set it "
        "before the node joins; the first node always votes. See docs/operations.md.",
    )
    priority: int = Field(
        default=1,
        ge=0,
        le=100,
        description="Of the members that can lead, one with the highest priority does. When it comes back, "
        "it takes over after 10 seconds, as with `wolfscale switch-over`.",
    )
    cores: int = Field(
        default=0,
        ge=0,
        le=65_536,
        description='The most cores that `"auto"` counts on, for a machine that the node shares. 0: all that '
        "the node may use.",
    )
    memory_mb: int = Field(
        default=0,
        ge=0,
        le=1 << 30,
        description='The most memory that `"auto"` counts on, in MiB, for the node and its MariaDB together. '
        "0: all that the node may use.",
    )


class DatabaseConfig(Section):
    """These keys describe the MariaDB server beside this node."""

    host: Text | None = Field(
        default=None,
        description="Absent: the node runs its own MariaDB server (managed). Given: the address of a server "
        "on this machine that has its own service (external); see docs/import.md.",
    )
    port: Port | None = Field(
        default=None,
        description="External: the server's port, by which the node finds its socket. Default: 3306. "
        "Managed: the server also listens on this port of 127.0.0.1. Default: on a unix socket only.",
    )
    socket: AbsolutePath | None = Field(
        default=None,
        description="External: the server's unix socket. Default: what the server itself reports.",
    )
    database: Text | None = Field(
        default=None,
        description="A database that the cluster creates at its first start when it does not exist.",
    )
    application_user: Text | None = Field(
        default=None,
        description="Managed: an account that the cluster creates while it has none but its own, with all "
        "rights on `database`, for clients from any address.",
    )
    application_password: Secret | None = Field(
        default=None, description="That account's password; this or `application_password_file` is required."
    )
    application_password_file: AbsolutePath | None = Field(
        default=None, description="A file that holds it; a newline at its end is ignored."
    )
    user: Text = Field(
        default="wolfscale",
        description="The node's own account on the server, the same on all nodes. Managed: the node creates "
        "it.",
    )
    password: Secret | None = Field(
        default=None,
        description="That account's password, the same on all nodes. External: this or `password_file` is "
        "required. Managed: derived from the cluster's secret unless given.",
    )
    password_file: AbsolutePath | None = Field(
        default=None, description="A file that holds the password; a newline at its end is ignored."
    )
    data_dir: AbsolutePath | None = Field(
        default=None,
        description="External: the server's data directory. Default: what the server's option files say.",
    )
    systemd_unit: Text | None = Field(
        default=None,
        description="External: the unit with which the server is started, stopped and killed; nothing else "
        "may start it. Default: `mariadb`, unless the three commands are given.",
    )
    start_command: Text | None = Field(
        default=None,
        description="External, instead of `systemd_unit`: a shell command that starts the server.",
    )
    stop_command: Text | None = Field(
        default=None,
        description="External, instead of `systemd_unit`: a shell command that stops it in good order.",
    )
    kill_command: Text | None = Field(
        default=None,
        description="External, instead of `systemd_unit`: a shell command that kills it at once (SIGKILL).",
    )
    mariadbd: AbsolutePath | None = Field(
        default=None,
        description="The server's program (10.6 or later). Default: found in `PATH` and `/usr/sbin`.",
    )
    buffer_pool_mb: Annotated[int | Literal["auto"], _auto_or_between(8, 16 * 1024 * 1024)] = Field(
        default=128,
        description='Managed: InnoDB\'s buffer pool in MiB. `"auto"`: up to three quarters of the memory '
        "that the node may use; see docs/configuration.md#automatic-sizes.",
    )
    options: Annotated[tuple[Text, ...], Field(strict=False)] = Field(
        default=(),
        description='Managed: further arguments, as in `["--max-connections=500"]`; what the cluster depends '
        'on stays. External: those that name its option files, as in `["--defaults-file=/srv/db/my.cnf"]`.',
    )
    durability: Annotated[Durability, Field(strict=False)] = Field(
        default=Durability.WAL,
        description='`"wal"`: commits are synced to the node\'s log; after a crash it restores what MariaDB '
        'has lost. `"full"`: MariaDB also syncs each commit, which is slower.',
    )
    apply_threads: int = Field(
        default=8,
        ge=1,
        le=256,
        description="How many threads of MariaDB apply transactions while this node is behind; 1: never in "
        "parallel. See docs/configuration.md#parallel-apply.",
    )
    two_phase_alter: bool = Field(
        default=True,
        description="Followers run a long `ALTER TABLE` or `CREATE INDEX` beside the leader. `false` on any "
        "member: they run it afterwards. See docs/migrations.md.",
    )
    snapshot_isolation: bool | None = Field(
        default=None,
        description="`true`: a transaction gets error 1020 when it changes a row that has changed since its "
        "first read; see docs/connecting.md#error-1020. The same on all nodes. Default: as in the "
        "members' oldest MariaDB.",
    )

    @property
    def is_managed(self) -> bool:
        """Return whether the node runs the MariaDB server itself."""
        return self.host is None


class ClusterConfig(Section):
    """These keys list the other nodes, and set the timing and authentication between nodes."""

    peers: Annotated[tuple[AddressText, ...], Field(strict=False)] = Field(
        default=(),
        description="The other nodes' addresses, each with its port. One that answers is enough to join.",
    )
    heartbeat_interval_ms: int = Field(
        default=500,
        ge=10,
        le=60_000,
        description="How often the leader contacts the others, in milliseconds.",
    )
    election_timeout_ms: int = Field(
        default=2000,
        ge=50,
        le=600_000,
        description="How long the others wait for a silent leader, in milliseconds; at least three "
        "heartbeats. A leader whose process dies is replaced at once.",
    )
    flow_control_lag_ms: int = Field(
        default=5000,
        ge=0,
        le=86_400_000,
        description="The leader delays heavy sessions, and then all commits, while even its best follower "
        "needs longer than this to catch up, in milliseconds; at least 2000. 0 switches flow control "
        "off.",
    )
    statement_text_bytes: int = Field(
        default=0,
        ge=0,
        le=65_536,
        description="How many bytes of a statement's text the log keeps beside its rows, including values "
        "such as keys and passwords; at most 65536. 0 keeps only the text before the first value, up to 256 "
        "bytes.",
    )
    avoid_slow_members: bool = Field(
        default=True,
        description="Whether this node gives up the leadership, its read lease and new clients while its "
        "disk or processor is far slower than the others'.",
    )
    clone_mb_per_second: int = Field(
        default=0,
        ge=0,
        le=1_000_000,
        description="The highest rate of a clone that this node sends or receives, in MiB per second before "
        "compression. 0: no limit.",
    )
    verify_percent: int = Field(
        default=2,
        ge=0,
        le=100,
        description="The share of the time in which the leader compares the members' data in the "
        "background, in percent. 0 switches that off.",
    )
    verify_interval_seconds: int = Field(
        default=86_400,
        ge=1,
        le=31_536_000,
        description="The pause between two background comparisons of all data, in seconds.",
    )
    secret: Secret | None = Field(
        default=None,
        description="Proves that a node belongs to the cluster: at least 16 characters, the same on all "
        "nodes. Default: the variable `WOLFSCALE_SECRET`, else the file `cluster-secret` in the data "
        "directory.",
    )
    secret_file: AbsolutePath | None = Field(
        default=None, description="A file that holds the secret; a newline at its end is ignored."
    )
    previous_secret: Secret | None = Field(
        default=None,
        description="The secret that is being replaced. It stays valid beside the new one, with its tokens, "
        "passwords and authorities.",
    )
    previous_secret_file: AbsolutePath | None = Field(default=None, description="A file that holds it.")
    tls_cert: AbsolutePath | None = Field(
        default=None,
        description="A certificate (PEM) for the links between nodes, read again when it changes. Default: "
        "the cluster makes its own.",
    )
    tls_key: AbsolutePath | None = Field(default=None, description="Its private key (PEM).")
    tls_ca: AbsolutePath | None = Field(
        default=None, description="The authority (PEM) that the other nodes' certificates must come from."
    )


class WalConfig(Section):
    """These keys control how the node stores its log."""

    compression: bool = Field(default=True, description="Compress the log with LZ4.")
    segment_size_mb: int = Field(
        default=64, ge=1, le=4096, description="The size of one file of the log in MiB."
    )
    retention_hours: int = Field(
        default=168,
        ge=0,
        le=24 * 3650,
        description="How long the log is kept, in hours; longer while a member holds it, shorter on a "
        "nearly full disk. "
        "A node that was away for longer copies another one's data.",
    )
    max_size_mb: int = Field(
        default=0,
        ge=0,
        le=1 << 30,
        description="The size in MiB beyond which the log's oldest files are removed before "
        "`retention_hours` is over. Changes that are not yet safe in MariaDB's files stay. 0: no limit.",
    )
    fsync: bool = Field(
        default=True,
        description="Sync the log to disk before a commit is acknowledged. With `false` a power cut can lose "
        "acknowledged commits: only for tests.",
    )


class ProxyConfig(Section):
    """These keys configure the proxy that applications connect to."""

    enabled: bool = Field(
        default=True,
        description="Whether this node takes MySQL clients. The data API needs its workers all the same.",
    )
    bind_address: AddressText = Field(default="0.0.0.0:3307", description="Where it takes them.")
    workers: Annotated[int | Literal["auto"], _auto_or_between(1, 256)] = Field(
        default=1,
        description='Processes that share the port. `"auto"`: one for every two cores that the node may use; '
        "see docs/configuration.md#automatic-sizes. `wolfscale proxy` is always one process.",
    )
    max_connections: int = Field(
        default=2000,
        ge=1,
        le=1_000_000,
        description="Clients at once; further ones get error 1040, except three administrators. An external "
        "MariaDB needs a `max_connections` of its own that is enough for the clients of all nodes.",
    )
    server_connections: int = Field(
        default=1000,
        ge=0,
        le=1_000_000,
        description="Connections to MariaDB that the node's clients may hold. Beyond that, those who are "
        "idle for longest give theirs back until they need one; see docs/differences.md. 0: any number.",
    )
    reuse_connections: bool = Field(
        default=True,
        description="Whether a new session may log in on the connection to MariaDB that an ended one of "
        "the same account and address has left; see docs/security.md. Without, each has new ones of its own.",
    )
    proxy_protocol_networks: Annotated[tuple[NetworkText, ...], Field(strict=False)] = Field(
        default=(),
        description="The load balancers that may send a client's address by the PROXY protocol, as in "
        '`["10.0.0.5", "10.0.1.0/24"]`. They can claim any address; see docs/security.md.',
    )
    write_wait_ms: int = Field(
        default=15_000,
        ge=0,
        le=3_600_000,
        description="How long a statement waits for a leader, in milliseconds. Queueing to connect to it "
        "does not count. A node that has reached no leader for so long refuses at once what needs one.",
    )
    drain_seconds: int | None = Field(
        default=None,
        ge=0,
        le=3600,
        description="How long a stop may wait for load balancers and clients. Unless it is set, that is 30 s "
        "if a load balancer checks the node's `/health`, and otherwise 5 s.",
    )
    transaction_replay: bool = Field(
        default=True,
        description="Whether a transaction that is open when the leader changes is replayed on the new one; "
        "see docs/consistency.md. Without, it gets error 1213.",
    )
    read_wait_ms: int = Field(
        default=20,
        ge=0,
        le=3_600_000,
        description="How long a read waits for the local server to have the writes that it must see, in "
        "milliseconds, before it runs on the leader. It waits longer if the leader's machine is full.",
    )
    consistency: Annotated[Consistency, Field(strict=False)] = Field(
        default=Consistency.CLUSTER,
        description='What reads must have seen: `"cluster"`, `"node"` (old rows without a leader), '
        '`"session"`, `"eventual"`, `"strong"` or `"leader"`; see docs/consistency.md.',
    )
    user_consistency: dict[UserName, Annotated[Consistency, Field(strict=False)]] = Field(
        default={},
        description='Other default levels by user name, as in `{ reports = "eventual", shop = "leader" }`.',
    )
    users_without_fallback: Annotated[tuple[UserName, ...], Field(strict=False)] = Field(
        default=(),
        description="Users whose reads wait for a replica that lags or is down, for up to `write_wait_ms`, "
        "and do not fall back to the leader; see docs/consistency.md.",
    )
    local_transaction_reads: bool = Field(
        default=True,
        description="Whether the reads before a transaction's first write may run on the local server; see "
        "docs/consistency.md. A session can choose otherwise.",
    )
    max_lag: int = Field(
        default=0,
        ge=0,
        le=1_000_000_000,
        description="By how many transactions the local server may lag and still serve reads; beyond that "
        "they run on the leader. 0: any number.",
    )
    max_staleness_seconds: int = Field(
        default=0,
        ge=0,
        le=86_400,
        description="How old the data may be that a read gets, over MySQL or HTTP. Beyond that reads run on "
        "the leader, or fail without one; see docs/consistency.md. 0: any age.",
    )
    tls: bool = Field(
        default=True,
        description="Whether clients are offered TLS: with `tls_cert`, or with a certificate that the "
        "cluster makes; see docs/security.md. Without it, clients of MariaDB 11.4 and later need `skip-ssl`.",
    )
    require_tls: bool = Field(
        default=False, description="Whether clients that do not use TLS are refused, with error 3159."
    )
    tls_cert: AbsolutePath | None = Field(
        default=None,
        description="A certificate for MySQL clients (PEM, with the chain up to its authority), read again "
        "when it changes.",
    )
    tls_key: AbsolutePath | None = Field(default=None, description="Its private key (PEM).")
    tls_names: Annotated[tuple[HostText, ...], Field(strict=False)] = Field(
        default=(),
        description="Further names and addresses for the certificate that the cluster makes, beside this "
        "machine's and the node's.",
    )


class ApiConfig(Section):
    """These keys configure the HTTP API for status, health, reads and writes."""

    enabled: bool = Field(default=True, description="Whether this node serves HTTP.")
    bind_address: AddressText = Field(
        default="0.0.0.0:8080",
        description="Where. Requests from other machines need a token; see docs/http.md.",
    )
    serve_data: bool = Field(
        default=True,
        description="Whether this node serves `/query`, `/write/*` and `/ids`. Health, status, metrics and "
        "the commands work without them.",
    )
    require_token_on_loopback: bool = Field(
        default=False,
        description="Whether all requests from this machine need a token too, as behind a TCP proxy on it.",
    )
    admin_users: Annotated[tuple[str, ...], Field(strict=False)] = Field(
        default=(),
        description="The Unix users, by name or id, who may do everything from this machine without a "
        "token, besides root and the node's own user.",
    )
    tokens_file: AbsolutePath | None = Field(
        default=None,
        description="A file of tokens; see docs/http.md. Default: four tokens made from the "
        "cluster's secret, the same on all nodes, in the file `api-tokens` in the data directory.",
    )
    allowed_origins: Annotated[tuple[OriginText, ...], Field(strict=False)] = Field(
        default=(),
        description='Web pages that may ask this node from a browser, as in `["https://intranet.example"]`; '
        "pages of all other origins are refused.",
    )
    allow_unencrypted_tokens: bool = Field(
        default=False,
        description="Whether `read`, `write` and `admin` tokens are accepted from other machines over plain "
        "http, where anybody on the network can copy them.",
    )
    tls: bool = Field(
        default=False,
        description="Whether every request but `/health` must use https. The port always offers https: with "
        "`tls_cert`, or with a certificate that the cluster makes; see docs/http.md.",
    )
    tls_cert: AbsolutePath | None = Field(
        default=None,
        description="A certificate for https (PEM, with the chain up to its authority), read again when it "
        "changes.",
    )
    tls_key: AbsolutePath | None = Field(default=None, description="Its private key (PEM).")
    tls_names: Annotated[tuple[HostText, ...], Field(strict=False)] = Field(
        default=(),
        description="Further names and addresses for the certificate that the cluster makes, beside this "
        "machine's and the node's.",
    )
    max_body_kb: int = Field(
        default=4096, ge=1, le=1 << 20, description="The longest body of a request, in KiB."
    )
    max_connections: int = Field(
        default=500,
        ge=1,
        le=100_000,
        description="Connections at once; a further one replaces the one that was idle for longest.",
    )

    @property
    def runs_sql(self) -> bool:
        """Return whether the node serves the data API."""
        return self.enabled and self.serve_data

    def admin_user_ids(self) -> tuple[int, ...]:
        """Return the ids of `admin_users`, which may ask a directory service.

        Raises:
            KeyError: one of them does not exist.
        """
        return tuple(
            int(user) if user.isdecimal() else pwd.getpwnam(user).pw_uid for user in self.admin_users
        )


class BackupConfig(Section):
    """These keys make the cluster back itself up; give all nodes the same values."""

    target: Annotated[str, AfterValidator(_target)] | None = Field(
        default=None,
        description="A directory that all machines share, or a remote of rclone, as in `store:bucket/db`; "
        "see docs/backup.md. Default: no automatic backups.",
    )
    rclone_config: AbsolutePath | None = Field(
        default=None,
        description="The file that defines the remote. Default: `/etc/wolfscale/rclone.conf` if it exists, "
        "or else rclone's own.",
    )
    every_hours: int = Field(default=24, ge=1, le=24 * 90, description="The time between two backups.")
    at_utc: Annotated[str, AfterValidator(_time_of_day)] = Field(
        default="03:00", description="The time of day, in UTC, from which `every_hours` counts."
    )
    keep_days: int = Field(default=14, ge=1, le=3650, description="How long each moment stays restorable.")
    keep_weeks: int = Field(
        default=0,
        ge=0,
        le=520,
        description="Keep a full backup of each week for so many weeks, without the log.",
    )
    keep_months: int = Field(
        default=0,
        ge=0,
        le=1200,
        description="Keep a full backup of each month for so many months, without the log.",
    )
    archive_every_seconds: int = Field(
        default=30, ge=1, le=60, description="The time between two uploads of the log."
    )

    @property
    def seconds_after_midnight(self) -> int:
        """Return `at_utc` in seconds."""
        hours, minutes = map(int, self.at_utc.split(":"))
        return 60 * (60 * hours + minutes)


class Config(Section):
    """A configuration holds all sections of one validated wolfscale.toml."""

    node: NodeConfig
    database: DatabaseConfig = Field(default_factory=DatabaseConfig)
    cluster: ClusterConfig = Field(default_factory=ClusterConfig)
    wal: WalConfig = Field(default_factory=WalConfig)
    proxy: ProxyConfig = Field(default_factory=ProxyConfig)
    api: ApiConfig = Field(default_factory=ApiConfig)
    backup: BackupConfig = Field(default_factory=BackupConfig)

    @property
    def data_dir(self) -> Path:
        """Return the node's data directory: as configured, or by node id under /var/lib or ~/.local/share."""
        if self.node.data_dir is not None:
            return self.node.data_dir
        home = Path("/var/lib") if os.geteuid() == 0 else Path.home() / ".local" / "share"
        return home / "wolfscale" / self.node.id

    @property
    def database_mode(self) -> DatabaseMode:
        """Return whether MariaDB is managed by the node, external, or absent as on a witness."""
        if self.node.witness:
            return DatabaseMode.NONE
        return DatabaseMode.MANAGED if self.database.is_managed else DatabaseMode.EXTERNAL

    @property
    def database_address(self) -> Address | None:
        """Return the external MariaDB server's address, or None for a managed server."""
        if self.database.host is None:
            return None
        return Address(host=self.database.host, port=self.database.port or 3306)

    @property
    def systemd_unit(self) -> str | None:
        """Return the external server's systemd unit; None for a managed server or with shell commands."""
        if self.database.is_managed or self.database.start_command is not None:
            return None
        return self.database.systemd_unit or "mariadb"

    def advertised_address(self) -> str:
        """Return the `host:port` at which other nodes reach this node; see `addresses.advertised_address`."""
        return advertised_address(self.node.bind_address, self.node.advertise_address, self.cluster.peers)

    @property
    def follows_machine(self) -> bool:
        """Return whether the advertised address is detected from the machine's current addresses."""
        return self.node.advertise_address is None and parse_address(self.node.bind_address).is_wildcard

    def api_url(self, advertised: str | None = None) -> str:
        """Return the URL at which other machines reach this node's HTTP API; empty if they cannot.

        Args:
            advertised: the node's advertised address, if the caller already knows it.
        """
        if not self.api.enabled:
            return ""
        address = reachable_address(self.api.bind_address, advertised or self.advertised_address())
        return f"http{'s' if self.api.tls else ''}://{address}" if address else ""

    def mysql_address(self, advertised: str | None = None) -> str:
        """Return the address at which remote applications reach this node's proxy; empty if they cannot.

        Args:
            advertised: the node's advertised address, if the caller already knows it.
        """
        if not self.proxy.enabled or self.node.witness:
            return ""
        return reachable_address(self.proxy.bind_address, advertised or self.advertised_address())
