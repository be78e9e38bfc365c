"""A proxy sends this request to a node to get the committed log for a replica outside the cluster."""

import msgspec

ARCHIVE_SERVER_ID = 0x7FFFFFFE
"""An archive's writer reads the log under this server id, which no server of a cluster uses."""


class Until(msgspec.Struct, frozen=True, kw_only=True):
    """A replica that was started with UNTIL and a GTID asks for the log between two GTID positions.

    Attributes:
        start: the replica's position.
        position: the position at which the replica stops.
        before: whether the replica stops before the transaction with that GTID, instead of after it.
    """

    start: str
    position: str
    before: bool = False


class LogRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A log request holds the settings that an outside replica gave when it asked for the binary log.

    Attributes:
        server_id: the replica's server id.
        position: the replica's GTID position; "" if it has no transactions. With `file_position` or `until`
            it is a string that is not a GTID, so that an older node, which ignores those fields, refuses the
            request.
        oldest: whether the replica wants the log from its oldest retained entry, whatever its position.
        heartbeat_seconds: the replica's heartbeat period; None if it has not set one.
        non_blocking: whether the dump ends at the end of the log instead of waiting for more.
        sequence: the sequence number of the first packet of the response.
        tool_file: the binlog file requested by a tool such as mariadb-binlog, which reads events but applies
            none; None for a replica.
        file_position: the binlog file and the offset at which the replica starts; None if it uses GTIDs.
        leader_position: the leader's GTID position at the time of the request; "" if it is unknown. The node
            waits until it has reached this position.
        annotations: whether the replica wants Annotate_rows events.
        gtids: whether the replica understands Gtid events.
        dummy_events: whether other events replace the statements that only the cluster's members need.
        until: where the dump begins and ends, if the replica has an UNTIL position.
        periodic: whether the reader comes back every few seconds, so that its visit is not worth logging.
        since: with `oldest`, a Unix time before which the node may leave groups out.
        only_marks: whether the response is one packet with the marks of sequences that belong to `position`.
    """

    server_id: int
    position: str
    heartbeat_seconds: float | None
    non_blocking: bool
    sequence: int = 1
    oldest: bool = False
    tool_file: bytes | None = None
    file_position: tuple[str, int] | None = None
    leader_position: str = ""
    annotations: bool = False
    gtids: bool = True
    dummy_events: bool = False
    until: Until | None = None
    only_marks: bool = False
    periodic: bool = False
    since: float = 0.0
