"""What proxies ask about accounts, bounded: a waiting account statement makes their readers wait with it."""

import msgspec
import trio

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.node.node import Node
from wolfscale.node.peers.leader_calls import AtTermEnd
from wolfscale.replication.mariadb.database import Database

LEADERS = "accounts"

LOOK_UP_SECONDS = 5.0
MAX_LOOK_UPS = 16
"""Sessions on MariaDB at a time; those that hang in one hold their place until their time is over."""


class AccountsUnreadable(WolfScaleError):
    """MariaDB does not let its accounts be read now."""

    def __init__(self) -> None:
        super().__init__(
            f"MariaDB did not let its accounts be read within {LOOK_UP_SECONDS:g} s: a CREATE USER, GRANT or "
            "other account statement may wait for a majority of the nodes. See `wolfscale status`, then "
            "try again"
        )


class AccountsCall(msgspec.Struct, frozen=True, kw_only=True):
    """Somebody logs in under this name."""

    user: str


class AccountLookup:
    """Reads the accounts of the MariaDB beside the node; while that is away, the leader's.

    A MariaDB that recovers or copies its data can be away for long; the clients of its node's proxy work on
    the leader's meanwhile. Made before the node runs, since it registers the handler.
    """

    def __init__(self, node: Node, database: Database) -> None:
        self._node = node
        self._database = database
        self._limit = trio.CapacityLimiter(MAX_LOOK_UPS)
        node.handle_rpc(LEADERS, self._on_call)

    async def accounts(self, user: str) -> list[dict[str, str]]:
        """The accounts that a client of this name may be logged in to; see `Database.accounts`.

        Raises:
            AccountsUnreadable: not within the bound; the session that hangs in it is given up.
            ServerError: MariaDB refused.
            RpcError: neither this node's MariaDB nor the leader's is there.
        """
        try:
            return await self._read(user)
        except ConnectionLost:
            call = msgspec.msgpack.encode(AccountsCall(user=user))
            answer = await self._node.call(
                None, LEADERS, call, timeout=LOOK_UP_SECONDS, at_term_end=AtTermEnd.REPEAT
            )
            return msgspec.msgpack.decode(answer, type=list[dict[str, str]])

    async def _read(self, user: str) -> list[dict[str, str]]:
        try:
            with trio.fail_after(LOOK_UP_SECONDS):
                async with self._limit:
                    return await self._database.accounts(user)
        except trio.TooSlowError as error:
            raise AccountsUnreadable from error

    async def _on_call(self, payload: bytes) -> bytes:
        call = msgspec.msgpack.decode(payload, type=AccountsCall)
        return msgspec.msgpack.encode(await self._read(call.user))
