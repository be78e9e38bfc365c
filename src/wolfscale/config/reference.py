"""This module generates docs/configuration.md from the models, so that the page always matches the code."""

import re

from pydantic.fields import FieldInfo
from pydantic_core import PydanticUndefined

from wolfscale.config.reloading import RELOADABLE
from wolfscale.config.shape import SECTIONS

EXAMPLE = """\
[node]
id = "node-1"
bind_address = "0.0.0.0:7400"

[database]
host = "127.0.0.1"       # absent: managed
port = 3306
database = "myapp"
user = "wolfscale"
password = "secret"      # or password_file, or ${ENV}

[cluster]
peers = ["192.168.1.11:7400", "192.168.1.12:7400"]
heartbeat_interval_ms = 500
election_timeout_ms = 2000

[api]
bind_address = "0.0.0.0:8080"
"""

_HEAD = """\
# Configuration

For whoever configures a node or a proxy: every key of `wolfscale.toml`, and the rules for them.

The file is looked for in this order: `--config`, the variable `WOLFSCALE_CONFIG`, the working
directory, `/etc/wolfscale/wolfscale.toml`. Only `[node] id` is required. `wolfscale init` writes a
commented file, and `wolfscale validate` lists everything that is wrong, with the line and the
likely intended key.

* `${NAME}` in any value is replaced by the environment variable `NAME`, which must be set. Write
  `$${` for a literal `${`.
* Keywords such as `"auto"` may have any letter case, and so may `true` and `false` in a variable.
  Keys are in lower case. Names, paths and passwords count as you type them.
* Paths are absolute or begin with `~`.
* Addresses are `host:port`, `[v6-address]:port`, or `:port` for every address of the machine.
* The file, and the files with passwords that it names, are UTF-8. A byte-order mark and Windows'
  line ends do no harm.
* A [reload](operations.md#change-the-configuration) applies the keys marked with ↻. All others
  need a restart.

"""

_TOPICS = r"""
## Automatic sizes
The defaults are one proxy worker and a buffer pool of 128 MiB, whatever the machine.
`wolfscale init`, the set-up and the Helm chart therefore set both keys to `"auto"`:

* `[proxy] workers` becomes one for every two cores, but at most one for each GiB of memory, and at
  most 16.
* `[database] buffer_pool_mb` becomes three quarters of the memory that is left after a reserve of
  512 MiB and a further 128 MiB for each worker. It is rounded down to a multiple of 128 MiB, and is
  at least 128 MiB.

The node calculates both at each start, and logs the result. It stays within its CPU affinity, the
limits of its container or unit, and `MemTotal` of /proc/meminfo, where an LXC container shows its
limit. `wolfscale validate` shows the result for the limits of your shell. Members may have
different sizes.

Choose a smaller pool for thousands of busy connections, large sort buffers, or much data outside
InnoDB. A size in `[database] options` or from `SET GLOBAL` overrides `buffer_pool_mb`.

The node makes InnoDB's redo log as large as the buffer pool, up to 1 GiB; with the default pool it
has 96 MiB. A backup or a clone fails if the redo log is overwritten faster than it can be copied,
as by an `ALTER TABLE` of a large table. For another size, set
`options = ["--innodb-log-file-size=2G"]` in `[database]`, or `innodb_log_file_size` in an external
server's my.cnf.

A managed MariaDB gets enough connections for the clients of all nodes in `peers`.

## Proxy workers
A node's proxy consists of `[proxy] workers` processes, which share the port and the limits on
connections. Each uses one core at most, and a client stays with its worker. The leader's workers
also carry the other nodes' writes, so give every node that may lead enough workers for that.

`wolfscale status` warns when a worker or the node's own process is saturated. More workers help
only while cores are idle. They do not relieve the node's process, which handles all commits on one
core. A standalone proxy is one process and is not measured; run several if `top` shows it busy.

The workers, and the two threads of the node that every commit passes, raise their priority to nice
-10. The systemd unit allows that. Elsewhere the node needs root, `ulimit -e 30`, or a container's
`--ulimit nice=30`. To prevent it, set `LimitNICE=0`, or start the node with a niceness other than
zero.

## Parallel apply
A follower that lags applies the log with `[database] apply_threads` threads, which commit in the
leader's order. That [helps most](../bench/RESULTS.md#a-follower-catches-up) where rows must be read
from disk, so raise the number if the disk can serve more reads at once. The threads do not count
against `max_connections`.

They do not speed up one large transaction, or transactions that all change the same row. DDL,
account statements, sequences, XA and changes of tables other than InnoDB are applied by one thread,
and so are the transactions between such statements that follow each other closely.

A follower always uses one thread with a MariaDB before 10.6.24, 10.11.15, 11.4.9, 11.8.4 or 12.1.2,
or of a series between these, since their parallel replication can fail during a backup.

## Group commits
While several clients commit at once, the leader sets MariaDB's `binlog_commit_wait_count` and
`binlog_commit_wait_usec`, so that the commits share one sync and one round trip to the followers. A
commit then waits for others for up to 5 ms, or up to 50 ms on
[a full machine](differences.md#a-full-machine). A single writer does not wait.

The node leaves both variables alone if you have given either a value, in the server's options or
with a `SET GLOBAL` that changes it. So `--binlog-commit-wait-count=0` in each member's
`[database] options` switches the waiting off.

## Variables of the container
In [the image](containers.md), every key is also a variable, `WOLFSCALE_<SECTION>_<KEY>`. For
example, `retention_hours` in `[wal]` is `WOLFSCALE_WAL_RETENTION_HOURS`. Lists are separated by
blanks. An unknown variable is refused, and the message names the one that you probably meant. These
variables have short names, or stand for no key:

| variable | meaning |
|---|---|
| `WOLFSCALE_NODE_ID` | The node's name, different on each node. Required, unless a configuration is mounted. |
| `WOLFSCALE_PEERS` | All nodes' addresses as `host:port`, separated by blanks or commas. The list can be the same on all nodes. |
| `WOLFSCALE_SECRET`, `WOLFSCALE_SECRET_FILE` | The cluster's secret, or a file that holds it. Prefer the file, since `docker inspect` shows variables. |
| `WOLFSCALE_CLUSTER_DIR` | For nodes on one machine: a directory that all of them mount. The node with `WOLFSCALE_BOOTSTRAP` makes the secret there, and the others copy it. |
| `WOLFSCALE_BOOTSTRAP` | `true`: this node [makes the cluster](#bootstrap). A node that was a member only rejoins. |
| `WOLFSCALE_BOOTSTRAP_NODE` | Instead of `WOLFSCALE_BOOTSTRAP`, and the same on all nodes: the name of the node that [makes the cluster](#bootstrap) once all peers are known to be empty. |
| `WOLFSCALE_DATABASE` | A database that the cluster creates when it does not exist. |
| `WOLFSCALE_USER` | An account with all rights on `WOLFSCALE_DATABASE`, for clients from any address. It is created only while the cluster has no account for clients. |
| `WOLFSCALE_PASSWORD`, `WOLFSCALE_PASSWORD_FILE` | That account's password, or a file that holds it. |
| `WOLFSCALE_CONFIG` | The path of a configuration, if it is not `/etc/wolfscale/wolfscale.toml`. |
| `WOLFSCALE_LOG_FORMAT` | `text` or `json`. |
| `WOLFSCALE_LOG_LEVEL` | `debug`, `info`, `warning` or `error`. |

A node takes the peer whose host equals its name as its own address, and tells the others to reach
it there. If the nodes' names are not their host names, set `WOLFSCALE_NODE_ADVERTISE_ADDRESS`.

A configuration that you mount at `/etc/wolfscale/wolfscale.toml` is used unchanged, and should say
`data_dir = "/var/lib/wolfscale"`. The variables that stand for keys then have no effect, but the
file may refer to variables, as in `secret = "${MY_SECRET}"`.

## Bootstrap
`--bootstrap` makes a new cluster. A node does not need it to restart or to rejoin, and on an empty
disk it could make a second cluster. The node therefore refuses it while a peer is up, or if the
file `wolfscale.toml.founded` lies beside the configuration. That file is written once the cluster
has a second member. If the file is missing and all peers are down, the node does make a cluster of
its own, and stops as soon as a peer returns.

That can happen to a container with `WOLFSCALE_BOOTSTRAP` whose volume is lost, unless it has a
`WOLFSCALE_CLUSTER_DIR`, which keeps the file. So leave `WOLFSCALE_BOOTSTRAP` out once the cluster
exists, or use `WOLFSCALE_BOOTSTRAP_NODE`, which may stay set. Unless the node that it names is a
member already, that node asks its peers before it starts:

* If a peer belongs to a cluster, the node joins that cluster.
* If all peers respond, and none belongs to a cluster, the node makes the cluster.
* Otherwise the node waits without a timeout, and logs which peers it waits for.

All nodes must therefore run for the first start, and have the secret. `WOLFSCALE_PEERS` must list
every node, by the address that it advertises.

## The systemd unit
`wolfscale-setup node` and `wolfscale-setup proxy` write the configuration if there is none, fit the
unit to it, and start the service.

* A node runs as the user `wolfscale`. If its MariaDB has a service of its own, the node must start
  and stop that, and so runs as root with few capabilities.
* systemd restarts a service that [hangs](troubleshooting.md#a-process-hangs). Do not set
  `WatchdogSec`: the service triggers the watchdog itself, and sends no keep-alive pings.
* A node with an external MariaDB starts the transient unit `wolfscale-node-before-mariadb`, which
  runs no process. That unit makes a reboot stop the node first, so that a leader can switch over
  before its server stops.
* Where MariaDB has an AppArmor profile, as in Debian unstable, the set-up adds the node's
  directories to it by one line in `/etc/apparmor.d/local/mariadbd`, which `apt purge` removes. If
  `[database] options` name other files, add rules for them there. The rules compile with that
  profile, but are untested on a kernel that enforces it. Nothing is set up for SELinux.

## The data directory
The package uses `/var/lib/wolfscale/node`. Never copy it to another machine: a node that starts on
the copy ends if the original runs.

| file | contents |
|---|---|
| `mysql/` | MariaDB's data. |
| `server/` | MariaDB's socket, pid file and error log. At 64 MiB, `mysql.err` replaces `mysql.old.err` and begins again. |
| `wal/` | The log, which `wolfscale wal inspect` prints at any time, and its [history](troubleshooting.md#members-have-different-histories) of leaders. |
| `identity.json`, `hard-state` | The member's identity, and its term and vote in Raft. |
| `leaders.json` | The [changes of leader](monitoring.md#changes-of-leader). |
| `database-record` | The position up to which MariaDB's data is safe on disk, and markers for DDL in progress. |
| `last-resorts` | What [a forced recovery](troubleshooting.md#after-a-forced-recovery) has skipped, and whether you have accepted it. |
| `verification` | The results of [comparisons](troubleshooting.md#compare-and-repair), such as which tables differ on which member. |
| `replaced-rows/` | The rows that [repairs](troubleshooting.md#repair-a-difference) have replaced, as SQL. |
| `backup/` | Parts of [automatic backups](backup.md#automatic-backups) and of the log, on their way to or from the store. |
| `takeover.json`, `replaced.json` | The order for a [takeover](troubleshooting.md#a-majority-is-lost-for-good), and the record of one that has left this node out. |
| `ids.json` | A mark that keeps the node from issuing [an id](differences.md#ids) twice. |
| `cluster-secret`, `api-tokens`, `database-access` | The cluster's secret, the HTTP tokens, and the node's login to MariaDB. Only their owner can read them. |
| `tls-authority.pem` | The CA certificate with which [clients](security.md#tls) can verify the node. |
| `lock` | The lock that keeps a second node out of this directory. |

## Hardening options of MariaDB
Give every server the same options, in `[database] options` or an external server's my.cnf. A
client's connection ends at the proxy, so some of MariaDB's options for connections do not apply.
`wolfscale validate` names each of those, with what to use instead. `wolfscale status` names most of
them too.

| option or plugin | behaviour in a cluster |
|---|---|
| `require_secure_transport` | Every proxy, also a standalone one, refuses clients without TLS (error 3159) if its server or the leader's has the option. For HTTP, set `[api] tls`. |
| `tls_version` | If it is `TLSv1.3` alone, it applies to the proxies too. Otherwise they accept TLS 1.2 and 1.3, as HTTPS always does. |
| `ssl_cipher`, `ssl_crl`, `connect_timeout`, `tcp_keepalive_time` | They do not apply to the proxy's clients. |
| `ssl_cert`, `ssl_key`, `ssl_ca` | They apply to MariaDB's own port and socket. Clients see [the proxy's certificate](security.md#tls), and accounts with `REQUIRE X509` cannot log in. |
| `bind_address`, `skip_networking` | They apply to MariaDB's own port. `[proxy]` and `[api]` have a `bind_address` each. |
| `default_password_lifetime`, `disconnect_on_expired_password` | Both work. The accounts of the node and of the HTTP API never expire. `SET GLOBAL` of the lifetime is refused. |
| `simple_password_check`, `cracklib_password_check`, `strict_password_validation` | They work, also for `wolfscale account`, which then takes no name with a quote or a backslash. |
| `password_reuse_check` | Each server has its own history, and `SET PASSWORD` reaches only the leader's. A new leader may accept an old password; a member that remembers it is then repaired. |
| `max_password_errors` | Each server counts by itself. `FLUSH PRIVILEGES` unblocks the accounts on all servers. |
| `max_connect_errors` | Each server counts by the client's address. `FLUSH HOSTS`, sent from another address, unblocks the hosts on all servers. |
| `max_user_connections` | Each server counts its own connections. All HTTP requests count for one account. |
| `init_connect` | It runs on each server that a session uses. If it writes, logins on followers fail. `SET GLOBAL` of it is refused. |
| `server_audit` | Each server records what runs on it, including the statements of node and proxy. Collect the files of all servers. A clone [keeps them](backup.md#logs-in-the-data-directory). |
| `secure_timestamp` | `SUPER` and `REPLICATION` work. `YES` makes the servers' data differ, so a managed server gets `REPLICATION` instead. |
| `local_infile`, `secure_file_priv`, `skip_name_resolve`, `skip_show_database`, `skip_symbolic_links`, `safe_user_create`, `sql_mode` | They work as on one server. HTTP requests have a strict `sql_mode` of their own. |
"""  # noqa: E501
"""These sections follow the keys. They are Markdown, in which a table's row cannot be wrapped."""

_FOOT = """\

This page is written by `make reference`; change `models.py` or `reference.py` in
`src/wolfscale/config/` instead.
"""

_TITLES = {
    "backup": "Backup and restore",
    "connecting": "Connecting applications",
    "consistency": "Consistency and transactions",
    "differences": "Differences from one MariaDB server",
    "http": "The HTTP API",
    "import": "Bring your data",
    "migrations": "Schema changes",
    "security": "Accounts and security",
}
"""These pages of the manual have another title than their file's name."""


def configuration_reference() -> str:
    """Return docs/configuration.md as Markdown: an example, a table for each section, and the topics."""
    parts = [_HEAD, "```toml\n", EXAMPLE, "```\n"]
    for name, model in SECTIONS.items():
        summary = (model.__doc__ or "").strip().splitlines()[0]
        parts.append(f"\n## [{name}]\n{summary}\n\n| key | type | default | meaning |\n|---|---|---|---|\n")
        for key, field in model.model_fields.items():
            meaning = (field.description or "").replace("|", "\\|")
            meaning = re.sub(r"docs/([\w-]+)\.md(?:#([\w-]+))?", _link, meaning)
            mark = " ↻" if (name, key) in RELOADABLE else ""
            parts.append(f"| `{key}`{mark} | {_type(field)} | {_default(field)} | {meaning} |\n")
    parts += [_TOPICS, _FOOT]
    return "".join(parts)


def _link(page: re.Match[str]) -> str:
    """Return a link to a page of the manual, or to one of its sections, with its title as the text."""
    name, section = page.groups()
    title = _TITLES.get(section or name, (section or name).replace("-", " ").capitalize())
    file = "" if name == "configuration" else f"{name}.md"
    return f"[{title}]({file}#{section})" if section else f"[{title}]({file})"


def _type(field: FieldInfo) -> str:
    text = str(field.annotation)
    for mark, name in (
        ("dict", "table of texts"),
        ("tuple", "list of texts"),
        ("bool", "true or false"),
        ("'auto'", 'number or `"auto"`'),
        ("int", "number"),
        ("Durability", "text"),
        ("SecretStr", "text"),
        ("Path", "path"),
    ):
        if mark in text:
            return name
    return "text"


def _default(field: FieldInfo) -> str:
    if field.default is None or field.default is PydanticUndefined:
        return ""
    if isinstance(field.default, bool):
        return f"`{str(field.default).lower()}`"
    if isinstance(field.default, dict):
        return "`{}`"
    if isinstance(field.default, tuple):
        return "`[]`"
    return f'`"{field.default}"`' if isinstance(field.default, str) else f"`{field.default}`"
