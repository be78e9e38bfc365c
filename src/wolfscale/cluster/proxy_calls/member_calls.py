"""A node sends all other members the same query about their proxies."""

import msgspec
import trio

from wolfscale.errors import WolfScaleError
from wolfscale.node.errors import NodeError
from wolfscale.node.node import Node


async def ask_others[Response](
    node: Node, method: str, payload: bytes, response_type: type[Response], *, timeout: float
) -> list[Response]:
    """Send an RPC to all other members concurrently, and return the responses that arrive in time."""
    found: list[Response] = []

    async def ask(address: str) -> None:
        try:
            response = await node.call(address, method, payload, timeout=timeout)
        except NodeError, WolfScaleError:
            return
        found.append(msgspec.msgpack.decode(response, type=response_type))

    async with trio.open_nursery() as nursery:
        for member in node.membership.members:
            if member.id != node.id and node.connected(member.id):
                nursery.start_soon(ask, member.address)
    return found
