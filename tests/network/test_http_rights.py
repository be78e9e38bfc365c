"""Every route is asked with every right, by every kind of local user, and from another host."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.network import http_node
from tests.network.http_hosts import OTHER_USER, curl, on_host
from tests.network.http_node import NODE_USER
from tests.support.network import Network, host_address
from tests.support.paths import ROOT
from tests.support.requirements import Requirement
from wolfscale.api.serving.scopes import RULES
from wolfscale.api.tokens import FILE_NAME, read_tokens
from wolfscale.host.security.certificates import AUTHORITY_FILE

pytestmark = [pytest.mark.slow, pytest.mark.requires(Requirement.PACKET_FILTERS)]

NODE, ELSEWHERE = 1, 2
ADDED_BY = {
    "nothing": "/health / /dashboard/assets/* /docs /docs/* /favicon.ico",
    "monitor": "/status /cluster /cluster/nodes /cluster/statements /cluster/history /metrics "
    "/dashboard/data /openapi.json",
    "read": "/query /ids",
    "write": "/write/insert /write/update /write/delete /write/batch",
    "admin": "/write/ddl /cluster/leader /cluster/remove /cluster/verify /cluster/verify/report "
    "/cluster/repair /cluster/repair/report /cluster/accept-skipped /cluster/backup /cluster/backup/report",
}
RIGHTS = list(ADDED_BY)


def paths_of(right: str) -> set[str]:
    return {path for each in RIGHTS[: RIGHTS.index(right) + 1] for path in ADDED_BY[each].split()}


@dataclass(frozen=True)
class Served:
    network: Network
    directory: Path

    def assert_allows(
        self, right: str, refusal: str, base: str, host: int, user: int, token: str = ""
    ) -> None:
        """Assert that a caller reaches exactly the routes of a right, and gets this error from the others."""
        tokens = {each.scope.word: each.value for each in read_tokens(self.directory / FILE_NAME)}
        requests = [(base + rule.path, {} if rule.method == "POST" else None) for rule in RULES]
        options = ["--cacert", self.directory / AUTHORITY_FILE] if base.startswith("https") else []
        responses = curl(self.network, host, requests, user=user, token=tokens.get(token), options=options)
        errors = {}
        for rule, (status, text) in zip(RULES, responses, strict=True):
            assert status not in {0, 500}, rule
            if status in {401, 403}:
                errors[rule.path] = json.loads(text)["error"]
        assert errors == dict.fromkeys(paths_of("admin") - paths_of(right), refusal)


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Served]:
    directory = tmp_path_factory.mktemp("node")
    config = directory / "wolfscale.toml"
    config.write_text(
        f'[node]\nid = "a"\ndata_dir = "{directory}"\nadvertise_address = "{host_address(NODE)}:7400"\n'
    )
    with closing(Network({NODE: (), ELSEWHERE: ()})) as network:
        command = on_host(network, NODE, sys.executable, "-m", http_node.__name__, config)
        with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as node:
            assert node.stdout.readline()
            yield Served(network, directory)


def test_expected_rights_name_every_route() -> None:
    assert paths_of("admin") == {rule.path for rule in RULES}


@pytest.mark.parametrize(("user", "right"), [(0, "admin"), (NODE_USER, "admin"), (OTHER_USER, "monitor")])
def test_local_user_without_a_token_has_the_right_of_that_user(served: Served, user: int, right: str) -> None:
    served.assert_allows(right, "unauthorized", "http://127.0.0.1:8080", NODE, user)


def test_root_is_known_over_https_too(served: Served) -> None:
    served.assert_allows("admin", "", "https://127.0.0.1:8080", NODE, 0)


@pytest.mark.parametrize("right", RIGHTS[1:])
@pytest.mark.parametrize("user", [0, OTHER_USER])
def test_local_user_with_a_token_has_the_right_of_the_token(served: Served, user: int, right: str) -> None:
    served.assert_allows(right, "scope_too_small", "http://127.0.0.1:8080", NODE, user, right)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_root_of_another_host_has_no_right(served: Served, scheme: str) -> None:
    served.assert_allows("nothing", "unauthorized", f"{scheme}://{host_address(NODE)}:8080", ELSEWHERE, 0)


@pytest.mark.parametrize("right", RIGHTS[1:])
def test_token_from_another_host_has_its_right_over_https(served: Served, right: str) -> None:
    served.assert_allows(right, "scope_too_small", f"https://{host_address(NODE)}:8080", ELSEWHERE, 0, right)


@pytest.mark.parametrize("right", RIGHTS[1:])
def test_token_from_another_host_without_tls_is_refused_unless_it_monitors(
    served: Served, right: str
) -> None:
    left, error = ("monitor", "scope_too_small") if right == "monitor" else ("nothing", "https_wanted")
    served.assert_allows(left, error, f"http://{host_address(NODE)}:8080", ELSEWHERE, 0, right)
