"""A member stores its log's history, since the log shows neither its purged terms nor its commit index.

The file is written beside the commits, which never wait for it. An old or missing file only hides a conflict
with a peer, and never feigns one.
"""

from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.raft.errors import BadMessage
from wolfscale.raft.history import History, decode_history, encode_history
from wolfscale.wal import Files, StableFile, WalError

log = logs.logger("wolfscale.node.history")

FILE_NAME = "history"

_MAGIC = b"WolfHIS\n"


class HistoryFile:
    """The history file lies in the log's directory, so that it is deleted with the log.

    Args:
        files: the file system.
        directory: the log's directory.
        synced: False if the log is not synced. A power cut may then take committed entries from a majority,
            so no commit index is stored.

    Attributes:
        stored: the file's content; an empty history if the file is missing or damaged.
    """

    def __init__(self, files: Files, directory: Path, *, synced: bool) -> None:
        self._file = StableFile(files, directory / FILE_NAME, magic=_MAGIC)
        self._synced = synced
        self._lock = trio.StrictFIFOLock()
        self._failures = logs.Repetition()
        self.stored = History()
        try:
            if payload := self._file.read():
                self.stored = decode_history(payload)
        except WalError, BadMessage:
            log.warning("the log's history is damaged, and is rebuilt from the log", path=self._file.path)

    async def write(self, history: History) -> None:
        """Store a history if it has changed; a failure is only logged, since the log's writer acts on it."""
        if not self._synced:
            history = History(starts=history.starts)
        async with self._lock:
            if history == self.stored:
                return
            try:
                await trio.to_thread.run_sync(self._file.write, encode_history(history))
            except WalError as error:
                if times := self._failures.times(""):
                    log.warning("the log's history cannot be written", reason=str(error), times=times)
            else:
                self.stored = history
