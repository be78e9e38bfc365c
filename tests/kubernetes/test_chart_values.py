"""The chart renders its optional parts, keeps users' values as text, and refuses unsafe ones."""

import json
import subprocess
from base64 import b64decode

import pytest
import yaml

from tests.containers.container_engine import IMAGE
from tests.kubernetes.control_plane import ControlPlane, Object
from tests.kubernetes.pod_options import expanded, secret_data
from tests.kubernetes.release import CHART
from tests.support.paths import ROOT
from wolfscale.container import liveness

pytestmark = pytest.mark.image

CHART_OF_0_7_0 = "6ccd41d6"


def template(api: ControlPlane, **values: object) -> subprocess.CompletedProcess[str]:
    text = json.dumps({"image": IMAGE} | values)
    return api.run("helm", "template", "db", str(CHART), "--values=-", text=text, check=False)


def rendered(api: ControlPlane, **values: object) -> dict[str, Object]:
    done = template(api, **values)
    assert done.returncode == 0, done.stderr
    return {
        f"{found['kind']}/{found['metadata']['name']}": found for found in yaml.safe_load_all(done.stdout)
    }


def test_chart_passes_helm_lint(api: ControlPlane) -> None:
    api.run("helm", "lint", "--strict", str(CHART), f"--set=image={IMAGE}")


def test_optional_values_are_accepted_by_the_api_server(api: ControlPlane) -> None:
    objects = rendered(
        api,
        name="n" * 45,
        existingSecret="123",
        filesSecret="true",
        imagePullSecrets=[{"name": "pull"}],
        storage={"size": "1200Gi", "className": "1"},
        service={"type": "LoadBalancer", "annotations": {"internal": "true"}},
        antiAffinity={"required": False},
        nodeSelector={"disk": "1"},
        tolerations=[{"key": "database", "operator": "Exists"}],
        priorityClassName="high",
        podAnnotations={"note": "a: b"},
        seLinuxOptions={"level": "s0:c1,c2"},
        backup={
            "enabled": True,
            "claim": "0",
            "schedule": "*/5 * * * *",
            "target": "s:b",
            "rcloneSecret": "1",
        },
    )
    assert not any(name.startswith("Secret/") for name in objects)
    text = "\n".join(map(json.dumps, objects.values()))
    api.run("kubectl", "create", "--dry-run=server", "--warnings-as-errors", "-f", "-", text=text)


@pytest.mark.parametrize("text", ["007", "null", 'a"\nb: c', "$(HOME) $$ {{ .x }} \\ 'ü' #"])
def test_names_and_settings_stay_text(api: ControlPlane, text: str) -> None:
    settings = {"WOLFSCALE_DATABASE_OPTIONS": text, "WOLFSCALE_WAL_MAX_SIZE_MB": 2_000_000}
    objects = rendered(api, account={"user": text, "database": text}, settings=settings)
    [container] = objects["StatefulSet/db"]["spec"]["template"]["spec"]["containers"]
    data = {each["name"]: expanded(each.get("value", ""), {"HOME": "/"}) for each in container["env"]}
    assert data["WOLFSCALE_USER"] == data["WOLFSCALE_DATABASE"] == data["WOLFSCALE_DATABASE_OPTIONS"] == text
    assert data["WOLFSCALE_WAL_MAX_SIZE_MB"] == "2000000"


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"image": ""}, "set image"),
        ({"resources": None}, "set resources.requests.memory"),
        ({"resources": None, "settings": {"WOLFSCALE_DATABASE_BUFFER_POOL_MB": "AUTO"}}, "requests.memory"),
        ({"service": {"type": "Balancer"}}, "service.type must be one of ClusterIP, NodePort, LoadBalancer"),
        ({"replicas": 1}, "replicas"),
        ({"replica": 5}, "replica"),
        ({"name": "a.b"}, "cannot name a Service"),
        ({"account": {"password": 123}}, "password"),
        ({"settings": {"WOLFSCALE_BOOTSTRAP": True}}, "remove it from settings"),
        ({"settings": {"WOLFSCALE_PEERS": ""}}, "remove it from settings"),
        ({"backup": {"enabled": True}}, "set backup.claim"),
        ({"backup": {"target": "s:b"}}, "set backup.rcloneSecret"),
        ({"backup": {"target": "s:b", "sharedClaim": "c"}}, "not both"),
    ],
)
def test_unusable_value_is_refused(api: ControlPlane, values: Object, message: str) -> None:
    done = template(api, **values)
    assert done.returncode == 1
    assert message in done.stderr


def test_keywords_are_taken_in_any_case(api: ControlPlane) -> None:
    settings = {"WOLFSCALE_PROXY_TLS": "FALSE"}
    objects = rendered(api, imagePullPolicy="ALWAYS", service={"type": "nodeport"}, settings=settings)
    [container] = objects["StatefulSet/db"]["spec"]["template"]["spec"]["containers"]
    assert (container["imagePullPolicy"], objects["Service/db"]["spec"]["type"]) == ("Always", "NodePort")
    assert "WOLFSCALE_PROXY_TLS_NAMES" not in {each["name"] for each in container["env"]}


def test_liveness_probe_fails_only_for_a_node_that_hangs(api: ControlPlane, tmp_path) -> None:
    [container] = rendered(api)["StatefulSet/db"]["spec"]["template"]["spec"]["containers"]
    command = container["livenessProbe"]["exec"]["command"]
    assert f" -m {liveness.__name__};" in command[-1]
    (tmp_path / "python").touch(0o700)
    for code in (0, 1, 137, liveness.EXIT_HANGS):
        (tmp_path / "python").write_text(f"exit {code}")
        done = subprocess.run(command, env={"PATH": f"{tmp_path}:/bin"}, check=False)
        assert bool(done.returncode) == (code == liveness.EXIT_HANGS)


def test_service_monitor_names_the_nodes_port_and_token(api: ControlPlane) -> None:
    objects = rendered(api, serviceMonitor={"enabled": True})
    monitor, service = objects["ServiceMonitor/db"]["spec"], objects["Service/db-nodes"]
    [endpoint] = monitor["endpoints"]
    token = endpoint["authorization"]["credentials"]
    assert monitor["selector"]["matchLabels"] == service["metadata"]["labels"]
    assert service["metadata"]["labels"][monitor["jobLabel"]] == "wolfscale"
    assert endpoint["port"] in {port["name"] for port in service["spec"]["ports"]}
    data = {key: b64decode(text).decode() for key, text in objects[f"Secret/{token['name']}"]["data"].items()}
    tokens = dict(map(str.split, data["api-tokens"].splitlines()))
    assert list(tokens) == ["monitor", "read", "write", "admin"]
    assert [right for right, value in tokens.items() if value == data[token["key"]]] == ["monitor"]


def test_pod_is_not_ready_while_dns_may_have_its_former_address(api: ControlPlane) -> None:
    [container] = rendered(api)["StatefulSet/db"]["spec"]["template"]["spec"]["containers"]
    assert container["readinessProbe"]["initialDelaySeconds"] > 30


def test_upgrade_takes_the_rows_from_the_token_of_prometheus_and_keeps_the_rest(api: ControlPlane, tmp_path):
    earlier = tmp_path / "docker/chart"
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", CHART_OF_0_7_0, "docker/chart"])
    subprocess.run(["tar", "-C", tmp_path, "-x"], input=archive, check=True)
    # No pod fits a machine, so that none is started.
    options = (f"--set=image={IMAGE}", "--set=nodeSelector.none=here", "--no-hooks")
    api.run("helm", "install", "earlier", str(earlier), *options)
    try:
        main = secret_data(api, "earlier")
        before = dict(map(str.split, main["api-tokens"].splitlines()))
        api.run("helm", "upgrade", "earlier", str(CHART), *options)
        data = secret_data(api, "earlier-tokens")
        after = dict(map(str.split, data["api-tokens"].splitlines()))
        assert after == before | {"monitor": before["read"], "read": after["read"]}
        assert after["read"] != after["monitor"] == data["monitor-token"]
        api.run("helm", "upgrade", "earlier", str(CHART), *options)
        assert (secret_data(api, "earlier"), secret_data(api, "earlier-tokens")) == (main, data)

        own = ("--set=existingSecret=earlier", "--set=serviceMonitor.enabled=true")
        refused = api.run("helm", "upgrade", "earlier", str(CHART), *options, *own, check=False)
        assert "add a line `monitor TOKEN`" in refused.stderr
    finally:
        api.run("helm", "uninstall", "earlier", "--no-hooks")
        api.run("kubectl", "delete", "pvc,secret", "--selector=app.kubernetes.io/instance=earlier")
