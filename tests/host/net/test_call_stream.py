"""A call stream keeps up with its senders, however long a turn of a busy event loop takes."""

import msgspec
import trio
import trio.testing

from wolfscale.host.net.rpc import CallStream

SENDERS = 200


class Numbered(msgspec.Struct):
    number: int


def ends():
    decoder = msgspec.msgpack.Decoder(Numbered)
    return [CallStream(stream, decoder, 100) for stream in trio.testing.memory_stream_pair()]


async def wait_in_line(nursery, sending, numbers):
    for number in numbers:
        nursery.start_soon(sending.send, Numbered(number))
        await trio.testing.wait_all_tasks_blocked()


async def test_waiting_messages_arrive_in_order_within_a_few_turns_of_the_event_loop():
    sending, receiving = ends()
    turns = 0

    async def count_turns():
        nonlocal turns
        while True:
            await trio.lowlevel.checkpoint()
            turns += 1

    async with trio.open_nursery() as nursery:
        await wait_in_line(nursery, sending, range(SENDERS))
        nursery.start_soon(count_turns)
        nursery.start_soon(sending.run)
        received = [(await receiving.receive()).number for _ in range(SENDERS)]
        nursery.cancel_scope.cancel()
    assert received == list(range(SENDERS))
    assert turns < 10


async def test_message_of_a_cancelled_sender_is_not_sent_with_the_others():
    sending, receiving = ends()
    async with trio.open_nursery() as nursery:
        await wait_in_line(nursery, sending, [1])
        async with trio.open_nursery() as cancelled:
            await wait_in_line(cancelled, sending, [2])
            await wait_in_line(nursery, sending, [3])
            cancelled.cancel_scope.cancel()
        nursery.start_soon(sending.run)
        received = [await receiving.receive(), await receiving.receive()]
        nursery.cancel_scope.cancel()
    assert received == [Numbered(1), Numbered(3)]
