"""This process runs the functions that the lines of its input name, as a node's child or as a service."""

import re
import sys
import threading

import trio
import trio.testing

from wolfscale.host.watchdog.beating import as_child
from wolfscale.host.watchdog.service import as_service


def endless_loop():
    while True:
        pass


def endless_match():
    """Keep the interpreter lock."""
    re.match(r"(a+)+b", "a" * 100)


def deadlock():
    threading.Event().wait()


async def main():
    async for line in trio.lowlevel.FdStream(0):
        await trio.testing.wait_all_tasks_blocked()
        print(flush=True)
        if name := line.decode().strip():
            globals()[name]()


if __name__ == "__main__":
    trio.run(as_child if sys.argv[1:] else as_service, main)
