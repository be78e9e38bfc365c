"""The network of test hosts does what the tests on it take for granted."""

import itertools
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack, closing

import pytest

from tests.support.network import Network, host_address
from tests.support.requirements import Requirement

pytestmark = [pytest.mark.slow, pytest.mark.requires(Requirement.PACKET_FILTERS)]

HOSTS = (1, 2, 3)
WAYS = set(itertools.permutations(HOSTS, 2))
LISTEN = "import socket, sys; s = socket.create_server(('', 7400)); print(flush=True); sys.stdin.read()"
DIAL = (
    "import socket, sys; s = socket.socket(); s.settimeout(0.5); sys.exit(s.connect_ex((sys.argv[1], 7400)))"
)


def test_network_with_each_fault_fails_exactly_its_dials() -> None:
    with closing(Network(dict.fromkeys(HOSTS, ()))) as network, ExitStack() as stack:

        def python(host: int, *arguments: str) -> subprocess.Popen[bytes]:
            command = ["nsenter", f"--net={network.namespace(host)}", sys.executable, "-S", "-c", *arguments]
            return stack.enter_context(
                subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            )

        def failed_dials(fault: Callable[..., None], *arguments: int) -> set[tuple[int, int]]:
            network.heal()
            fault(*arguments)
            dials = {way: python(way[0], DIAL, host_address(way[1])) for way in WAYS}
            return {way for way, dial in dials.items() if dial.wait()}

        for host in HOSTS:
            python(host, LISTEN).stdout.readline()
        assert failed_dials(network.isolate, 1) == {(1, 2), (2, 1), (1, 3), (3, 1)}
        assert failed_dials(network.cut, 1, 2) == {(1, 2), (2, 1)}
        assert failed_dials(network.block_dialling, 1) == {(1, 2), (1, 3)}
        assert failed_dials(network.drop_packets, 1, 3) == {(1, 3), (3, 1)}
        assert failed_dials(network.cut_all) == WAYS
        assert failed_dials(network.lose, 100) == WAYS
        assert failed_dials(network.heal) == set()
