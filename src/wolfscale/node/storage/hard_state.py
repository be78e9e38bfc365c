"""A member's term and vote on the disk: what it must never forget, or it could vote twice in one term."""

import struct
from pathlib import Path

from wolfscale.raft.types import HardState, NodeId, Term
from wolfscale.wal import Files, StableFile, WalCorrupt

FILE_NAME = "hard-state"

_MAGIC = b"WolfHST\n"
_TERM_AND_VOTED = struct.Struct("<Q?")


class HardStateFile:
    """The term and vote, replaced as a whole. One thread at a time may write."""

    def __init__(self, files: Files, directory: Path) -> None:
        self._file = StableFile(files, directory / FILE_NAME, magic=_MAGIC)

    @property
    def path(self) -> Path:
        """Where it is."""
        return self._file.path

    def read(self) -> HardState | None:
        """The durable term and vote; None when there is no such file.

        Raises:
            WalCorrupt: the file is damaged.
            OSError: it cannot be read.
        """
        payload = self._file.read()
        return None if payload is None else _decode(payload, self.path)

    def write(self, hard_state: HardState) -> None:
        """Replace them; durable on return.

        Raises:
            WalFull, WalWriteFailed: the old ones stand.
            WalSyncFailed: the old or the new ones stand.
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
        raise WalCorrupt(path, 0, "this is no term and vote") from error
    return HardState(term=Term(term), vote=NodeId(vote) if voted else None)
