"""A network of test hosts: a network namespace for each, and one for the bridge that joins them.

Faults are nftables rules on the bridge, so a host sees only that packets do not arrive. The namespaces have
no names and no link to the machine's own network. They end with the process that made them.
"""

import itertools
import socket
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

import trio

from tests.support import delay_line, port_relay
from wolfscale.demo.plan import FIRST_OUTGOING_PORT, LOOPBACK

_BRIDGE = 0
"""The number of the bridge's namespace; those of hosts count from 1."""
_CHAIN = "bridge faults forward"


def host_address(number: int) -> str:
    """Return a host's address, from a range that RFC 5737 keeps out of real networks."""
    return f"192.0.2.{number}"


class Network:
    """A network whose faults add up until `heal`.

    Args:
        ports: for each host by its number, the ports of its loopback that the machine's loopback leads to,
            whatever the faults are.
    """

    def __init__(self, ports: Mapping[int, Sequence[int]]) -> None:
        self._hosts = tuple(ports)
        self._holders: dict[int, int] = {}
        with ExitStack() as self._stack:
            self._add_namespace(_BRIDGE, ())
            self._ip(_BRIDGE, "link add bridge0 up type bridge")
            self._nft(
                "add table bridge faults", f"add chain {_CHAIN} {{ type filter hook forward priority 0; }}"
            )
            for number in self._hosts:
                self._add_host(number, ports[number])
            self._stack = self._stack.pop_all()

    def close(self) -> None:
        """Give the namespaces up; each is gone when nothing runs in it any more."""
        self._stack.close()

    def namespace(self, number: int) -> Path:
        """Return a host's namespace, for setns(2) or `nsenter --net=`."""
        return Path(f"/proc/{self._holders[number]}/ns/net")

    def move_away(self, numbers: Sequence[int], round_trip_seconds: float) -> None:
        """Move these hosts to a second bridge, which a slow link joins to the first."""
        program = [sys.executable, "-I", "-S", delay_line.__file__, "near", "far"]
        line = subprocess.Popen(
            ["nsenter", f"--net={self.namespace(_BRIDGE)}", *program, str(round_trip_seconds / 2)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            process_group=0,
        )
        self._stack.enter_context(line)
        self._stack.callback(line.kill)
        if line.stdout is None or not line.stdout.readline():
            raise OSError("no tap devices could be made: see the error above")
        self._ip(
            _BRIDGE,
            "link add bridge1 up type bridge",
            "link set near master bridge0 up",
            "link set far master bridge1 up",
            *(f"link set host{number} master bridge1" for number in numbers),
        )

    # Faults

    def isolate(self, *numbers: int) -> None:
        """Cut these hosts off from all others; they still reach each other."""
        self._cut(itertools.product(numbers, self._others(*numbers)))

    def cut(self, one: int, other: int) -> None:
        """Cut two hosts off from each other only."""
        self._cut([(one, other)])

    def cut_all(self) -> None:
        """Cut every host off from every other."""
        self._cut(itertools.combinations(self._hosts, 2))

    def block_dialling(self, source: int, *targets: int) -> None:
        """Let a host dial none of the targets (default: all others), while they can still dial it.

        Like a firewall, this also silences the connections that the host has dialled before.
        """
        pairs = [(source, target) for target in targets or self._others(source)]
        self._drop(pairs, f"tcp sport >= {FIRST_OUTGOING_PORT}")

    def block_new_connections(self, source: int, *targets: int) -> None:
        """Let a host make no connection to the targets, while those that it has made continue."""
        self._drop(((source, target) for target in targets), "tcp flags & (syn | ack) == syn")

    def drop_packets(self, source: int, *targets: int) -> None:
        """Drop what a host sends to the targets (default: all others), but not what they send to it."""
        self._drop((source, target) for target in targets or self._others(source))

    def lose(self, percent: int) -> None:
        """Drop this share of all packets, at random."""
        self._drop(itertools.permutations(self._hosts, 2), f"numgen random mod 100 >= {100 - percent}")

    async def flap(self, number: int, seconds: Iterable[tuple[float, float]]) -> None:
        """For each pair of durations, isolate a host for the first, and heal all faults for the second."""
        for cut_seconds, healed_seconds in seconds:
            self.isolate(number)
            await trio.sleep(cut_seconds)
            self.heal()
            await trio.sleep(healed_seconds)

    def heal(self) -> None:
        """End all faults."""
        self._nft(f"flush chain {_CHAIN}")

    def _others(self, *numbers: int) -> list[int]:
        return [host for host in self._hosts if host not in numbers]

    def _cut(self, pairs: Iterable[tuple[int, int]]) -> None:
        self._drop(way for pair in pairs for way in (pair, pair[::-1]))

    def _drop(self, ways: Iterable[tuple[int, int]], condition: str = "") -> None:
        rule = f"add rule {_CHAIN} ip saddr {{}} ip daddr {{}} {condition} drop"
        self._nft(*(rule.format(host_address(source), host_address(target)) for source, target in ways))

    # Namespaces

    def _add_host(self, number: int, ports: Sequence[int]) -> None:
        self._add_namespace(number, ports)
        self._ip(
            _BRIDGE,
            f"link add host{number} type veth peer name eth0 netns {self._holders[number]}",
            f"link set host{number} master bridge0 up",
        )
        self._ip(
            number, "link set lo up", f"address add {host_address(number)}/24 dev eth0", "link set eth0 up"
        )

    def _add_namespace(self, number: int, ports: Sequence[int]) -> None:
        with ExitStack() as listeners:
            descriptors = [
                listeners.enter_context(socket.create_server((LOOPBACK, port))).fileno() for port in ports
            ]
            holder = subprocess.Popen(
                ["unshare", "--net", sys.executable, "-I", "-S", port_relay.__file__, *map(str, descriptors)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                pass_fds=descriptors,
                process_group=0,
            )
        self._stack.enter_context(holder)
        self._stack.callback(holder.kill)
        # Until it says so, the process may still be in the machine's own namespace.
        if holder.stdout is None or not holder.stdout.readline():
            raise OSError("no network namespace could be made: see the error of unshare above")
        self._holders[number] = holder.pid

    def _ip(self, number: int, *commands: str) -> None:
        self._run(number, ["ip", "-batch", "-"], commands)

    def _nft(self, *commands: str) -> None:
        """Run commands on the bridge, as one transaction."""
        self._run(_BRIDGE, ["nft", "--file", "-"], commands)

    def _run(self, number: int, program: Sequence[str], commands: Sequence[str]) -> None:
        script = "".join(f"{command}\n" for command in commands)
        subprocess.run(
            ["nsenter", f"--net={self.namespace(number)}", *program], input=script, text=True, check=True
        )
