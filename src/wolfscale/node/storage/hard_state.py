"""A member stores its term and vote on disk, since forgetting them could let it vote twice in one term."""

import struct
from pathlib import Path

from wolfscale.raft.types import HardState, NodeId, Term
from wolfscale.wal import Files, StableFile, WalCorrupt

FILE_NAME = "hard-state"

_MAGIC = b"WolfHST\n"
_TERM_AND_VOTED = struct.Struct("<Q?")


class HardStateFile:
    """The hard-state file holds the term and vote and is replaced atomically, by one thread at a time."""

    def __init__(self, files: Files, directory: Path) -> None:
        self._file = StableFile(files, directory / FILE_NAME, magic=_MAGIC)

    @property
    def path(self) -> Path:
        """Return the path of the hard-state file."""
        return self._file.path

    def read(self) -> HardState | None:
        """Return the durable term and vote, or None if the file does not exist.

        Raises:
            WalCorrupt: the file is damaged.
            OSError: the file cannot be read.
        """
        payload = self._file.read()
        return None if payload is None else _decode(payload, self.path)

    def write(self, hard_state: HardState) -> None:
        """Replace the stored term and vote; the new values are durable on return.

        Raises:
            WalFull, WalWriteFailed: the file keeps the old term and vote.
            WalSyncFailed: the file has either the old or the new term and vote.
        """
        self._file.write(_encode(hard_state))


def _encode(hard_state: HardState) -> bytes:
    vote = hard_state.vote
    return _TERM_AND_VOTED.pack(hard_state.term, vote is not None) + (vote or "").encode()


def _decode(payload: bytes, path: Path) -> HardState:
    try:
        term, voted = _TERM_AND_VOTED.unpack_from(payload)
        vote = payload[_TERM_AND_VOTED.size :].decode()
    except (struct.error, UnicodeDecodeError) as error:
        raise WalCorrupt(path, 0, "it does not hold a valid term and vote") from error
    return HardState(term=Term(term), vote=NodeId(vote) if voted else None)
