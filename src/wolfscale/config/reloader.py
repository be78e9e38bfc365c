"""A running node or proxy reads its configuration file again at SIGHUP and for `wolfscale reload`."""

import signal
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.common.logs import audit
from wolfscale.config.errors import ConfigError
from wolfscale.config.models import Config
from wolfscale.config.reading import load
from wolfscale.config.reload_socket import NoSlot, Outcome, listen, may_reload, requester
from wolfscale.config.reloading import reloaded
from wolfscale.errors import WolfScaleError

log = logs.logger("wolfscale.config.reload")

ASKED = "a reload was requested"
REFUSED = "a reload was refused"
READ_SECONDS = 10.0
"""A file that cannot be read in this time, as on a hung disk, changes nothing."""
RETRY_SECONDS = 1.0

Apply = Callable[[Config], Awaitable[None]]
"""This function gives a new configuration to the parts that do not look it up.

It raises `WolfScaleError` if some part has yet to take it.
"""


def ignore_hangups() -> None:
    """Keep SIGHUP from ending this process while no `Reloader` runs; call this in the main thread."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)


class Reloader:
    """A reloader owns the configuration of a running process.

    Args:
        config: the configuration with which the process has started.
        source: the file that it was read from; None if a program has made it.
        process: the process in words, for the outcome of a reload.

    Attributes:
        current: the configuration in force.
    """

    def __init__(self, config: Config, source: Path | None, process: str) -> None:
        self.current = config
        self._source = source.absolute() if source is not None else None
        self._process = process
        self._lock = trio.Lock()

    async def run(self, apply: Apply) -> None:
        """Reload on each signal and each request, until cancelled."""
        with trio.open_signal_receiver(signal.SIGHUP) as signals:
            async with trio.open_nursery() as nursery:
                if self._source is not None:
                    nursery.start_soon(self._serve, self._source, apply)
                async for _ in signals:
                    audit.action(ASKED, who="", origin="SIGHUP")
                    await self.reload(apply)

    async def reload(self, apply: Apply) -> Outcome:
        """Read the file, apply the keys that can change, and log and return the outcome."""
        async with self._lock:
            outcome = await self._reload(apply)
        if outcome.problems:
            log.warning(
                "the configuration is wrong, so nothing has changed", reason="; ".join(outcome.problems)
            )
        elif outcome.failure:
            log.warning("the reload has failed", reason=outcome.failure)
        else:
            log.info("reloaded the configuration", applied=" ".join(outcome.applied) or "nothing")
        if outcome.need_restart:
            log.warning("these changed keys need a restart", keys=" ".join(outcome.need_restart))
        return outcome

    async def _reload(self, apply: Apply) -> Outcome:
        if self._source is None:
            return Outcome(process=self._process, failure="the process was not started from a file")
        try:
            with trio.fail_after(READ_SECONDS):
                read = await trio.to_thread.run_sync(load, self._source, abandon_on_cancel=True)
        except ConfigError as error:
            return Outcome(process=self._process, problems=tuple(str(error).splitlines()))
        except trio.TooSlowError:
            failure = f"{self._source} could not be read in {READ_SECONDS:g} s, so nothing has changed"
            return Outcome(process=self._process, failure=failure)
        except Exception as error:
            # No file may end the process that serves the clients.
            log.error("the configuration could not be read", error=error)
            return Outcome(
                process=self._process, failure=f"{self._source} could not be read, so nothing has changed"
            )
        result, failure = reloaded(self.current, read), ""
        self.current = result.config
        try:
            await apply(result.config)
        except WolfScaleError as error:
            failure = str(error)
        return Outcome(
            process=self._process,
            applied=tuple(map(".".join, result.applied)),
            need_restart=tuple(map(".".join, result.need_restart)),
            failure=failure,
        )

    async def _serve(self, source: Path, apply: Apply) -> None:
        try:
            listener = await trio.to_thread.run_sync(listen, source, abandon_on_cancel=True)
        except (NoSlot, OSError) as error:
            log.warning("`wolfscale reload` cannot reach this process: send SIGHUP", reason=str(error))
            return
        with trio.socket.from_stdlib_socket(listener) as requests:
            while True:
                try:
                    connection, _ = await requests.accept()
                except OSError:
                    await trio.sleep(RETRY_SECONDS)  # The process may be out of descriptors.
                    continue
                async with trio.SocketStream(connection) as stream:
                    await self._respond(stream, apply)

    async def _respond(self, stream: trio.SocketStream, apply: Apply) -> None:
        asker = await trio.to_thread.run_sync(requester, stream.socket, abandon_on_cancel=True)
        if may_reload(stream.socket):
            audit.action(ASKED, **asker)
            outcome = await self.reload(apply)
        else:
            audit.refusal(REFUSED, **asker)
            outcome = Outcome(process=self._process, failure="only root and its own user may reload it")
        with suppress(trio.BrokenResourceError), trio.move_on_after(RETRY_SECONDS):
            await stream.send_all(msgspec.json.encode(outcome))
