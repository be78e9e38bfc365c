"""`wolfscale validate` on certificates of the operator's, and on MariaDB's options."""

import datetime
import re
from pathlib import Path

import pytest

from tests.support.dated_certificates import ENDS, certificate
from tests.support.mariadb import ScratchMariaDB, ScratchMariaDBError
from wolfscale.cli import main
from wolfscale.cli.common.exits import Exit
from wolfscale.replication.mariadb.server.managed import DATA_NAME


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
    assert f"warning: the certificate {due} expires at {ends:%Y-%m-%d}" in capsys.readouterr().out
    assert not validate(tmp_path, fine, fine)
    assert "warning" not in capsys.readouterr().out


def test_key_of_another_certificate_is_told_before_the_node_starts(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    one, other = certificate(tmp_path / "one.pem"), certificate(tmp_path / "other.pem")
    assert validate(tmp_path, one, other) == Exit.USAGE
    assert "the key belongs to another certificate" in capsys.readouterr().err


def named_options(directory: Path, capsys: pytest.CaptureFixture[str], keys: str) -> list[str]:
    config = directory / "wolfscale.toml"
    config.write_text(f'[node]\nid = "db1"\ndata_dir = "{directory}"\n{keys}')
    with pytest.raises(SystemExit):
        main(["validate", "--config", str(config)])
    output = capsys.readouterr().out
    assert "is valid" in output
    return re.findall(r"^(?:warning|note): [^:]+", output, re.MULTILINE)


@pytest.mark.mariadb
@pytest.mark.parametrize(
    ("options", "keys", "named"),
    [
        ("--local-infile=0 --wait-timeout=60 --skip-name-resolve", "", []),
        ("--require-secure-transport", "", []),
        (
            "--require_secure_transport=1",
            "[proxy]\ntls = false\n[api]\nallow_unencrypted_tokens = true",
            ["warning: require_secure_transport"] * 2,
        ),
        ("--tls-version=TLSv1.3", "", ["note: tls_version"]),
        ("--secure-timestamp=yes --skip-networking", "", ["note: skip_networking", "note: secure_timestamp"]),
        ("--max-connect-errors=3 --connect-timeout=10", "", ["note: max_connect_errors"]),
        ("--skip-ssl --ssl-crl=/dev/null", "", ["note: ssl", "warning: ssl_crl"]),
        ("--proxy-protocol-networks=10.0.0.0/8", "", ["note: proxy_protocol_networks"]),
        ("--max-allowed-packet=16M", "", ["note: max_allowed_packet"]),
        ("--max-allowed-packet=1G", "", []),
        ("--skip-session-track-schema", "", ["note: session_track_schema"]),
    ],
)
def test_options_that_act_otherwise_in_a_cluster_are_named(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], options: str, keys: str, named: list[str]
) -> None:
    assert named_options(tmp_path, capsys, f"[database]\noptions = {options.split()}\n{keys}") == named


@pytest.mark.mariadb
@pytest.mark.parametrize(
    ("option", "said"),
    [
        ("--innodb-bufer-pool-size=1G", "bufer"),
        ("--sql-mode=WRONG", "WRONG"),
        ("--innodb-flush-method=wrong", "innodb-flush-method"),
        ("--default-storage-engine=Missing", "Missing"),
        ("--init-file=/missing/init.sql", "/missing/init.sql"),
        ("--ssl-cert=/missing/server.pem", "/missing/server.pem"),
    ],
)
def test_option_with_which_mariadb_does_not_start_is_an_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], option: str, said: str
) -> None:
    with pytest.raises(ScratchMariaDBError), ScratchMariaDB(arguments=[option]):
        pass
    config = tmp_path / "wolfscale.toml"
    config.write_text(f'[node]\nid = "db1"\ndata_dir = "{tmp_path}"\n[database]\noptions = ["{option}"]\n')
    with pytest.raises(SystemExit) as ended:
        main(["validate", "--config", str(config)])
    output = capsys.readouterr()
    assert ended.value.code == Exit.USAGE
    assert said in output.err
    assert "is valid" not in output.out
    assert list(tmp_path.iterdir()) == [config]


@pytest.mark.mariadb
def test_option_of_a_plugin_that_is_installed_in_the_data_is_no_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    keys = '[database]\noptions = ["--server-audit-logging=OFF"]\n'
    with ScratchMariaDB() as server:
        (tmp_path / DATA_NAME).symlink_to(server.execute("SELECT @@datadir")[0][0])
        server.execute("INSTALL SONAME 'server_audit'")
        # No other process can read mysql.plugin until the server has closed the changed table.
        assert named_options(tmp_path, capsys, keys) == ["warning: MariaDB's options were not checked"]
        server.execute("FLUSH TABLES")
        assert named_options(tmp_path, capsys, keys) == []


@pytest.mark.mariadb
def test_options_of_an_external_server_are_read_from_its_files(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "my.cnf"
    file.write_text(
        f"[mariadbd]\ndatadir = {tmp_path}\nplugin_load_add = password_reuse_check\nsecure_timestamp = YES\n"
    )
    keys = (
        f'[database]\nhost = "127.0.0.1"\npassword = "secret"\noptions = ["--defaults-file={file}"]\n'
        'start_command = "true"\nstop_command = "true"\nkill_command = "true"\n'
    )
    named = named_options(tmp_path, capsys, keys)
    assert named == ["warning: password_reuse_check", "warning: secure_timestamp"]


def clear_places(directory: Path, capsys: pytest.CaptureFixture[str], keys: str) -> set[str]:
    """The places that are listed, relative to the node's data directory."""
    config = directory / "wolfscale.toml"
    config.write_text(f'[node]\nid = "db1"\ndata_dir = "{directory}"\n[database]\n{keys}')
    with pytest.raises(SystemExit):
        main(["validate", "--config", str(config)])
    listed = (
        capsys.readouterr()
        .out.partition("hold rows of encrypted tables in clear:\n")[2]
        .partition("a witness's log")[0]
    )
    return {line.strip().partition(": ")[0].removeprefix(f"{directory}/") for line in listed.splitlines()}


KEYS = ["--plugin-load-add=file_key_management", "--file-key-management-filename=/etc/mysql/keys"]


@pytest.mark.mariadb
def test_files_in_clear_are_listed_unless_an_option_encrypts_them(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert not clear_places(tmp_path, capsys, 'options = ["--general-log"]')
    always = {"wal/", "replaced-rows/", "backup/", "server/*.err", "mysql/", "mysql/mysql/column_stats.*"}
    always |= {"mysql/binlog-cluster.*", "mysql/relay-wolfscale.*"}
    options = [*KEYS, "--innodb-undo-tablespaces=3", "--encrypt-binlog"]
    others = {"mysql/ib_logfile*", "mysql/ibdata1", "mysql/undo*", "mysql/ibtmp1", "server/tmp/"}
    assert clear_places(tmp_path, capsys, f"options = {options}") == always | others
    options += ["--innodb-encrypt-log", "--innodb-encrypt-tables", "--innodb-encryption-threads=1"]
    options += ["--innodb-encrypt-temporary-tables", "--encrypt-tmp-files", "--encrypt-tmp-disk-tables"]
    options += ["--aria-encrypt-tables"]
    assert clear_places(tmp_path, capsys, f"options = {options}") == always | {"mysql/aria_log.*"}


@pytest.mark.mariadb
def test_files_in_clear_of_an_external_server_are_where_its_options_put_them(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("data", "a", "b"):
        (tmp_path / name).mkdir()
    lines = [f"datadir={tmp_path}/data", f"tmpdir={tmp_path}/a:{tmp_path}/b", f"log_error={tmp_path}/errors"]
    lines += ["slow_query_log", "slow_query_log_file=slow.log", "log_output=FILE,TABLE"]
    file = tmp_path / "my.cnf"
    file.write_text("\n".join(["[mariadbd]", *lines, *(key.removeprefix("--") for key in KEYS), ""]))
    keys = (
        f'host = "127.0.0.1"\npassword = "secret"\noptions = ["--defaults-file={file}"]\n'
        f'socket = "{tmp_path}/socket"\n'
        'start_command = "true"\nstop_command = "true"\nkill_command = "true"\n'
    )
    expected = {
        "wal/",
        "data/binlog-cluster.*",
        "a/",
        "b/",
        "errors.err",
        "data/slow.log",
        "data/mysql/slow_log.CSV",
    }
    assert clear_places(tmp_path, capsys, keys) >= expected


@pytest.mark.mariadb
@pytest.mark.parametrize("is_tested", [True, False])
def test_untested_series_gets_a_note_and_stays_valid(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, is_tested: bool
) -> None:
    if not is_tested:
        monkeypatch.setattr("wolfscale.mysql.mariadb_versions.TESTED_SERIES", ((10, 4), (10, 5)))
    config = tmp_path / "wolfscale.toml"
    config.write_text(f'[node]\nid = "db1"\ndata_dir = "{tmp_path}"\n')
    with pytest.raises(SystemExit) as ended:
        main(["validate", "--config", str(config)])
    assert not ended.value.code
    notes = re.findall(r"note: WolfScale was tested with MariaDB (.*), but not", capsys.readouterr().out)
    assert notes == ([] if is_tested else ["10.4 and 10.5"])
