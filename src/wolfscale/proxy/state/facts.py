"""`RoutingFacts` holds the session state that decides where statements run."""

from dataclasses import dataclass, field

from wolfscale.proxy.rules.statement import Effect
from wolfscale.proxy.state.transaction.machine import REPEATABLE_READ, Transaction


@dataclass(slots=True, kw_only=True)
class RoutingFacts:
    """These facts about a session may keep its reads on the leader.

    Attributes:
        is_own: whether the client is the node's data API, whose account may write only its own table.
        autocommit: whether each statement is its own transaction.
        transaction: the state machine of the session's transactions.
        splits: the value of `wolfscale_local_transaction_reads`; None until the session sets it.
        node: the value of `wolfscale_node`; "" if the session has chosen no node.
        node_hint: the node that the current statement's hint chooses, or "".
        prepared_in: the default schema of the prepared statement that is being executed, or None.
        effects: the state that earlier statements have left on the leader.
        has_write_locks: whether the session may have tables locked for writing.
        met_write_locks: whether another session's write locks have spoiled the local run of this read.
        locked_snapshot: a GTID sequence that the snapshot of the local read-only transaction includes, if it
            may have been taken amid work under a write lock; otherwise None.
        isolation: the session's isolation level, as MariaDB spells it.
        character_set_client: the session's value of that variable.
        system_schema: whether the default schema is a system schema, so that unqualified names may refer to
            system tables.
        profiles: whether the session has turned on profiling, which is done by the server that runs the
            statements.
        log_in: the reason why the login is valid only on the leader, or "".
        foreign_syntax: the reason why the session's SQL cannot be classified as usual (Oracle mode, a
            character set, sql_auto_is_null), or "".
    """

    is_own: bool = False
    autocommit: bool = True
    transaction: Transaction = field(default_factory=Transaction)
    splits: bool | None = None
    node: str = ""
    node_hint: str = ""
    prepared_in: bytes | None = None
    effects: Effect = Effect.NONE
    has_write_locks: bool = False
    met_write_locks: bool = False
    locked_snapshot: int | None = None
    isolation: bytes = REPEATABLE_READ
    character_set_client: bytes = b""
    system_schema: bool = False
    profiles: bool = False
    log_in: str = ""
    foreign_syntax: str = ""

    def begin_anew(self) -> None:
        """Reset the facts after the session has lost all state except its login."""
        self.effects = Effect.NONE
        self.has_write_locks = False
        self.transaction.reset()
        self.splits = None
        self.profiles = False

    @property
    def chosen_node(self) -> str:
        """Return the node that must run the current statement, or "" if the client has chosen none."""
        return self.node_hint or self.node
