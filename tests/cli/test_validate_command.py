"""`wolfscale validate` on certificates of the operator's."""

import datetime
from pathlib import Path

import pytest

from tests.support.dated_certificates import ENDS, certificate
from wolfscale.cli import main
from wolfscale.cli.exits import Exit


def validate(directory: Path, certificate: Path, key: Path) -> object:
    """The exit code."""
    config = directory / "wolfscale.toml"
    config.write_text(f'[node]\nid = "db1"\n[proxy]\ntls_cert = "{certificate}"\ntls_key = "{key}"\n')
    with pytest.raises(SystemExit) as ended:
        main(["validate", "--config", str(config)])
    return ended.value.code


def test_certificate_that_ends_soon_is_named_with_its_end(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    ends = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=5)
    due, fine = certificate(tmp_path / "due.pem", ends=ends), certificate(tmp_path / "fine.pem", ends=ENDS)
    assert not validate(tmp_path, due, due)
    assert f"warning: the certificate {due} ends at {ends:%Y-%m-%d}" in capsys.readouterr().out
    assert not validate(tmp_path, fine, fine)
    assert "warning" not in capsys.readouterr().out


def test_key_of_another_certificate_is_told_before_the_node_starts(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    one, other = certificate(tmp_path / "one.pem"), certificate(tmp_path / "other.pem")
    assert validate(tmp_path, one, other) == Exit.USAGE
    assert "the key is another certificate's" in capsys.readouterr().err
