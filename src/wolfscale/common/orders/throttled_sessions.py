"""The leader's flow control, its notice and the proxies' views share the record of who waits."""

import msgspec


class ThrottledSessions(msgspec.Struct, frozen=True, kw_only=True):
    """The leader tells the proxies who waits for the followers to apply the log.

    Attributes:
        writers: the GTID sequences whose sessions wait before their next transaction.
        responses: those of them that the follower will not even begin within the limit. Their responses wait
            too, since a job that changes its connection has no next transaction on this one.
        alters: whether ALTER statements wait, since a follower could not begin them beside the leader.
        ddl: whether statements wait briefly for their DDL marker. The leader's node does that itself, so
            that it covers HTTP and the proxies of all versions.
    """

    writers: tuple[int, ...] = ()
    responses: tuple[int, ...] = ()
    alters: bool = False
    ddl: bool = False
