"""Workers and nodes exchange these messages to execute a KILL."""

import msgspec


class KillCall(msgspec.Struct, frozen=True, kw_only=True):
    """A kill call names the sessions to kill. It travels from worker to node, between nodes, and to workers.

    Attributes:
        connection: end the sessions, not only their statements.
        by: the caller's user name.
        privileged: the caller may kill other users' sessions.
        id: the id of the session to kill.
        leader_id: the connection id of that session on the leader's MariaDB.
        user: the user name whose sessions are all to be killed.
        except_session: the caller's own session, which is skipped; the field is `but` on the wire.
        unless_ambiguous: kill nothing if `id` is also another client's connection id on the leader.
    """

    connection: bool
    by: str
    privileged: bool = False
    id: int | None = None
    leader_id: int | None = None
    user: str | None = None
    except_session: int = msgspec.field(default=0, name="but")
    unless_ambiguous: bool = False


class Killed(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a KILL counts the matching sessions by outcome.

    Attributes:
        done: sessions that were killed.
        denied: sessions that belong to another user.
        waiting: sessions that are committing and have not finished within the timeout.
        ambiguous: sessions that were left alone because the id may mean another client.
    """

    done: int = 0
    denied: int = 0
    waiting: int = 0
    ambiguous: int = 0

    def __add__(self, other: Killed) -> Killed:
        """Add the counts of two results."""
        return Killed(
            done=self.done + other.done,
            denied=self.denied + other.denied,
            waiting=self.waiting + other.waiting,
            ambiguous=self.ambiguous + other.ambiguous,
        )

    @property
    def found(self) -> bool:
        """Return whether the KILL matched any session."""
        return bool(self.done or self.denied or self.waiting or self.ambiguous)
