"""Tests slow processes down by stopping them again and again."""

import signal

import trio

from wolfscale.demo.processes import send_signal


async def stop_for(pids, seconds):
    """Stop processes for a time; they continue even if the task is cancelled."""
    send_signal(pids, signal.SIGSTOP)
    try:
        await trio.sleep(seconds)
    finally:
        send_signal(pids, signal.SIGCONT)
