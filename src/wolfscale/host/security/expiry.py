"""This module finds out when an operator's certificates expire, and logs a warning in good time.

The cluster's own certificates never expire.
"""

import datetime
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

import trio
from cryptography import x509

from wolfscale.common import logs

log = logs.logger("wolfscale.certificate_expiry")

_DAY = 86400.0
_WARN_SECONDS = 30 * _DAY
_WARN_SHARE = 0.25
"""Warnings start with at most this share of the lifetime left, since automatic renewal happens at a third."""
_POLL_SECONDS = 3600.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Expiry:
    """An expiry says when a certificate's validity ends.

    Attributes:
        ends: the time at which the certificate expires, in seconds since 1970.
        due: the time by which the certificate should have been replaced, in seconds since 1970.
        path: the certificate's file.
    """

    ends: float
    due: float
    path: Path


def expiries(files: Iterable[Path]) -> list[Expiry]:
    """Return the earliest expiry of each certificate file, soonest first."""
    found = []
    for path in files:
        try:
            certificates = x509.load_pem_x509_certificates(path.read_bytes())
        except (OSError, ValueError) as error:
            log.debug("a certificate cannot be read", path=path, reason=str(error))
            continue
        found.append(min((_expiry(each, path) for each in certificates), key=_ends))
    return sorted(found, key=_ends)


def _ends(expiry: Expiry) -> float:
    return expiry.ends


def _expiry(certificate: x509.Certificate, path: Path) -> Expiry:
    # The attributes with a time zone exist since cryptography 42.
    begins: datetime.datetime = certificate.not_valid_before_utc
    ends: datetime.datetime = certificate.not_valid_after_utc
    warned = min(_WARN_SECONDS, _WARN_SHARE * (ends - begins).total_seconds())
    return Expiry(ends=ends.timestamp(), due=ends.timestamp() - warned, path=path)


def shown_time(seconds: float) -> str:
    """Format a Unix time for people to read, in UTC so that it is the same on every machine."""
    return f"{datetime.datetime.fromtimestamp(seconds, datetime.UTC):%Y-%m-%d %H:%M} UTC"


class ExpiryWatch:
    """The watch logs a warning, at once and then daily, for a certificate that expires soon or has expired.

    Args:
        files: the certificate files.
        clock: a function that returns the seconds since 1970.
    """

    def __init__(self, files: Iterable[Path], clock: Callable[[], float] = time.time) -> None:
        self._repetitions = {path: logs.Repetition(quiet_seconds=_DAY) for path in files}
        self._clock = clock

    def look(self) -> Expiry | None:
        """Check the certificate files, log any due warnings, and return the soonest expiry or None."""
        found = expiries(self._repetitions)
        now = self._clock()
        for expiry in found:
            event = "a certificate has expired" if now >= expiry.ends else "a certificate expires soon"
            if now >= expiry.due and self._repetitions[expiry.path].times((event, expiry)):
                log.warning(event, certificate=expiry.path, ends=shown_time(expiry.ends))
        return found[0] if found else None

    async def run(self) -> None:
        """Check the certificate files every hour, until cancelled."""
        while True:
            await trio.to_thread.run_sync(self.look, abandon_on_cancel=True)
            await trio.sleep(_POLL_SECONDS)
