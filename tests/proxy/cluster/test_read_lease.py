"""A worker trusts a lease only in its term, and a response only for reads that came before its request."""

import socket

import pytest
import trio

from tests.support.waiting import until
from wolfscale.host.clock import boot_seconds
from wolfscale.proxy.cluster import read_lease
from wolfscale.proxy.cluster.read_lease import REQUEST, RESPONSE, Confirmation, ReadLease
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers

RECEIVED, BEHIND, NONE = Confirmation


@pytest.fixture
def ends():
    node, worker = socket.socketpair()
    with node, worker:
        yield node, worker


@pytest.mark.parametrize(("seconds", "term", "holds"), [(3600, 7, True), (3600, 8, False), (0, 7, False)])
def test_lease_holds_in_its_term_until_it_ends(ends, seconds, term, holds):
    numbers = SharedNumbers()
    numbers.lease_term[0], numbers.lease_until[0] = 7, int((boot_seconds() + seconds) * 1e6)
    assert ReadLease(numbers, ends[1], None).holds(term) == holds
    assert numbers.lease_wanted[0]


async def test_reads_that_come_during_a_request_share_the_next(ends, monkeypatch):
    monkeypatch.setattr(read_lease, "WAIT_SECONDS", 3600)
    node, lease, results = ends[0], ReadLease(SharedNumbers(), ends[1], None), []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(lease.run)
        for term in (7, 7, 7, 6):
            lease.ask(term, results.append)
        for is_covered, expected in ((False, [BEHIND]), (True, [RECEIVED, RECEIVED, NONE])):
            assert node.recv(16) == REQUEST
            node.send(RESPONSE.pack(7, is_covered))
            await until(lambda: results)
            assert results == expected
            results.clear()
        nursery.cancel_scope.cancel()


async def test_late_response_confirms_no_later_read(ends):
    node, lease = ends[0], ReadLease(SharedNumbers(), ends[1], None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(lease.run)
        assert await lease.confirm(7) is NONE
        node.send(RESPONSE.pack(7, True))
        assert await lease.confirm(7) is NONE
        nursery.cancel_scope.cancel()


async def test_late_response_confirms_the_patient_read_that_asked(ends):
    node, lease, results = ends[0], ReadLease(SharedNumbers(), ends[1], None), []

    async def read():
        results.append(await lease.confirm(7, is_patient=True))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(lease.run)
        nursery.start_soon(read)
        await trio.lowlevel.wait_readable(node)
        assert await lease.confirm(7) is NONE
        node.send(RESPONSE.pack(7, True))
        assert await until(lambda: results) == [RECEIVED]
        nursery.cancel_scope.cancel()
