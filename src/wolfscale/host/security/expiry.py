"""This module describes the operator's certificates that a process has loaded, and warns before they expire.

The cluster's own certificates never expire.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

import msgspec
from cryptography import x509

from wolfscale.common import logs
from wolfscale.common.reports.wording import shown_time
from wolfscale.common.tasks.timers import sleep_aligned

log = logs.logger("wolfscale.certificate_expiry")

_DAY = 86400.0
_WARN_SECONDS = 30 * _DAY
_WARN_SHARE = 0.25
"""Warnings start with at most this share of the lifetime left, since automatic renewal happens at a third."""
POLL_SECONDS = 2.0
"""Each process checks its files this often, so that an idle one holds the same as the others."""


class Loaded(msgspec.Struct, frozen=True, kw_only=True):
    """This record describes what a process has loaded from a file of certificates.

    Attributes:
        file: the file's path.
        subject: the subject of its first certificate; empty if it cannot be read.
        serial: the serial number of that certificate, in hexadecimal.
        ends: the earliest expiry of its certificates, in seconds since 1970; 0 if they cannot be read.
        due: the time by which that certificate should have been replaced, in seconds since 1970.
        refusal: the reason why the file's present content is not loaded; empty if it is.
    """

    file: str
    subject: str = ""
    serial: str = ""
    ends: float = 0.0
    due: float = 0.0
    refusal: str = ""


class Renewable(Protocol):
    """This object uses an operator's certificates, and loads them again when their files change."""

    @property
    def loaded(self) -> Sequence[Loaded]:
        """Describe the certificates that are in use."""

    async def refresh(self) -> None:
        """Take up renewed files if they are usable, and log the outcome."""


def described(path: Path, content: bytes, refusal: str = "") -> Loaded:
    """Describe the certificates that were read from a file."""
    try:
        certificates = x509.load_pem_x509_certificates(content)
        subject = certificates[0].subject.rfc4514_string()
    except ValueError:
        return Loaded(file=str(path), refusal=refusal)  # OpenSSL knows further formats.
    soonest = min(certificates, key=lambda each: each.not_valid_after_utc)
    begins, ends = soonest.not_valid_before_utc.timestamp(), soonest.not_valid_after_utc.timestamp()
    return Loaded(
        file=str(path),
        subject=subject,
        serial=f"{certificates[0].serial_number:X}",
        ends=ends,
        due=ends - min(_WARN_SECONDS, _WARN_SHARE * (ends - begins)),
        refusal=refusal,
    )


class CertificateWatch:
    """The watch has renewed certificates loaded, and warns at once and then daily of one that is due.

    Args:
        users: the objects that use an operator's certificates.
        clock: a function that returns the seconds since 1970.
    """

    def __init__(self, users: Sequence[Renewable], clock: Callable[[], float] = time.time) -> None:
        self._users = users
        self._clock = clock
        self._repetitions: defaultdict[str, logs.Repetition] = defaultdict(lambda: logs.Repetition(_DAY))

    async def look(self) -> tuple[Loaded, ...]:
        """Check the files, log any due warnings, and return what is loaded."""
        for user in self._users:
            await user.refresh()
        found = tuple(dict.fromkeys(each for user in self._users for each in user.loaded))
        now = self._clock()
        for each in found:
            event = "a certificate has expired" if now >= each.ends else "a certificate expires soon"
            if each.ends and now >= each.due and self._repetitions[each.file].times((event, each.ends)):
                log.warning(event, certificate=each.file, ends=shown_time(each.ends))
        return found

    async def run(self) -> None:
        """Check the files until cancelled."""
        while True:
            await self.look()
            await sleep_aligned(POLL_SECONDS)


async def keep_renewed(users: Sequence[Renewable]) -> None:
    """Have renewed certificates loaded until cancelled, in a process whose node gives the warnings."""
    while True:
        for user in users:
            await user.refresh()
        await sleep_aligned(POLL_SECONDS)
