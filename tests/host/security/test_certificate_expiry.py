"""Words about certificates of the operator's that expire."""

import datetime

from tests.support.dated_certificates import ENDS, certificate
from wolfscale.host.security.certificates import GivenCertificate
from wolfscale.host.security.expiry import CertificateWatch, Loaded, described

DAY = 86400.0


def test_file_of_several_certificates_is_named_by_the_first_and_ends_with_the_soonest(tmp_path):
    later = certificate(tmp_path / "a.pem", ends=ENDS + datetime.timedelta(days=9)).read_bytes()
    both = described(tmp_path, later + certificate(tmp_path / "b.pem").read_bytes())
    assert (both.ends, both.due) == (ENDS.timestamp(), ENDS.timestamp() - 30 * DAY)
    assert (both.subject, both.serial) == ("CN=node-1", described(tmp_path, later).serial)


def test_certificate_that_is_renewed_often_is_due_later(tmp_path):
    weekly = described(tmp_path, certificate(tmp_path / "a.pem", days=8).read_bytes())
    assert weekly.due == ENDS.timestamp() - 2 * DAY


def test_certificate_that_cannot_be_read_has_no_end(tmp_path):
    assert described(tmp_path, b"no certificate") == Loaded(file=str(tmp_path))


async def test_log_names_each_certificate_that_is_due_with_its_end(tmp_path, caplog):
    now = ENDS.timestamp() - 31 * DAY
    due, fine = certificate(tmp_path / "a.pem"), certificate(tmp_path / "b.pem", days=4)
    watch = CertificateWatch([GivenCertificate(path, path) for path in (due, fine)], clock=lambda: now)
    assert len(await watch.look()) == 2
    assert not caplog.records
    now += 2 * DAY
    await watch.look()
    await watch.look()
    [record] = caplog.records
    assert record.getMessage() == "a certificate expires soon"
    assert record.__dict__["wolfscale_fields"] == {"certificate": str(due), "ends": "2130-05-01 00:00 UTC"}
    now = ENDS.timestamp()
    await watch.look()
    assert [each.getMessage() for each in caplog.records[1:]] == ["a certificate has expired"] * 2
