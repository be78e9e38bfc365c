"""These notes on single commands are too long for `--help`, so only docs/command-line.md has them."""

from typing import Final

NOTES: Final = {
    "wolfscale reload": """\
An open session gets a new default consistency level after its current transaction. A running clone
keeps its rate, and `require_tls` concerns only new logins.
""",
    "wolfscale switch-over": """\
The switchover fails if the chosen member has no vote, does not respond, does not catch up within
five seconds, or has a newer MariaDB than a member that can lead.

`--wait` waits until the chosen member has caught up, and none of this work is under way:

* a schema change, or a procedure or writing transaction that is older than two seconds;
* a read of InnoDB tables on the leader that is as old and cannot be replayed, such as
  `mariadb-dump --single-transaction` through any node;
* an automatic backup on the chosen member;
* a session on any node that has a temporary table or a named lock.

A read or a session no longer counts when its client has been idle for five minutes. Neither does a
session that takes its lock or creates its table in the last two seconds before the switchover.

Some programs hold a named lock for as long as they run. So the command exits with 1 when sessions
alone have kept it waiting for ten minutes, and the leader stays. For other work it has no time
limit. It names sessions with their ids, which you can give to `KILL`.
""",
    "wolfscale move-votes": """\
All old and new voters must be up. For some moments both sites vote, and commits wait for the
distant one. If the cluster would survive fewer failures afterwards, the command warns, and on a
terminal it asks. To move a witness, remove it and add another.

Status shows members with and without a vote as `follower`. In `wolfscale status --json`, those that
vote have the `suffrage` `voter`.
""",
    "wolfscale remove": """\
A cluster can shrink to a single member. A machine that joins later must have a remaining member in
`[cluster] peers`. To let a removed node join again, empty its data directory but for the file
`cluster-secret`, and start it.
""",
    "wolfscale backup create": """\
A follower's backup fails if that member becomes the primary meanwhile, or is elected while the
backup holds a lock that blocks it. Then use another follower. A slow destination delays no commit,
but it should on average accept data several times as fast as applications write.
""",
    "wolfscale backup now": """\
The command needs the right `admin`. A backup that is under way counts if it has all that was
committed; otherwise another follows it. If the uploader changes, the command asks the new one. It
gives up when no member has been able to take a backup for a minute.
""",
    "wolfscale backup drill": """\
The drill runs on any machine, and stops before it takes the disk's last 2 GiB. `CHECK TABLE` reads
every table. Status and the metrics show the outcome within two minutes. To give the weekly timer's
drill other options, use `systemctl edit wolfscale-drill.service`.

If the machine has a node's configuration and secret, the drill proves two more things. Add
`--no-compare` to leave both out, for a cluster that is gone or is not this machine's.

* The store is up to date. The leader's newest transaction must arrive there within
  `archive_every_seconds` plus 30 seconds.
* The copy equals the leader's data, except for `MEMORY` tables. The comparison continues after a
  failover, but fails after a minute without a leader, or at a table that stays locked. If the two
  servers have different versions, the drill lists what it cannot compare.
""",
    "wolfscale archive run": """\
Remove the archive's files that are older than your oldest backup yourself. A restored cluster needs
a new archive directory.
""",
    "wolfscale restore": """\
The command refuses a point that the store does not cover, and a local time in the hour in which the
clocks change. It applies the log with the node's buffer pool and `apply_threads`. DDL runs with the
old cluster's time zone, options and global settings, and a note names those that this machine
lacks. `MEMORY` tables come back empty. The new cluster gets a new secret, unless the configuration
names one.

**Encrypted tables** need their key file, under the same path as before. If the node runs MariaDB
itself, name the file in `[database] options` before the restore:

    options = ["--plugin-load-add=file_key_management", "--file-key-management-filename=/etc/mysql/keys"]

**For a MariaDB with a service of its own**, replace step 2 of
[the restore](backup.md#restore-a-whole-cluster): write
[that server's configuration](import.md#take-the-server-over) with `--no-start`. Before step
5, run the commands that `wolfscale validate` shows. The restore moves the former data to
`/var/lib/mysql.before-wolfscale`, and back if it fails. The accounts are then the backup's, which
[may lack root](security.md#superusers).
""",
    "wolfscale restore-tables": """\
* The command first checks that `--directory` has room for all data, and each member for the tables.
  It refuses a name for `--into` if a grant would open that database to further accounts.
* A table outside the first database that you name, such as `billing.items`, arrives as
  `billing__items`.
* Events, defaults from sequences, and `MERGE` and `MEMORY` tables go into the script too.
* All tables become InnoDB, with one more key if no key begins with the `AUTO_INCREMENT` column. The
  script gives them their own engine, options and keys back. It cannot put back a `DATA DIRECTORY`,
  or the engine of a system-versioned table, and the command says so.
* The copy continues after a failover, and the tables get their names when all are complete. After a
  `kill -9`, drop the database with its `unfinished_` tables. The next run removes the scratch data.

If no node's machine has room for all data, restore into a temporary cluster of one node instead, on
any machine where your user can read `rclone.conf`:

    wolfscale init --yes --config /var/tmp/old/wolfscale.toml --id old --data-dir /var/tmp/old/data \\
      --bind-address 127.0.0.1:7500 --clients 127.0.0.1:3310 --http 127.0.0.1:8090 \\
      --set node.memory_mb=2048
    wolfscale restore store:bucket/db --until "2026-12-21 14:03" --disable-events \\
      --config /var/tmp/old/wolfscale.toml
    wolfscale start --bootstrap --config /var/tmp/old/wolfscale.toml

`--disable-events` keeps scheduled events, such as a nightly purge, from changing the copy. As a
superuser of both clusters, copy the lost rows by
[the rules of a merge](backup.md#merge-after-a-cascade). Then end the temporary node with Ctrl-C,
and remove `/var/tmp/old`.
""",
    "wolfscale undo find": """\
The log identifies columns by their position, so the command shows the names that these positions
have in the table today. It prints a statement only up to its first quote, which may open a
password.
""",
    "wolfscale undo run": """\
* The preview writes nothing and locks no row. It shows `TIMESTAMP` values in UTC.
* Rows that triggers wrote in the transaction go back too. `AUTO_INCREMENT` values and sequences
  stay as they are.
* The undo commits pieces of up to 5,000 changes or about 1 MiB, and waits while followers lag. A
  mistake that was made with `foreign_key_checks = 0` goes back in one transaction, which locks all
  its rows until it ends.
* Only one undo runs at a time, and it continues after a failover. To repeat one that was killed,
  name the range of GTIDs from its preview, since a time such as `10 minutes ago` has moved on.
* The command needs disk space in `TMPDIR` or `/var/tmp`: a few times the size of the transactions
  and of their tables' later changes. The leader's temporary tablespace needs room for the rows'
  keys.
* If you remove the cause of [a conflict](differences.md#undo) by hand, the log shows that as
  another later change, so the next run may need `--corrected`. Check first that every listed row
  may then go back.
""",
    "wolfscale verify": """\
The command compares the following:

* **Rows**, byte for byte, with the history of system versioning.
* **Secondary indexes** of InnoDB, MyISAM and Aria, if the table's rows are equal. A virtual column
  is compared as far as an index stores it. Full-text, spatial, vector, hash and `IGNORED` indexes
  are not read, nor the values of a prefix such as `name(10)`. An index that is wrong in the same
  way on all members is not noticed.
* **The order of each index's entries**, the primary key's included.
* **Definitions** of databases, tables, views, sequences and triggers, but not the next values of
  `AUTO_INCREMENT` and of sequences.
* **Routines, events, accounts and grants**, but not statistics, logs and times of creation.

The comparison has these limits:

* Writers of a table outside InnoDB wait while a part of it is read. A table without an index on
  `NOT NULL` columns is read in one part, and its report names no keys.
* A member that lags by more than 10 s is not compared, nor is a table for which other sessions keep
  waiting.
* While members run different versions of MariaDB, definitions are not compared. Between different
  series, an index that differs is reported as not compared.
* A long run of equal index entries, such as the `NULL`s of a unique index, may be passed over. The
  command then names the index in a note, or in `partial_indexes`, and still exits with 0.
  `CHECK TABLE ... EXTENDED` checks all of that index on one server.

If both the rows and an index of a table differ, run `--repair` twice. While a member is down,
`--repair` repairs the others and exits with 1. Of the files in `replaced-rows/` that are older than
90 days, a member keeps the newest 1 GiB; the next repair deletes the rest, and logs their names.
""",
    "wolfscale take-over": """\
Follow [the steps of a takeover](troubleshooting.md#a-majority-is-lost-for-good). The command
refuses while a majority of the voters responds, or while a survivor hears from a leader. Once the
new cluster has a majority, the command says so and changes nothing.

The servers restart, which takes longer with a large buffer pool, and the new leader applies the
rest of the log. A small cluster took 25 s. If no survivor takes writes within three minutes, the
command ends with an error, but the takeover goes on.
""",
    "wolfscale accept-data": """\
The earlier backup may have the right rows of such a table, and `restore-tables --backup NAME`
brings them. Correct the table before you accept the data.
""",
}
"""Each note is Markdown, and follows the options of the command that its key names."""
