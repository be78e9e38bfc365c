"""Words about certificates of the operator's that expire."""

import datetime
from pathlib import Path

import pytest

from tests.support.dated_certificates import ENDS, certificate
from wolfscale.host.security.expiry import Expiry, ExpiryWatch, expiries

DAY = 86400.0


def test_first_certificate_to_expire_is_in_front(tmp_path: Path) -> None:
    later = certificate(tmp_path / "a.pem", ends=ENDS + datetime.timedelta(days=9))
    sooner = certificate(tmp_path / "b.pem")
    ends = ENDS.timestamp()
    assert expiries([later, sooner])[0] == Expiry(ends=ends, due=ends - 30 * DAY, path=sooner)
    assert expiries([]) == []


def test_certificate_that_is_renewed_often_is_due_later(tmp_path: Path) -> None:
    [weekly] = expiries([certificate(tmp_path / "a.pem", days=8)])
    assert weekly.due == ENDS.timestamp() - 2 * DAY


def test_certificate_that_cannot_be_read_is_none(tmp_path: Path) -> None:
    (tmp_path / "broken.pem").write_text("no certificate")
    assert expiries([tmp_path / "broken.pem", tmp_path / "absent.pem"]) == []


def test_log_names_each_certificate_that_is_due_with_its_end(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    now = ENDS.timestamp() - 31 * DAY
    due, fine = certificate(tmp_path / "a.pem"), certificate(tmp_path / "b.pem", days=4)
    watch = ExpiryWatch((due, fine), clock=lambda: now)
    assert watch.look() is not None
    assert not caplog.records
    now += 2 * DAY
    watch.look()
    watch.look()
    [record] = caplog.records
    assert record.getMessage() == "a certificate expires soon"
    assert record.__dict__["wolfscale_fields"] == {"certificate": due, "ends": "2030-05-01 00:00 UTC"}
    now = ENDS.timestamp()
    watch.look()
    assert [each.getMessage() for each in caplog.records[1:]] == ["a certificate has expired"] * 2
