"""A source that is a replica or a Galera node may itself lack commits, which its binary log cannot show."""

from collections.abc import Mapping
from dataclasses import dataclass

import trio

from wolfscale.importing.errors import SourceUnavailable
from wolfscale.importing.source import LOGIN_SECONDS, Position, Source, is_mysql
from wolfscale.mysql.binlog.gtid import parse_gtid_position
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ProtocolError, ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.mysql.mariadb_versions import parse_version

WAIT_SECONDS = 5.0
"""The source has this long to apply what it has received."""
POLL_SECONDS = 0.05

_STATUS = (
    "SHOW GLOBAL STATUS WHERE variable_name IN ('slaves_running', 'slave_heartbeat_period', "
    "'wsrep_local_state_comment', 'wsrep_cluster_status')"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Channel:
    """A channel is one of the source's connections to a primary; its positions are the primary's.

    Attributes:
        received_gtids, applied_gtids: the last sequence number in each domain, if MariaDB uses GTIDs.
        fault: the words for a thread that does not run; empty if both do.
    """

    primary: str
    received: Position
    applied: Position
    received_gtids: Mapping[int, int]
    applied_gtids: Mapping[int, int]
    delay_seconds: int
    fault: str

    def lacks(self, earlier: Channel) -> bool:
        """Return whether something is not applied that the channel had received at an earlier time."""
        # With parallel replication, one domain moves the position past another that is held up.
        return self.applied < earlier.received or any(
            self.applied_gtids.get(domain, 0) < last for domain, last in earlier.received_gtids.items()
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Upstream:
    """The source shows this of the servers from which it gets changes.

    Attributes:
        channels: the channels by their names.
        grant: the statement that would let the account see the channels; empty if it does.
        galera: the states of a Galera node and of its component; empty for another server.
    """

    is_replica: bool
    channels: Mapping[str, Channel]
    grant: str
    galera: str


@dataclass(frozen=True, slots=True)
class Lag:
    """A lag has the reasons why the source may lack commits, and notes on what cannot be known."""

    reasons: list[str]
    notes: list[str]


async def read_upstream(connection: Connection) -> Upstream:
    """Read from where the source gets changes, and how far it has come."""
    query, privilege, grant = "SHOW ALL SLAVES STATUS", "SLAVE MONITOR", ""
    if is_mysql(connection):
        is_renamed = (parse_version(connection.server_version) or ()) >= (8, 1)
        query, privilege = f"SHOW {'REPLICA' if is_renamed else 'SLAVE'} STATUS", "REPLICATION CLIENT"
    try:
        channels = dict(map(_channel, (await connection.query(query)).mappings()))
    except ServerError as error:
        if error.errno != Errno.SPECIFIC_ACCESS_DENIED_ERROR:
            raise
        user, _, host = (await connection.value("SELECT CURRENT_USER()") or "").rpartition("@")
        channels, grant = {}, f"GRANT {privilege} ON *.* TO {identifier(user)}@{identifier(host)}"
    status = {(name or "").lower(): value for name, value in (await connection.query(_STATUS)).rows}
    has_signs = any(float(status.get(name) or 0) for name in ("slaves_running", "slave_heartbeat_period"))
    state = status.get("wsrep_local_state_comment")
    return Upstream(
        is_replica=has_signs if grant else bool(channels),
        channels=channels,
        grant=grant,
        galera=f"{state}, {status.get('wsrep_cluster_status')}" if state else "",
    )


def _channel(shown: Mapping[str, str | None]) -> tuple[str, Channel]:
    row = {
        key.replace("Source", "Master").replace("Replica_", "Slave_"): value or ""
        for key, value in shown.items()
    }

    def position(file: str, offset: str) -> Position:
        return Position.at(row[file], int(row[offset])) if row[file] else Position(0, 0, "")

    def gtids(column: str) -> dict[int, int]:
        text = "" if row.get("Using_Gtid", "No") == "No" else row[column]
        return {gtid.domain: gtid.sequence for gtid in parse_gtid_position(text)}

    faults = [
        words + (f" after error {errno}" if (errno := int(row[f"Last_{thread}_Errno"])) else "")
        for thread, words in (("IO", "is not connected"), ("SQL", "has stopped applying"))
        if row[f"Slave_{thread}_Running"] != "Yes"
    ]
    return row.get("Connection_name", row.get("Channel_Name", "")), Channel(
        primary=f"{row['Master_Host']}:{row['Master_Port']}",
        received=position("Master_Log_File", "Read_Master_Log_Pos"),
        applied=position("Relay_Master_Log_File", "Exec_Master_Log_Pos"),
        received_gtids=gtids("Gtid_IO_Pos"),
        applied_gtids=gtids("Gtid_Slave_Pos"),
        delay_seconds=int(row["SQL_Delay"]),
        fault=" and ".join(faults),
    )


async def own_lag(source: Source) -> Lag:
    """Wait briefly until the source has applied all that it has received, and return what it may lack.

    Raises:
        SourceUnavailable, ImportFailed: the source cannot be asked.
    """
    try:
        async with await source.connect() as connection:
            with trio.fail_after(2 * WAIT_SECONDS + LOGIN_SECONDS):
                upstream = await read_upstream(connection)
                lag = await _as_replica(connection, upstream)
                if upstream.galera and (reason := await _as_galera_node(connection, upstream.galera)):
                    lag.reasons.append(f"the source is a Galera node that {reason}")
                return lag
    except (trio.TooSlowError, ProtocolError, ServerError) as error:
        raise SourceUnavailable(f"cannot read the source {source}: {str(error) or 'no response'}") from error


async def _as_replica(connection: Connection, first: Upstream) -> Lag:
    lag = Lag([], [])
    if first.grant and first.is_replica:
        lag.reasons.append(f"the source is or was a replica, and shows its lag only after {first.grant}")
    elif first.grant and not is_mysql(connection) and await connection.value("SELECT @@gtid_slave_pos"):
        lag.notes.append(
            f"the source has been a replica, and shows a stopped named connection only after {first.grant}"
        )
    channels, deadline = first.channels, trio.current_time() + WAIT_SECONDS

    # Other databases may keep the replica busy, so it need only reach what it had received at first.
    def is_behind(name: str) -> bool:
        return channels[name].lacks(first.channels.get(name, channels[name]))

    while any(map(is_behind, channels)) and trio.current_time() < deadline:
        await trio.sleep(POLL_SECONDS)
        channels = (await read_upstream(connection)).channels
    for name, each in channels.items():
        replica = f"the source is a replica of {each.primary}"
        if each.fault:
            lag.reasons.append(f"{replica} that {each.fault}")
        if is_behind(name):
            delay = f", with a delay of {each.delay_seconds} s" if each.delay_seconds else ""
            lag.reasons.append(f"{replica} that has not applied all up to {each.received}{delay}")
        elif each.applied.file:
            lag.notes.append(f"{replica} at {each.applied}; only that primary knows whether it has more")
    return lag


async def _as_galera_node(connection: Connection, state: str) -> str:
    """Return why a Galera node lacks commits, or ""; a timeout closes the connection."""
    if state != "Synced, Primary":
        return f"is not Synced in the Primary component ({state})"
    # Unlike the length of the queue, a causal read covers what is under way or being applied.
    with trio.move_on_after(WAIT_SECONDS):
        await connection.query("SET SESSION wsrep_sync_wait=1")
        await connection.query("SELECT 1")
        return ""
    return f"has not applied the other nodes' commits within {WAIT_SECONDS:g} s"
