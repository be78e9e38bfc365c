"""One release of the chart goes through restarts, lost volumes, updates, a drain, scaling and a restore."""

import json
import os
import time
from collections.abc import Iterator

import pytest

from tests.containers.container_engine import IMAGE
from tests.kubernetes.control_plane import CORE, ControlPlane, wait_for
from tests.kubernetes.machines import Machines
from tests.kubernetes.pod_options import claim_directory, secret_data
from tests.kubernetes.release import CHART, SETTINGS, Release
from tests.kubernetes.running_pod import http_status
from tests.kubernetes.writers import Writers, rows, writing
from tests.support.requirements import Requirement
from wolfscale.backup.store.clusters import read_catalog
from wolfscale.backup.store.rclone import Remote

pytestmark = [pytest.mark.image, pytest.mark.requires(Requirement.MOUNTS, Requirement.NAMESPACES)]

PASSWORD = """0123: "it's" $(HOME) ${HOME} {{ .x }} \\n #ü"""
DISCONNECTED = {1053, 2006, 2013}


@pytest.fixture(scope="module")
def installed(api: ControlPlane, machines: Machines) -> Release:
    release = Release(api, machines, "db")
    release.upgrade(account={"password": PASSWORD})
    return release


@pytest.fixture
def release(installed: Release, machines: Machines) -> Iterator[Release]:
    """The release is ready before each test, and has been bootstrapped exactly once after it."""
    installed.wait_ready()
    yield installed
    machines.held.clear()
    logs = "".join(pod.log for pod in list(machines.pods.values()) if pod.name.startswith("db-"))
    assert logs.count("made a new cluster") == 1


def machine_of(api: ControlPlane, name: str) -> str:
    return api.get(f"{CORE}/pods/{name}")["spec"]["nodeName"]


def addresses(release: Release) -> set[str]:
    return {release.pod(name).address for name in release.names}


def lose_volume(api: ControlPlane, name: str) -> None:
    api.run("kubectl", "delete", "pvc", f"data-{name}", "--wait=false")
    api.run("kubectl", "delete", "pod", name)


def check_undisturbed(writers: Writers) -> None:
    """Check that clients could always connect, and lost nothing but their connections to a stopping pod."""
    assert not writers.found_no_endpoint
    assert set(writers.errors) <= DISCONNECTED


def wait_complete(api: ControlPlane, job: str) -> None:
    api.run("kubectl", "wait", "--for=condition=Complete", f"job/{job}", "--timeout=4m")


def test_install_gives_three_restricted_nodes_on_three_machines(api: ControlPlane, release: Release) -> None:
    with writing(release) as writers:
        assert len({machine_of(api, name) for name in release.names}) == 3
    assert not writers.errors
    assert not any(release.pod(name).restarts for name in release.names)
    plain = api.run("kubectl", "run", "plain", f"--image={IMAGE}", "--dry-run=server", check=False)
    assert 'violates PodSecurity "restricted' in plain.stderr


def test_metrics_need_the_token_of_the_service_monitor(api: ControlPlane, release: Release) -> None:
    pod = release.pod("db-1")
    token = secret_data(api, "db-tokens")["monitor-token"]
    assert http_status(pod.address, 8080, "/metrics", token=token) == 200
    assert http_status(pod.address, 8080, "/ids", token=token) == 403
    assert http_status(pod.address, 8080, "/metrics") == 401
    assert pod.execute("wolfscale", "status", "--endpoint=127.0.0.1:8080", check=False).returncode == 4


def test_pods_killed_at_once_return_with_new_addresses(machines: Machines, release: Release) -> None:
    before = addresses(release)
    with writing(release):
        machines.kill(*release.names)
        wait_for(lambda: addresses(release).isdisjoint(before), "new pods")


def test_first_pod_that_lost_its_volume_joins_again(api: ControlPlane, release: Release) -> None:
    release.lead("db-0")
    with writing(release) as writers:
        lose_volume(api, "db-0")
        release.wait_log("db-0", "so this node joins it")
    check_undisturbed(writers)


def test_first_pod_that_lost_its_volume_waits_while_the_others_are_down(
    api: ControlPlane, machines: Machines, release: Release
) -> None:
    with writing(release):
        machines.held |= {"db-1", "db-2"}
        machines.kill("db-1", "db-2")
        lose_volume(api, "db-0")
        release.wait_log("db-0", "waiting for all peers")
        # Neither an upgrade nor another start may end the wait.
        release.upgrade()
        api.run("kubectl", "delete", "pod", "db-0")
        release.wait_log("db-0", "waiting for all peers")
        assert not release.endpoints()
        machines.held.clear()


def test_rolling_update_under_writers_keeps_rows_and_secret(api: ControlPlane, release: Release) -> None:
    before, secret = addresses(release), secret_data(api, "db")
    with writing(release) as writers:
        release.upgrade(settings=SETTINGS | {"WOLFSCALE_DATABASE_OPTIONS": "--long-query-time=7"})
    check_undisturbed(writers)
    assert addresses(release).isdisjoint(before)
    assert secret_data(api, "db") == secret
    assert release.query("db-0", "SELECT @@global.long_query_time") == ((7,),)


def test_update_with_a_wrong_setting_stops_at_one_pod_and_can_be_corrected(release: Release) -> None:
    settings = release.values["settings"]
    with writing(release) as writers:
        release.upgrade(settings=settings | {"WOLFSCALE_PROXY_WORKER": 2})
        release.wait_log("db-2", "did you mean")
        # A pod that the update has not reached must still be able to start.
        pod = release.pod("db-0")
        pod.execute("sh", "-c", "kill 1")
        wait_for(lambda: pod.restarts and "db-0" in release.endpoints(), "db-0 to return")
        writers.wait_progress()
        release.upgrade(settings=settings)


def test_drain_under_writers_evicts_one_node_at_a_time(
    api: ControlPlane, machines: Machines, release: Release
) -> None:
    release.lead("db-1")
    drained = machine_of(api, "db-1")
    with writing(release) as writers:
        machines.held.add("db-1")
        api.run("kubectl", "drain", drained, "--delete-emptydir-data")
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "db-2"}}
        status, body = api.request("POST", f"{CORE}/pods/db-2/eviction", eviction)
        assert (status, b"disruption budget" in body) == (429, True)
        writers.wait_progress()
        machines.held.clear()
    api.run("kubectl", "uncordon", drained)
    check_undisturbed(writers)
    assert machine_of(api, "db-1") != drained


def test_scaling_to_five_and_back_changes_the_members(
    api: ControlPlane, machines: Machines, release: Release
) -> None:
    before = addresses(release)
    with writing(release) as writers:
        release.upgrade(replicas=5)
    assert not writers.errors
    release.lead("db-4")
    with writing(release) as writers:
        assert "delete pvc data-db-4" in release.upgrade(replicas=3).stdout
    assert not writers.found_no_endpoint
    assert addresses(release) == before, "scaling restarts no other node"
    with writing(release) as writers:
        machines.held.add("db-2")
        api.run("kubectl", "delete", "pod", "db-2")
        writers.wait_progress()
        machines.held.clear()
    api.run("kubectl", "delete", "pvc", "data-db-3", "data-db-4")


def test_scale_down_without_a_majority_is_refused_and_a_rollback_removes_members(
    api: ControlPlane, machines: Machines, release: Release
) -> None:
    revision = json.loads(api.run("helm", "status", "db", "--output=json").stdout)["version"]
    release.upgrade(replicas=4)
    release.wait_ready()
    machines.held |= {"db-1", "db-2"}
    machines.kill("db-1", "db-2")
    assert "db-scale-down" in release.upgrade(replicas=3, check=False).stderr
    machines.held.clear()
    release.wait_ready()
    with writing(release):
        api.run("helm", "rollback", "db", str(revision))
        release.values["replicas"] = 3

    release.upgrade(replicas=4)
    release.wait_log("db-3", "was removed from the cluster")
    assert "db-3" not in release.endpoints()
    lose_volume(api, "db-3")
    release.wait_ready()
    release.upgrade(replicas=3)


def test_reinstall_without_the_first_volume_keeps_the_data(api: ControlPlane, release: Release) -> None:
    secret = secret_data(api, "db")
    with writing(release):
        release.uninstall()
        api.run("kubectl", "delete", "pvc", "data-db-0")
        release.upgrade()
    assert secret_data(api, "db") == secret


def test_secret_in_use_is_never_replaced_by_a_new_one(api: ControlPlane, release: Release) -> None:
    rendered = api.run("helm", "template", "db", str(CHART), "--set=image=x", "-s", "templates/secret.yaml")
    assert "immutable" in api.run("kubectl", "apply", "-f", "-", text=rendered.stdout, check=False).stderr
    saved = api.run("kubectl", "get", "secret", "db", "--output=json").stdout
    api.run("kubectl", "delete", "secret", "db")
    refused = release.upgrade(check=False)
    api.run("kubectl", "create", "-f", "-", text=saved)
    assert "the Secret db is gone" in refused.stderr


def test_backups_of_the_nodes_and_of_the_cron_job_become_a_new_release(
    api: ControlPlane, machines: Machines, release: Release
) -> None:
    claim = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    api.create(f"{CORE}/persistentvolumeclaims", {"metadata": {"name": "backups"}, "spec": claim})
    api.run("kubectl", "wait", "pvc/backups", "--for=jsonpath={.status.phase}=Bound", "--timeout=4m")
    directory = claim_directory(api, "backups") / "db"
    for path in (directory, directory / "2020-01-01T030000Z", directory / "mine"):
        path.mkdir()
        os.chown(path, 7400, 7400)
        os.utime(path, (0, 0))
    cron_job = {"enabled": True, "claim": "backups", "schedule": "0 3 29 2 *"}
    release.upgrade(backup={"sharedClaim": "backups", **cron_job})
    release.wait_ready()
    release.lead("db-0")
    with writing(release) as writers:
        api.run("kubectl", "create", "job", "now", "--from=cronjob/db-backup")
        wait_complete(api, "now")
    assert not writers.errors
    [job] = [pod for name, pod in machines.running().items() if name.startswith("now-")]
    assert machine_of(api, job.name) == machine_of(api, "db-2")
    assert "a follower, " in job.log, "the backup has checked the node's status"
    backup, kept = sorted(path.name for path in directory.iterdir())
    assert (backup > "2026", kept) == (True, "mine")
    written, now = rows(release, "db-2"), time.time()

    def has_all() -> bool:
        [cluster] = directory.parent.glob("cluster-*")
        return any(span.times[1] > now for span in read_catalog(Remote(target=str(cluster))).spans())

    wait_for(has_all, "the upload of the log")

    manifest = (CHART / "restore.yaml").read_text().replace("IMAGE", IMAGE)
    api.run("kubectl", "create", "-f", "-", text=manifest)
    wait_complete(api, "restore")
    api.run("kubectl", "delete", "job", "restore", "now")
    restored = Release(api, machines, "restored")
    restored.upgrade(account={"password": PASSWORD})
    restored.wait_ready()
    assert all(rows(restored, name) >= written for name in restored.names)
    restored.uninstall()


def test_release_with_default_values_serves_its_generated_password(
    api: ControlPlane, machines: Machines
) -> None:
    # YAML takes this name for a boolean wherever it is not quoted.
    release = Release(api, machines, "no")
    api.run("helm", "install", "no", str(CHART), f"--set=image={IMAGE}", "--wait")
    release.wait_ready()
    assert release.query("no-1", "SELECT DATABASE()") == (("app",),)
    release.uninstall()
