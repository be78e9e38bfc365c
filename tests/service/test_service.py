"""install_service.sh and the units that it writes, under systemd itself."""

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.service.machine import Machine, booted, needs_a_machine

pytestmark = [pytest.mark.cluster, needs_a_machine]

WOLFSCALE = ".venv/bin/wolfscale"
THROUGH_NODE = "mariadb --host=127.0.0.1 --port=3307 --user=shop --password=correct-horse --batch -N"


@pytest.fixture
def machine() -> Iterator[Machine]:
    with booted() as machine:
        yield machine


def processes(machine: Machine) -> list[str]:
    """List the nodes and servers, by command line: in a path with a space a node has Python's name."""
    return machine.run("pgrep", "-af", "mariadbd|wolfscale", check=False).stdout.splitlines()


def test_installed_node_survives_its_own_death_and_stops_its_server(machine: Machine) -> None:
    machine.shell(
        "./install_service.sh node --in-place --bootstrap --"
        " --yes --id db1 --secret-file /etc/wolfscale/secret --make-secret"
    )
    machine.until(
        "the node makes an account",
        f"echo correct-horse | {WOLFSCALE} account create shop --database shop --password-file -",
    )
    machine.shell(f"{THROUGH_NODE} shop -e 'CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)'")
    machine.shell("systemctl kill --kill-whom=main --signal=KILL wolfscale-node")
    rows = f"{THROUGH_NODE} shop -e 'INSERT INTO t VALUES (2); SELECT COUNT(*) FROM t'"
    assert machine.until("systemd has started the node again", rows) == "2\n"
    assert machine.run("systemctl", "show", "-P", "NRestarts", "wolfscale-node").stdout == "1\n"
    assert any("wolfscale start" in process for process in processes(machine))
    machine.shell("systemctl stop wolfscale-node")
    assert processes(machine) == []
    # As somebody does who brings the secret of another cluster.
    machine.shell("cp /etc/wolfscale/secret /tmp; install -m 0600 /tmp/secret /etc/wolfscale")
    machine.shell("./install_service.sh node --in-place")
    machine.until("the node serves again", f"{THROUGH_NODE} -e 'SELECT 1'")


def test_node_takes_over_the_server_that_the_machine_has(machine: Machine) -> None:
    machine.shell(
        "systemctl start mariadb\n"
        "mariadb -e 'CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY)'\n"
        "mariadb -e 'INSERT INTO shop.t VALUES (1)'\n"
        "mariadb -e 'CREATE USER shop IDENTIFIED BY \"correct-horse\"; GRANT ALL ON shop.* TO shop'"
    )
    machine.shell(
        "./install_service.sh node --in-place --no-start -- --yes --id db1 --external 127.0.0.1:3306"
        " --secret-file /etc/wolfscale/secret --password-file /etc/wolfscale/database-password --make-secret"
    )
    lacks = machine.run(WOLFSCALE, "validate", check=False).stdout
    _, _, commands = lacks.partition("as root:\n")
    machine.shell(commands.replace("on the cluster's first machine", "# on the cluster's first machine"))
    machine.shell("./install_service.sh node --in-place --bootstrap")
    rows = f"{THROUGH_NODE} shop -e 'INSERT INTO t VALUES (2); SELECT COUNT(*) FROM t'"
    assert machine.until("the node takes writes", rows) == "2\n"
    machine.shell(f"{WOLFSCALE} backup --leader /tmp/backup")
    machine.shell("systemctl stop wolfscale-node")
    assert processes(machine) == []

    machine.shell("rm -r /var/lib/wolfscale/node")
    refused = machine.run(WOLFSCALE, "restore", "/tmp/backup", check=False).stderr
    assert "has databases (shop, wolfscale)" in refused
    machine.shell(refused.partition("move them away: ")[2])
    machine.shell(f"{WOLFSCALE} restore /tmp/backup")
    assert "can be taken over" in machine.run(WOLFSCALE, "validate").stdout
    machine.shell("./install_service.sh node --in-place --bootstrap")
    assert machine.until("the restored node takes writes", rows.replace("(2)", "(3)")) == "3\n"


def test_node_runs_from_a_temporary_directory_with_a_space_and_keeps_its_data_there(machine: Machine) -> None:
    machine.shell(
        "mkdir -p '/tmp/a b/100%/.venv/bin'; cp -r install_service.sh docker '/tmp/a b/100%'\n"
        f"cp {WOLFSCALE} '/tmp/a b/100%/.venv/bin'\n"
        "'/tmp/a b/100%/install_service.sh' node --in-place --bootstrap --"
        " --yes --id db1 --data-dir '/var/tmp/c d'"
    )
    machine.until("the node takes writes", f"{WOLFSCALE} status")


def test_project_in_a_private_temporary_directory_can_be_read_by_a_service() -> None:
    with tempfile.TemporaryDirectory(prefix="a b", dir="/tmp") as path:
        project = Path(path)
        (project / ".venv").mkdir()
        (project / "file").write_text("there")
        with booted(project) as machine:
            assert machine.run("setpriv", "--reuid=65534", "cat", f"{project}/file").stdout == "there"
        assert sorted(os.listdir(project)) == [".venv", "file"]


def test_boot_that_fails_is_reported_with_its_cause(tmp_path: Path) -> None:
    with (
        pytest.raises(AssertionError, match=r"the boot has failed: .*No such file"),
        booted(tmp_path / "gone"),
    ):
        pass
