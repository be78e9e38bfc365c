"""Which node `status` asks, and with which token."""

import os
from pathlib import Path

import pytest

from tests.support.statuses import follower
from wolfscale.api.client import Access, Diagnosis
from wolfscale.api.errors import NodeUnreachableError, TokenRefusedError
from wolfscale.api.models import NodeStatus
from wolfscale.cli import main, status
from wolfscale.cli.common.endpoint import access, target
from wolfscale.cli.common.exits import CommandError, Exit


def run(*arguments: str) -> int:
    with pytest.raises(SystemExit) as ended:
        main(["status", *arguments])
    return int(ended.value.code or 0)


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in list(os.environ):
        if name.startswith("WOLFSCALE_"):
            monkeypatch.delenv(name)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("wolfscale.config.reading.SYSTEM_CONFIG", tmp_path / "none")


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, Access]]:
    """What a node that wants the token `right` was asked."""
    asked: list[tuple[str, Access]] = []

    def fetch(endpoint: str, *, access: Access) -> NodeStatus:
        asked.append((endpoint, access))
        if "local" in endpoint or access.token == "right":
            return follower()
        raise TokenRefusedError(endpoint, status=401, token_given=access.token is not None)

    def diagnose(endpoint: str, *, access: Access) -> Diagnosis:
        return Diagnosis(status=fetch(endpoint, access=access), findings=())

    monkeypatch.setattr(status, "fetch_status", fetch)
    monkeypatch.setattr(status, "fetch_diagnosis", diagnose)
    return asked


@pytest.mark.parametrize(
    ("bind_address", "endpoint"),
    [
        ("0.0.0.0:8080", "http://127.0.0.1:8080"),
        (":9000", "http://127.0.0.1:9000"),
        ("[::]:8080", "http://[::1]:8080"),
        ("[fd00::7]:8080", "http://[fd00::7]:8080"),
        ("10.0.0.7:8080", "http://10.0.0.7:8080"),
        ("db1.example:8080", "http://db1.example:8080"),
    ],
)
def test_endpoint_is_where_the_configured_node_can_be_reached(
    tmp_path: Path, bind_address: str, endpoint: str
) -> None:
    config = tmp_path / "wolfscale.toml"
    config.write_text(f'[node]\nid = "a"\n[api]\nbind_address = "{bind_address}"\n')
    assert target(None, config, None, None)[0] == endpoint
    assert target(None, None, None, None)[0] == endpoint
    assert target("http://other:1", config, None, None)[0] == "http://other:1"


def test_endpoint_without_a_configuration_is_the_default_port() -> None:
    assert target(None, None, None, None)[0] == "http://127.0.0.1:8080"


def test_token_beside_a_node_is_the_one_that_allows_what_is_asked(tmp_path: Path) -> None:
    config, data = tmp_path / "wolfscale.toml", tmp_path / "data"
    config.write_text(f'[node]\nid = "a"\ndata_dir = "{data}"\n')
    data.mkdir()
    (data / "api-tokens").write_text("read reader\nwrite writer\nadmin administrator\n")
    assert target(None, config, None, None)[1].token == "reader"
    assert target(None, config, None, None, right="admin")[1].token == "administrator"
    assert access(data / "api-tokens", None, right="write").token == "writer"


def test_endpoint_is_found_by_who_may_not_read_the_secret(tmp_path: Path) -> None:
    (tmp_path / "wolfscale.toml").write_text(
        '[node]\nid = "a"\n[cluster]\nsecret_file = "/nowhere/secret"\n[api]\nbind_address = ":9000"\n'
    )
    assert target(None, None, None, None)[0] == "http://127.0.0.1:9000"


def test_own_node_is_asked_with_its_own_token_and_authority(tmp_path: Path) -> None:
    config = tmp_path / "wolfscale.toml"
    config.write_text(f'[node]\nid = "a"\ndata_dir = "{tmp_path}"\n[api]\ntls = true\n')
    assert target(None, config, None, None) == ("https://127.0.0.1:8080", Access())
    (tmp_path / "api-tokens").write_text("read of-this-node\n")
    (tmp_path / "tls-authority.pem").write_text("")
    own = Access(token="of-this-node", ca_file=tmp_path / "tls-authority.pem")
    assert target(None, config, None, None) == ("https://127.0.0.1:8080", own)
    shared = Access(cluster_ca_file=tmp_path / "tls-authority.pem")
    assert target("http://other:1", config, None, None) == ("http://other:1", shared)


@pytest.mark.parametrize(
    ("content", "only_monitors"),
    [
        ("monitor one prometheus\nadmin two\n", True),
        ("ws_monitor_0123\n", True),
        ("monitor one\nadmin one\n", False),
        ("read one\n", False),
        ("one\n", False),
    ],
)
def test_only_a_known_monitor_token_may_travel_unencrypted(
    tmp_path: Path, content: str, only_monitors: bool
) -> None:
    (tmp_path / "token").write_text(content)
    assert access(tmp_path / "token", None).only_monitors is only_monitors


def test_node_that_serves_no_http_is_named(tmp_path: Path) -> None:
    (tmp_path / "wolfscale.toml").write_text('[node]\nid = "a"\n[api]\nenabled = false\n')
    with pytest.raises(CommandError, match="serves no HTTP"):
        target(None, None, None, None)[0]


def test_endpoint_may_stand_in_the_environment(
    monkeypatch: pytest.MonkeyPatch, asked: list[tuple[str, Access]]
) -> None:
    monkeypatch.setenv("WOLFSCALE_ENDPOINT", "http://local:1")
    assert run() == 0
    assert asked[0][0] == "http://local:1"


def test_unusable_endpoint_is_a_mistake_of_the_command_line(capsys: pytest.CaptureFixture[str]) -> None:
    assert run("--endpoint", "db1") == Exit.USAGE
    assert "write http://HOST:PORT" in capsys.readouterr().err


def test_file_without_a_certificate_is_a_mistake_of_the_command_line(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "ca.pem").touch()
    assert run("-e", "https://127.0.0.1:1", "--ca-file", str(tmp_path / "ca.pem")) == Exit.USAGE
    error = capsys.readouterr().err
    assert "ca.pem holds no certificate" in error
    assert "tls-authority.pem" in error


def test_token_of_the_environment_is_sent(
    monkeypatch: pytest.MonkeyPatch, asked: list[tuple[str, Access]]
) -> None:
    monkeypatch.setenv("WOLFSCALE_TOKEN", "right\n")
    assert run("-e", "http://there:1") == 0


@pytest.mark.parametrize(
    "content",
    [
        "right\n",
        "# of db1\nread right\nwrite other\n",
        "admin more\nread right\n",
        "\ufeffwrite right # ours\r\n",
    ],
)
def test_token_is_found_in_its_file(
    tmp_path: Path, asked: list[tuple[str, Access]], content: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("WOLFSCALE_TOKEN", "wrong")
    (tmp_path / "token").write_text(content)
    assert run("-e", "http://there:1", "--token-file", str(tmp_path / "token")) == 0


@pytest.mark.parametrize("content", ["", "# nothing\n", "two words\n", "one\ntwo\n", "gr\u00fcn\n"])
def test_file_without_a_token_is_refused(
    tmp_path: Path, content: str, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "token").write_text(content)
    assert run("-e", "http://there:1", "--token-file", str(tmp_path / "token")) == Exit.USAGE
    assert "holds no token" in capsys.readouterr().err


def test_token_file_in_another_encoding_is_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "token").write_bytes("read right\r\n".encode("utf-16"))
    assert run("-e", "http://there:1", "--token-file", str(tmp_path / "token")) == Exit.USAGE
    assert "save the file as UTF-8" in capsys.readouterr().err


def test_variable_without_a_token_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WOLFSCALE_TOKEN", "a b")
    with pytest.raises(CommandError, match="does not hold a valid token"):
        access(None, None)


@pytest.mark.parametrize("watch", [[], ["--watch"], ["--watch", "--json"]])
def test_refused_token_says_where_the_right_one_is(
    asked: list[tuple[str, Access]], watch: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert run("-e", "http://there:1", *watch) == Exit.REFUSED
    error = capsys.readouterr().err
    assert "http://there:1 requires a token" in error
    assert "--token-file" in error
    assert "api-tokens" in error


def test_missing_token_file_is_a_mistake_of_the_command_line(tmp_path: Path) -> None:
    assert run("-e", "http://there:1", "--token-file", str(tmp_path / "none")) == Exit.USAGE


def test_watched_node_is_shown_each_time_in_a_pipe(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    terms = iter([1, 2])

    def diagnose(endpoint: str, *, access: Access) -> Diagnosis:
        for term in terms:
            return Diagnosis(status=follower().model_copy(update={"term": term}), findings=())
        raise KeyboardInterrupt

    monkeypatch.setattr(status, "fetch_diagnosis", diagnose)
    monkeypatch.setattr(status, "_WATCH_SECONDS", 0)
    assert run("-e", "http://there:1", "--watch") == 0
    out = capsys.readouterr().out
    assert "term 1, " in out
    assert "term 2, " in out


def test_watched_node_that_does_not_respond_is_asked_again(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    responses = iter([None, follower(), KeyboardInterrupt])

    def fetch(endpoint: str, *, access: Access) -> NodeStatus:
        response = next(responses)
        if response is None:
            raise NodeUnreachableError(endpoint, "Connection refused")
        if isinstance(response, NodeStatus):
            return response
        raise response

    monkeypatch.setattr(status, "fetch_status", fetch)
    monkeypatch.setattr(status, "_WATCH_SECONDS", 0)
    assert run("-e", "http://there:1", "--watch", "--json") == 0
    shown = capsys.readouterr()
    assert NodeStatus.model_validate_json(shown.out) == follower()
    assert "Connection refused" in shown.err
