"""How a proxy asks a node for the committed log, for a replica outside the cluster."""

import msgspec


class LogRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What a replica has said before it asked for the binary log.

    Attributes:
        server_id: its server id.
        position: its GTID position; "": it has nothing. With `file_position` it is text that is no GTID, so
            that a node of release 0.1.0, which ignores that field, refuses the request.
        oldest: it wants the log from where it begins now, whatever it has.
        heartbeat_seconds: how long it may hear nothing; None: it has not said so.
        non_blocking: it wants what there is and no more.
        sequence: the number of the first packet of the answer.
        tool_file: the binlog file that a tool names, such as mariadb-binlog, which reads events and applies
            none; None: it is a replica.
        file_position: the binlog file and the position at which it starts; None: it goes by GTID.
        leader_position: the leader's GTID position when it asked; "": unknown. The node waits for that much.
        annotations: it wants Annotate_rows events.
        gtids: it knows Gtid events.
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
