"""These sections of docs/alerts.md are written by hand, as plain Markdown, and follow the alerts."""

# A row of a table must stay on one line.
# ruff: noqa: E501

from typing import Final

WRITTEN_SECTIONS: Final = """\
## Roles
These words appear in the column `role` of `wolfscale status`. A member that does not respond is
shown by its vote, such as `voter`.

| role | meaning |
|---|---|
| `leader` | The member orders all transactions, and its MariaDB takes the writes. |
| `follower` | The member stores the log, and applies it to its MariaDB. |
| `candidate` | The member asks for votes. If that lasts, a majority is down or unreachable. |
| `learner` | The member gets its vote when its MariaDB has caught up. |
| `witness` | The member votes and stores the log, but has no MariaDB. |
| `joining` | The node is not a member yet. |

## States of MariaDB
These words appear in the column `MariaDB`. A state that needs your help has an alert.

| state | meaning |
|---|---|
| `primary` | The server takes the cluster's writes. |
| `replica` | The server serves reads, and applies what is committed. |
| `promoting` | The server applies the rest of the log, and becomes the primary. |
| `demoting` | Open transactions end for a switchover, and the server becomes a replica. |
| `stopped` | The node tries to start MariaDB about once a second. |
| `recovering` | The node finds MariaDB's position in the log, or [repairs tables](troubleshooting.md#automatic-repairs). |
| `clone needed` | The data cannot be used, and no other member can send a copy at the moment. |
| `cloning` | The member copies the data of another, the *donor*, which still serves clients. |
| `failed` | The node cannot run MariaDB. |
| `none` | The member is a witness. |

### Reasons for a copy
A member that cannot use its data names one of these reasons, and takes a
[clone](operations.md#clones). For `diverged` and `unsettled`, it repairs only what differs where it
can.

| reason | meaning |
|---|---|
| `no data` | The data directory is new, or a clone was interrupted. |
| `diverged` | Somebody wrote directly to this MariaDB, or the disk lost writes that it had confirmed. |
| `too far behind` | The member was down for longer than [the log is kept](operations.md#the-log). |
| `unsettled` | MariaDB was killed during DDL, or another statement that a crash can leave half done. |
| `unusable` | MariaDB failed to start on this data three times, and the node found no other cause. |

### Phases and failures of a clone
| phase | meaning |
|---|---|
| `receiving` | The files arrive. The amounts are those before compression, and may exceed the estimated total. The time left is for this phase only. |
| `reconnecting` | The connection to the donor broke. The clone resumes if the donor is back within two minutes, or else starts over, sooner if there is another donor. |
| `preparing` | The node applies to the files what was written during the clone. |
| `swapping` | The clone replaces the node's old data. |

A failed clone starts over by itself, and tries the donors in turn. A clone fails if the node's disk
has no room for it. A clone or a backup also fails in these cases:

* The donor's node or MariaDB stops, or the donor's role changes.
* The donor buffers data for a slow recipient, and its disk has less than 256 MiB free. `df` shows
  that buffer, but `du` does not.
* DDL runs on a database or on a table outside InnoDB. An Aria table that is truncated, or filled
  from empty in bulk, counts only after InnoDB's files have been copied.
* The donor is the leader, and the end of the copy has waited a minute for a write to the accounts,
  or 10 s for a commit.
* The donor is a follower whose replication has been stopped for a minute at DDL or another
  non-transactional change.
* The donor has a corrupt InnoDB page. The error names the file.
* Writes overwrite the donor's redo log before it is copied. If that repeats,
  [enlarge the redo log](install.md#size-each-machine).

### A member that is not sound
`GET /status` grades each member's data in `database.data`, and `wolfscale status` names the tables.

| grade | meaning |
|---|---|
| `sound` | Nothing is known against the data. |
| `disputed` | A table differs from another member's, and nothing shows which copy is wrong. |
| `damaged` | A table is corrupt, is shown to be wrong or lacks a change. Or the member has led, and a majority could not apply its changes. |

Until a comparison has confirmed its repair, a member that is not sound votes and applies the log,
with these limits:

* Its clients' reads run on the leader, for all tables. Only
  [`wolfscale_node`](monitoring.md#a-diagnostic-on-a-chosen-node) still reaches its own server.
* It leads only if no member with better data can. `wolfscale switch-over --to` refuses it while the
  leader's data is better.
* No member clones from it while one with better data exists. If a clone waits for that better
  member, start it or [remove it](operations.md#remove-a-node).
* `wolfscale backup` refuses to run there while a sound member is up.

## Phases of a schema change
`wolfscale status`, the dashboard and `schema_changes` in `GET /status` show each
[schema change](migrations.md#a-long-alter) that has run for a second. They leave out its text,
whose literals may be secret.

| phase | meaning |
|---|---|
| `not begun` | The member has yet to get the statement, or to apply what comes before it. |
| `waiting for a lock` | The statement waits for a transaction, a query or a backup on that member's server. |
| `copying rows`, then `building indexes` | The member copies the table. The indexes may take longer than the rows. |
| `altering in place` | The member builds an index or rebuilds the table. |
| `waiting for the leader` | The follower has done its work, but the leader has not committed the statement yet. On 11.8, a copy that blocks writers stays at `building indexes` instead. |
| `running`, `done` | The statement is at any other step, or has ended on this member. |
| `unknown` | The member does not respond, or its MariaDB does not serve. |

The percentages are MariaDB's estimates. MariaDB gives none for `building indexes`, or while two
changes run in place. In a series of changes of one table, members may be at different statements.

`MariaDB is rebuilding …` means that the member [rebuilds a table](migrations.md#after-a-crash)
after a crash, before its server takes any query. If that fails, the member is cloned. Without
another member to copy from, [status names the table](troubleshooting.md#after-a-forced-recovery).

## Slow members and slow failovers
### When a slow leader stays
A slow leader that stays logs `this member is slow, but remains the leader`, with one of these
reasons. You can still run `wolfscale switch-over`.

* No healthy member could take writes within 5 s.
* A schema change has run since before the delays, and must end first.
* Another member gave up leading for the same cause in the hour before, so the load may be the
  cause.

### Which statement causes the lag
If large transactions or DDL would take most of a failover's time, the alert names the account and
the [digest](monitoring.md#statements-by-digest) of the longest one. For a transaction, it names the
statement that changed more than half of its rows. It cannot name scheduled events,
or transactions with `CALL`, `ROLLBACK TO` or temporary tables. It knows only the last four large or
slow commits of each digest in each running proxy.

## Events
The dashboard lists what has happened on a node. Each event has one of these kinds:

| kind | meaning |
|---|---|
| `election` | This node stood for election. |
| `leader` | The leader was lost, or a new one is known. The event says how long there was none. |
| `promotion` | This node's MariaDB became the primary. |
| `demotion` | This node's MariaDB stopped being the primary: as planned, or killed because the node had lost leadership. |
| `recovery` | The node found MariaDB's position after a start, found its data in doubt, or repaired it. |
| `clone` | A clone to or from this node was needed, began, ended or failed. |
| `database` | MariaDB started or stopped, or one of the node's tasks on it failed. |
| `member` | The connection to another member was made or lost. |
| `disk` | The log could not be written, or its oldest files were removed. |
| `refusal` | Clients sent [refused statements](refused.md). The event counts them. |
| `program` | The node found a stored program that would run a refused statement, or such a program is gone. |
| `divergence` | A stored program set a protected variable such as `sql_log_bin`, and its session was ended. |
| `process` | The node started or stopped, or stood still on an overloaded or paused machine. Other warnings have this kind too. |

A node keeps its last 200 events and ten minutes of figures in memory. For older ones, use
`journalctl -u wolfscale-node` and Prometheus.

### The format of messages
`wolfscale start` and `wolfscale proxy` write one line for each event to standard error, which
systemd puts into the journal. A line has the time, the level, the part of the system, the event,
and named values. These lines are from a failover:

```text
2027-01-01T03:09:24.857+00:00 info    node.node: lost a peer peer=db2.fe3099e5
2027-01-01T03:09:24.858+00:00 info    node.elections: no leader last=db2 term=2
2027-01-01T03:09:24.881+00:00 info    node.elections: standing for election term=3
2027-01-01T03:09:24.935+00:00 info    node.elections: leader elected leader=db3 term=3 this_node=true seconds=0.077
2027-01-01T03:09:25.845+00:00 info    replication.lifecycle: MariaDB is primary term=3 seconds=0.456
```

With `--log-format json`, each line is an object with `time` (UTC), `level`, `logger`, `event` and
the values, with numbers as numbers. An event that repeats gets one line a minute, with its count in
`times`. No line contains [a password or secret](security.md#where-passwords-are-kept).

Where a message, an event, status or `/health` quotes MariaDB or its tools, the quotation is cut off
with `[hidden]` before its first statement or value.

In a [forced recovery](troubleshooting.md#all-members-need-a-clone), which metrics call a
*last resort*, the chosen member logs `this member starts a forced recovery`, and then
`the forced recovery has ended`.

### Processes that do not respond
[A process that hangs](troubleshooting.md#a-process-hangs) is ended after these times. A pause of
the whole machine or service does not count, nor does waiting for a core or a disk.

| process | watched by | limit | in the messages |
|---|---|---|---|
| a proxy worker | its node | 10 s | `ended a process that did not respond`, with `stack` |
| the uploader of backups, an import's follower | its node | 120 s | the same |
| a node, a standalone proxy | systemd's watchdog, from systemd 248 on | 60 s | `Watchdog request`, then the stack as plain lines |
| a node on Kubernetes | [the liveness probe](containers.md#failures) | 60 s | the stack as the last lines |

A worker's own clients lose their connections, and their open transactions are rolled back. If it
was the leader's worker, other nodes' sessions that passed through it lose their transactions (error
1213) and locks (1927), and a write that was under way gets error 1180. Nothing is replayed, since
the leader stays.
"""
