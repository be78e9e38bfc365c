"""The package, install_service.sh and their units, under systemd itself."""

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.service.machine import Machine, booted, needs_a_machine
from tests.support.paths import ROOT

pytestmark = [pytest.mark.cluster, needs_a_machine]

WOLFSCALE = ".venv/bin/wolfscale"
THROUGH_NODE = "mariadb --host=127.0.0.1 --port=3307 --user=shop --password=correct-horse --batch -N"
WHEELS = ROOT / ".venv" / "wheels"
NEXT_WORKER_RAN = "/var/lib/wolfscale/next-worker-ran"
MAKE_NEXT_VERSION = f"""
dpkg-deb --raw-extract /tmp/wolfscale.deb /tmp/next
cd /tmp/next
build=$(readlink /usr/lib/wolfscale/builds/current)
sed -i "s/$build/0123456789abcdef/" DEBIAN/postinst usr/lib/wolfscale/environment/bin/wolfscale
sed -i '/^Version/s/$/+next/' DEBIAN/control
sed -i '1i open("{NEXT_WORKER_RAN}", "w").close()' usr/lib/wolfscale/*/lib/*/*/wolfscale/app/proxies/worker.py
dpkg-deb -Znone --build . /tmp/next.deb
"""


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    subprocess.run(["make", "--silent", "-C", ROOT, ".venv/wheels/complete"], check=True)
    directory = tmp_path_factory.mktemp("package")
    offline = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": WHEELS.as_uri(), "TMPDIR": str(directory)}
    subprocess.run([ROOT / "packaging" / "build-deb", directory], env=os.environ | offline, check=True)
    [built] = directory.glob("*.deb")
    return built


@pytest.fixture
def machine() -> Iterator[Machine]:
    with booted() as machine:
        yield machine


def processes(machine: Machine) -> list[str]:
    """List the nodes and servers, by command line: in a path with a space a node has Python's name."""
    return machine.run("pgrep", "-af", "mariadbd|wolfscale", check=False).stdout.splitlines()


def node_process(machine: Machine) -> str:
    return machine.shell("systemctl show -P MainPID wolfscale-node").strip()


def add_row(machine: Machine, number: int) -> None:
    """Wait until the node takes the row, and check that it has those before."""
    statements = f"REPLACE INTO t VALUES ({number}); SELECT COUNT(*) FROM t"
    assert machine.until("the node takes writes", f"{THROUGH_NODE} shop -e '{statements}'") == f"{number}\n"


def test_package_has_licences_and_nothing_of_the_machine_that_built_it(package: Path, tmp_path: Path) -> None:
    subprocess.run(["dpkg-deb", "--raw-extract", package, tmp_path / "tree"], check=True)
    # The build's temporary directory was beside the package.
    paths = ("-e", f"{package.parent}/", "-e", f"{WHEELS}", "-e", f"{ROOT}/src/wolfscale")
    found = subprocess.run(["grep", "-rlF", *paths, tmp_path], capture_output=True, text=True, check=False)
    assert (found.returncode, found.stdout) == (1, "")
    licences = (tmp_path / "tree/usr/share/doc/wolfscale/copyright").read_text(encoding="utf-8")
    assert (ROOT / "LICENSE").read_text() in licences
    assert licences.count("\n==== ") == len(list(tmp_path.rglob("*.dist-info"))) > 20


def test_package_has_the_files_for_monitoring_and_all_that_its_manual_links_to(
    package: Path, tmp_path: Path
) -> None:
    subprocess.run(["dpkg-deb", "--extract", package, tmp_path], check=True)
    for name in ("alerts.yml", "grafana.json"):
        shipped = tmp_path / "usr/share/wolfscale/monitoring" / name
        assert shipped.read_bytes() == (ROOT / "docker/monitoring" / name).read_bytes()
    manual = tmp_path / "usr/share/doc/wolfscale"
    assert (manual / "bench/RESULTS.md").is_file()
    for page in manual.rglob("*.md"):
        source = ROOT / page.relative_to(manual)
        for target in re.findall(r"\]\((?!https?:)([^)#\s]+)", page.read_text(encoding="utf-8")):
            # A link that is dead in the sources too is a matter for tests/docs.
            assert (page.parent / target).exists() or not (source.parent / target).exists(), (page, target)


def test_package_passes_lintian_and_needs_each_override(package: Path) -> None:
    # The copy that lintian unpacks stays behind if it is killed.
    environment = os.environ | {"TMPDIR": str(package.parent)}
    command = ["lintian", "--no-cfg", "--fail-on=error", "--display-info", package]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "-override" not in done.stdout
    assert "libc6 (>= " in subprocess.check_output(["dpkg-deb", "--field", package, "Depends"], text=True)


def test_package_is_not_installed_on_a_machine_without_its_python(machine: Machine, package: Path) -> None:
    python = subprocess.check_output([ROOT / "packaging" / "find-python"], text=True).strip()
    if python.startswith("/usr/bin/"):
        pytest.skip("the package depends on this Python, which is the distribution's")
    machine.put(package, "/tmp/wolfscale.deb")
    machine.run("rm", python)
    done = machine.run("dpkg", "--install", "/tmp/wolfscale.deb", check=False)
    assert done.returncode != 0
    assert f"built with {python}, which this machine lacks" in done.stderr
    machine.shell("[ ! -e /usr/lib/wolfscale ]")


def test_package_built_on_ubuntu_is_named_after_its_release(package: Path, tmp_path: Path) -> None:
    (tmp_path / "os-release").write_text('ID=ubuntu\nVERSION_ID="24.04"\nVERSION_CODENAME=noble\n')
    script = 'mount --bind "$1/os-release" /etc/os-release && "$0" "$1"'
    offline = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": WHEELS.as_uri(), "TMPDIR": str(tmp_path)}
    command = ["unshare", "--mount", "sh", "-c", script, ROOT / "packaging" / "build-deb", tmp_path]
    built = Path(subprocess.check_output(command, env=os.environ | offline, text=True).strip())
    assert built.name.startswith(f"{package.name.partition('+')[0]}+ubuntu24.04")
    assert built.exists()


def test_node_goes_from_the_script_to_the_package_through_an_upgrade_and_a_purge(
    machine: Machine, package: Path
) -> None:
    machine.shell(
        "mkdir -p /etc/apparmor.d/local; echo '/srv/keys/* r,' >/etc/apparmor.d/local/mariadbd\n"
        "cp -r install_service.sh docker packaging src pyproject.toml requirements.txt README.md /tmp\n"
        "cp .python-version /tmp\n"
        "export PYTHON=.venv/bin/python\n"
        "PIP_NO_INDEX=1 PIP_FIND_LINKS=.venv/wheels /tmp/install_service.sh node --bootstrap --"
        " --yes --id db1 --secret-file /etc/wolfscale/secret --make-secret --set proxy.workers=1"
    )
    machine.until(
        "the node makes an account",
        "echo correct-horse | /usr/local/bin/wolfscale account create shop --database shop --password-file -",
    )
    machine.shell(f"{THROUGH_NODE} shop -e 'CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)'")
    machine.shell("sed -i 's/^#consistency = .*/consistency = \"node\"/' /etc/wolfscale/wolfscale.toml")
    machine.shell("systemctl reload wolfscale-node")
    assert machine.shell(f"{THROUGH_NODE} -e 'SELECT @@wolfscale_consistency'") == "node\n"
    machine.shell("systemctl kill --kill-whom=main --signal=KILL wolfscale-node")
    add_row(machine, 2)
    assert machine.run("systemctl", "show", "-P", "NRestarts", "wolfscale-node").stdout == "1\n"

    of_script = node_process(machine)
    machine.put(package, "/tmp/wolfscale.deb")
    machine.shell("dpkg --install /tmp/wolfscale.deb")
    assert node_process(machine) == of_script
    # As somebody does who brings the secret of another cluster.
    machine.shell("cp /etc/wolfscale/secret /tmp; install -m 0600 /tmp/secret /etc/wolfscale")
    machine.shell("wolfscale-setup node; rm -r /opt/wolfscale; test ! -L /usr/local/bin/wolfscale")
    add_row(machine, 3)
    machine.shell("test -e /etc/systemd/system/multi-user.target.wants/wolfscale-node.service")

    before_upgrade = node_process(machine)
    machine.shell(f"{MAKE_NEXT_VERSION}\ndpkg --install /tmp/next.deb")
    worker = "pgrep -f 'wolfscale.app.proxies.[w]orker'"
    killed = machine.shell(worker).strip()
    machine.shell(f"kill -KILL {killed}")
    machine.until("another worker runs", f"{worker} | grep -vx {killed}")
    add_row(machine, 4)
    assert node_process(machine) == before_upgrade
    machine.shell(f"test ! -e {NEXT_WORKER_RAN}; wolfscale-setup node")
    machine.until("a worker of the next version runs", f"test -e {NEXT_WORKER_RAN}")

    machine.shell("dpkg --remove wolfscale")
    assert processes(machine) == []
    list_data = "find /etc/wolfscale /var/lib/wolfscale -printf '%p %u %s %T@\\n' | sort"
    data = machine.shell(list_data)
    assert "/etc/wolfscale/secret root" in data
    assert "/mysql/shop/t.ibd wolfscale" in data
    assert '"/var/lib/wolfscale/node/*/**" rwk,' in machine.shell("cat /etc/apparmor.d/local/mariadbd*")
    machine.shell("dpkg --purge wolfscale")
    assert machine.shell("cat /etc/apparmor.d/local/mariadbd*") == "/srv/keys/* r,\n"
    assert machine.shell("find /usr/lib /etc/systemd -maxdepth 3 -name 'wolfscale*'") == ""
    assert machine.shell(list_data) == data


def test_node_of_the_package_starts_after_its_disk_and_never_without_it(machine: Machine, package: Path):
    machine.put(package, "/tmp/wolfscale.deb")
    machine.shell(
        "dpkg --install /tmp/wolfscale.deb\n"
        "mkdir -p /srv/disk /run/disk; echo '/run/disk /srv/disk none bind,nofail' >/etc/fstab\n"
        "systemctl daemon-reload; systemctl start srv-disk.mount\n"
        "wolfscale-setup node --bootstrap -- --yes --id db1 --data-dir /srv/disk/node"
    )
    machine.until("the node takes writes", "wolfscale status")
    assert "srv-disk.mount" in machine.shell("systemctl show -P After wolfscale-node").split()
    machine.shell("systemctl stop wolfscale-node srv-disk.mount")
    refused = machine.run("runuser", "-u", "wolfscale", "wolfscale", "start", check=False).stderr
    assert "not mounted at /srv/disk" in refused
    assert machine.shell("ls -A /srv/disk") == ""
    machine.shell("systemctl start wolfscale-node")
    machine.until("the node takes writes again", "wolfscale status")


def test_build_is_deleted_once_it_is_neither_current_nor_running(tmp_path: Path) -> None:
    old, running, new = (os.urandom(8).hex() for _ in range(3))
    for name in (old, running, new):
        (tmp_path / name).mkdir()
        (tmp_path / name / "pyvenv.cfg").touch()
    (tmp_path / "somebody-else-s-").mkdir()
    with subprocess.Popen(
        [f"{tmp_path}/{running}/bin/python"], executable="cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        # Until it responds, its command line may be empty.
        os.write(process.stdin.fileno(), b"\n")
        process.stdout.readline()
        subprocess.run([ROOT / "packaging" / "switch-build", tmp_path, new], check=True)
    assert set(os.listdir(tmp_path)) == {"current", running, new, "somebody-else-s-"}
    assert os.readlink(tmp_path / "current") == new


def check_shutdown(machine: Machine) -> None:
    """Stop the units in one transaction, as a reboot does, while a client delays the node's stop."""
    order = "wolfscale-node-before-mariadb.service"
    assert "shutdown.target" in machine.shell(f"systemctl show -P Conflicts {order}")
    machine.shell(
        "printf '[Unit]\\nDefaultDependencies=no\\n"
        f"Conflicts=wolfscale-node.service mariadb.service {order}\\n' >/run/systemd/system/down.target\n"
        "systemctl daemon-reload\n"
        f"systemd-run {THROUGH_NODE} shop -e 'BEGIN; DELETE FROM t; DO SLEEP(600)'"
    )
    machine.until("the client waits", "mariadb -e 'SHOW PROCESSLIST' | grep -q SLEEP")
    machine.shell("systemctl start --job-mode=replace-irreversibly down.target")
    machine.until("the units have stopped", '[ -z "$(systemctl list-jobs --no-legend)" ]')
    assert processes(machine) == []
    assert machine.shell("systemctl show -P Result wolfscale-node mariadb").split() == ["success"] * 2
    log = machine.shell("journalctl --sync; journalctl --output=cat -u wolfscale-node -u mariadb")
    assert log.rindex("the drain timed out") < log.rindex("Normal shutdown")
    assert "the command that stops MariaDB's service failed" not in log


def test_node_takes_over_the_server_that_the_machine_has(machine: Machine, package: Path) -> None:
    machine.put(package, "/tmp/wolfscale.deb")
    machine.shell("dpkg --install /tmp/wolfscale.deb")
    assert processes(machine) == []
    units = "wolfscale-node.service wolfscale-proxy.service wolfscale-drill.timer"
    assert machine.shell(f"systemctl is-enabled {units} || true").split() == ["disabled"] * 3
    assert machine.shell("ls -d /etc/wolfscale /var/lib/wolfscale || true") == ""
    assert machine.shell(f"systemd-analyze verify --man=no {units} 2>&1 | grep wolfscale || true") == ""
    completed = machine.shell(
        ". /usr/share/bash-completion/completions/wolfscale\n"
        'COMP_WORDS=(wolfscale swi) COMP_CWORD=1; _wolfscale_completion wolfscale; echo "${COMPREPLY[@]}"'
    )
    assert completed == "switch-over\n"

    machine.shell(
        "systemctl start mariadb\n"
        "mariadb -e 'CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY)'\n"
        "mariadb -e 'INSERT INTO shop.t VALUES (1)'\n"
        "mariadb -e 'CREATE USER shop IDENTIFIED BY \"correct-horse\"; GRANT ALL ON shop.* TO shop'"
    )
    machine.shell(
        "wolfscale-setup node --no-start -- --yes --id db1 --external 127.0.0.1:3306"
        " --secret-file /etc/wolfscale/secret --password-file /etc/wolfscale/database-password --make-secret"
    )
    lacks = machine.run("wolfscale", "validate", check=False).stdout
    _, _, commands = lacks.partition("as root:\n")
    machine.shell(commands.replace("on the cluster's first machine", "# on the cluster's first machine"))
    machine.shell("wolfscale-setup node --bootstrap")
    rows = f"{THROUGH_NODE} shop -e 'INSERT INTO t VALUES (2); SELECT COUNT(*) FROM t'"
    assert machine.until("the node takes writes", rows) == "2\n"
    machine.shell("wolfscale backup --leader /tmp/backup")
    machine.shell("systemctl restart wolfscale-node")
    add_row(machine, 3)
    check_shutdown(machine)

    machine.shell("rm -r /var/lib/wolfscale/node")
    refused = machine.run("wolfscale", "restore", "/tmp/backup", check=False).stderr
    assert "has databases (shop, wolfscale)" in refused
    machine.shell(refused.partition("move them away: ")[2])
    machine.shell("wolfscale restore /tmp/backup")
    assert "can be taken over" in machine.run("wolfscale", "validate").stdout
    machine.shell("wolfscale-setup node --bootstrap")
    assert machine.until("the restored node takes writes", rows.replace("(2)", "(3)")) == "3\n"

    machine.shell(
        "mkdir /var/lib/store\n"
        "sed -i '/^.backup.$/a target = \"/var/lib/store\"' /etc/wolfscale/wolfscale.toml\n"
        "wolfscale-setup node; systemctl restart wolfscale-node"
    )
    machine.until("a backup", "wolfscale backup list")
    machine.shell("systemctl start wolfscale-drill")
    assert "-compared-" in machine.shell("ls /var/lib/store/*/drills")


def test_node_runs_from_a_temporary_directory_with_a_space_and_keeps_its_data_there(machine: Machine) -> None:
    machine.shell(
        "mkdir -p '/tmp/a b/100%/.venv/bin'; cp -r install_service.sh docker packaging '/tmp/a b/100%'\n"
        "cp .python-version '/tmp/a b/100%'\n"
        f"cp {WOLFSCALE} '/tmp/a b/100%/.venv/bin'\n"
        "ln -s \"$(realpath .venv/bin/python)\" '/tmp/a b/100%/.venv/bin/python'\n"
        "'/tmp/a b/100%/install_service.sh' node --in-place --bootstrap --"
        " --yes --id db1 --data-dir '/var/tmp/c d'"
    )
    machine.until("the node takes writes", f"{WOLFSCALE} status")


def test_watchdog_restarts_a_node_and_a_proxy_that_hang_and_the_journal_has_their_stacks(
    machine: Machine,
) -> None:
    machine.shell(
        "./install_service.sh node --in-place --bootstrap --"
        " --yes --id db1 --secret-file /etc/wolfscale/secret --make-secret"
    )
    machine.until("the node takes writes", f"{WOLFSCALE} status")
    assert "NOTIFY_SOCKET" not in machine.shell("cat /proc/$(pgrep -x mariadbd)/environ")
    machine.shell(
        "sed 's/ start --config/ proxy --listen 127.0.0.1:3308 --peer 127.0.0.1:7400 --config/'"
        " /etc/systemd/system/wolfscale-node.service >/etc/systemd/system/wolfscale-proxy.service\n"
        "systemctl start wolfscale-proxy"
    )
    watchers = "-f 'host.[s]ystemd_watchdog'"
    machine.until("both are watched", f"test $(pgrep -c {watchers}) = 2")
    machine.shell(f"kill -KILL $(pgrep {watchers})")
    machine.until("the loss is noticed", "test $(journalctl | grep -c 's process failed') = 2")
    machine.until("both are watched again", f"test $(pgrep -c {watchers}) = 2")
    machine.shell("systemctl kill --kill-whom=main --signal=STOP wolfscale-node wolfscale-proxy")
    for unit in ("wolfscale-node", "wolfscale-proxy"):
        machine.until("a restart", f"test $(systemctl show -P NRestarts {unit}) = 1")
        journal = machine.shell(f"journalctl -u {unit}")
        assert "most recent call first" in journal
    machine.until("the node takes writes again", f"{WOLFSCALE} status")


def test_project_in_a_private_temporary_directory_can_be_read_by_a_service() -> None:
    with tempfile.TemporaryDirectory(prefix="a b", dir="/tmp") as path:
        project = Path(path)
        (project / ".venv").mkdir()
        (project / ".python-version").touch()
        (project / "file").write_text("there")
        with booted(project) as machine:
            assert machine.run("setpriv", "--reuid=65534", "cat", f"{project}/file").stdout == "there"
        assert sorted(os.listdir(project)) == [".python-version", ".venv", "file"]


def test_boot_that_fails_is_reported_with_its_cause(tmp_path: Path) -> None:
    with (
        pytest.raises(AssertionError, match=r"the boot has failed: .*No such file"),
        booted(tmp_path / "gone"),
    ):
        pass
